//! Maintains a digest for each table of an application that has a journal.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::image_of;
use crate::migration::model::journal::{RowImage, RowsDigest, TableDigest, TrackedChange, TrackedTables};
use crate::state::machine::Machine;
use crate::{Index, Row, StateError, StateRead, TableId, limits};

impl Machine {
    /// Returns the digest of a table's rows, or `None` if the table is not tracked or its backfill is incomplete.
    #[must_use]
    pub fn table_digest(&self, table: TableId) -> Option<RowsDigest> {
        let tracked = self.tracking.digests.get(&table)?;
        tracked.backfilled_to.is_none().then_some(tracked.digest)
    }

    /// Returns the complete digests of an application's tables, by table name.
    pub(super) fn table_digests_of(&self, application: &str) -> BTreeMap<String, RowsDigest> {
        let tables = self.catalog.applications.get(application).into_iter();
        let tables = tables.flat_map(|known| &known.tables);
        tables
            .filter_map(|(name, id)| Some((name.clone(), self.table_digest(*id)?)))
            .collect()
    }

    /// Updates a table's digest with changes that all belong to it. Returns the table's application.
    pub(super) fn update_digest(&mut self, changes: &[TrackedChange]) -> Option<String> {
        let table = changes.first()?.table;
        debug_assert_eq!(
            self.tracking.tables.contains_key(&table),
            self.tracking.digests.contains_key(&table),
            "exactly the tracked tables have digests"
        );
        let tracked = self.tracking.digests.get_mut(&table)?;
        // The backfill adds the later rows when it reaches them.
        let is_covered = |key: &Bytes| tracked.backfilled_to.as_ref().is_none_or(|last| key <= last);
        for change in changes.iter().filter(|change| is_covered(&change.key)) {
            let hash = |image: &Option<RowImage>| image.as_ref().map(|image| image.hash(&change.key));
            tracked.digest.replace(hash(&change.before), hash(&change.after));
        }
        self.tracking.is_dirty = true;
        self.tracking.tables.get(&table).cloned()
    }

    /// Starts and stops tracking tables, so that exactly the tables of the applications with a journal are tracked.
    pub(super) fn track_tables(&mut self, index: Index, state: &dyn StateRead) -> Result<(), StateError> {
        let mut tables = TrackedTables::new();
        for name in self.catalog.journals.keys() {
            let ids = self.catalog.applications.get(name).into_iter();
            tables.extend(
                ids.flat_map(|known| known.tables.values())
                    .map(|id| (*id, name.clone())),
            );
        }
        if tables != *self.tracking.tables {
            let mut digests = BTreeMap::new();
            for table in tables.keys() {
                let digest = match self.tracking.digests.remove(table) {
                    Some(digest) => digest,
                    None => TableDigest {
                        since: index,
                        digest: RowsDigest::default(),
                        backfilled_to: has_rows(state, *table)?.then(Bytes::new),
                    },
                };
                digests.insert(*table, digest);
            }
            (self.tracking.tables, self.tracking.digests) = (Arc::new(tables), digests);
            self.tracking.is_dirty = true;
        }
        self.record_pending_backfills();
        Ok(())
    }

    /// Adds the next rows of one of an application's tables to its digest.
    pub(super) fn backfill_digests(&mut self, application: &str, state: &dyn StateRead) -> Result<(), StateError> {
        debug_assert_eq!(
            self.catalog
                .journals
                .get(application)
                .is_some_and(|it| it.needs_backfill),
            self.next_backfill(application).is_some(),
            "the catalog and the digests agree on pending backfills"
        );
        let Some((table, after)) = self.next_backfill(application) else {
            return Ok(());
        };
        let mut budget = ScanBudget {
            rows: limits::DIGEST_BACKFILL_ROWS_MAX,
            bytes: limits::SCAN_BYTES_MAX,
        };
        let (rows, is_complete) = self.scan_images(state, application, table, &after, &mut budget)?;
        debug_assert!(is_complete || !rows.is_empty(), "an incomplete backfill makes progress");
        if let Some(tracked) = self.tracking.digests.get_mut(&table) {
            for (key, image) in &rows {
                tracked.digest.replace(None, Some(image.hash(key)));
            }
            tracked.backfilled_to = rows.last().filter(|_| !is_complete).map(|(key, _)| key.clone());
            self.tracking.is_dirty = true;
        }
        self.record_pending_backfills();
        Ok(())
    }

    /// Returns the first table of an application whose backfill is incomplete, and the last key that it has reached.
    fn next_backfill(&self, application: &str) -> Option<(TableId, Bytes)> {
        let tables = self.tracking.tables.iter().filter(|(_, owner)| *owner == application);
        tables
            .filter_map(|(id, _)| Some((*id, self.tracking.digests.get(id)?.backfilled_to.clone()?)))
            .next()
    }

    /// Publishes in the catalog which journals need the leader to propose a backfill.
    fn record_pending_backfills(&mut self) {
        let journals = self.catalog.journals.iter();
        let outdated = journals.filter(|(name, journal)| journal.needs_backfill != self.next_backfill(name).is_some());
        let outdated: Vec<String> = outdated.map(|(name, _)| name.clone()).collect();
        for name in outdated {
            if let Some(journal) = self.catalog_mut().journals.get_mut(&name) {
                journal.needs_backfill = !journal.needs_backfill;
            }
        }
    }

    /// Reads the rows after the key `after` until the budget is used up. Also returns whether they are the last rows.
    pub(super) fn scan_images(
        &self,
        state: &dyn StateRead,
        application: &str,
        table: TableId,
        after: &[u8],
        budget: &mut ScanBudget,
    ) -> Result<(Vec<(Bytes, RowImage)>, bool), StateError> {
        let (mut rows, mut is_complete) = (Vec::<(Bytes, Row)>::new(), true);
        // No key is empty, so this also starts at the first row if `after` is empty.
        let start = [&after[..after.len().min(limits::KEY_BYTES_MAX)], &[0]].concat();
        state.scan(table, &start, None, false, &mut |key, row| {
            is_complete = budget.rows > 0 && budget.bytes > 0;
            if is_complete {
                budget.rows -= 1;
                budget.bytes = budget.bytes.saturating_sub(key.len() + row.document.len());
                rows.push((Bytes::copy_from_slice(key), row.clone()));
            }
            is_complete
        })?;
        let expiring = self.catalog.expiring.contains(&table).then_some(application);
        let images = rows.into_iter().map(|(key, row)| {
            let image = image_of(state, expiring, table, &key, row)?;
            Ok((key, image))
        });
        Ok((images.collect::<Result<_, StateError>>()?, is_complete))
    }
}

/// The remaining size of a scan. The row that exceeds `bytes` is the last one.
pub(super) struct ScanBudget {
    pub(super) rows: usize,
    pub(super) bytes: usize,
}

fn has_rows(state: &dyn StateRead, table: TableId) -> Result<bool, StateError> {
    let mut found = false;
    state.scan(table, &[], None, false, &mut |_, _| {
        found = true;
        false
    })?;
    Ok(found)
}

//! The lists of changed rows, from which the stages derive their work.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{RowBuffer, RowId};
use crate::{Feature, Indexes, Misuse, TableId};

/// A table and a key.
type ChangedRow = (TableId, Bytes);

#[derive(Debug, Default)]
pub(super) struct ChangedRows {
    /// Rows written since the indexes and checks were last updated.
    unindexed: Vec<ChangedRow>,
    /// Written rows that a move must propagate to another version's tables.
    unmoved: Vec<ChangedRow>,
    /// Rows whose deletion must reach the state before their new document, so that the journal records it.
    recreated: BTreeSet<ChangedRow>,
}

impl RowBuffer<'_> {
    /// Records a row that the application has written. Indexes are updated before the next index scan, or at the end of
    /// the command.
    pub(crate) fn record_write(&mut self, table: TableId, key: &[u8]) {
        self.record_indexed(table, key);
        if self.tables.is_move_source(table) {
            self.record_unmoved((table, Bytes::copy_from_slice(key)));
        }
    }

    /// Records a written row for the indexes and checks only.
    pub(crate) fn record_indexed(&mut self, table: TableId, key: &[u8]) {
        let is_observed =
            |indexes: &Indexes| indexes.has_index_on(table) || self.tables.row_checks(table).next().is_some();
        if self.tables.indexes().is_some_and(is_observed) {
            let changed = self.changed.get_or_insert_default();
            changed.unindexed.push((table, Bytes::copy_from_slice(key)));
        }
    }

    /// Records a row that the moves must propagate, even if it was not written.
    pub(crate) fn record_unmoved(&mut self, row: ChangedRow) {
        self.changed.get_or_insert_default().unmoved.push(row);
    }

    /// Records that a row is created again after its deletion or expiry, which ends its values in another cluster too.
    #[inline(never)]
    pub(crate) fn record_recreation(&mut self, at: RowId<'_>) -> Result<(), Misuse> {
        let catalog = self.tables.catalog;
        if !catalog.has(Feature::Remainders) || !catalog.records_for_revert(self.application()) {
            return Ok(());
        }
        let has_ended = match self.effects.writes.get(at.id, at.key) {
            Some(written) => written.is_none(),
            None => self.is_expired(at.id, at.key)?,
        };
        if has_ended {
            let recreated = &mut self.changed.get_or_insert_default().recreated;
            recreated.insert((at.id, Bytes::copy_from_slice(at.key)));
        }
        Ok(())
    }

    #[inline]
    pub(crate) fn has_changed_rows(&self) -> bool {
        self.changed.is_some()
    }

    pub(crate) fn has_unindexed_rows(&self) -> bool {
        self.changed
            .as_ref()
            .is_some_and(|changed| !changed.unindexed.is_empty())
    }

    /// Returns the rows to index, sorted and without duplicates.
    pub(crate) fn take_unindexed(&mut self) -> Vec<ChangedRow> {
        self.changed
            .as_mut()
            .map_or_else(Vec::new, |changed| take_sorted(&mut changed.unindexed))
    }

    /// Returns the rows to move, sorted and without duplicates.
    pub(crate) fn take_unmoved(&mut self) -> Vec<ChangedRow> {
        self.changed
            .as_mut()
            .map_or_else(Vec::new, |changed| take_sorted(&mut changed.unmoved))
    }

    pub(crate) fn take_recreated(&mut self) -> BTreeSet<ChangedRow> {
        self.changed
            .as_mut()
            .map_or_else(BTreeSet::new, |changed| std::mem::take(&mut changed.recreated))
    }
}

fn take_sorted(rows: &mut Vec<ChangedRow>) -> Vec<ChangedRow> {
    let mut rows = std::mem::take(rows);
    rows.sort_unstable();
    rows.dedup();
    rows
}

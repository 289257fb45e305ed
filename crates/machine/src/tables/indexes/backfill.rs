//! Index backfill, at one batch per entry, and deletion of indexes that are no longer needed.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::command::tables::Tables;
use crate::command::write_path::{WriteCause, WriteOrigin, WritePath};
use crate::log::codec::Codec;
use crate::state::machine::{Machine, World};
use crate::tables::checks::next_check;
use crate::tables::model::indexes::listing::ViolationDelta;
use crate::{
    BlockerKind, Catalog, ChangeId, Decision, DropIndex, Feature, FillIndex, Index, Indexes, Misuse, PendingIndex, Row,
    Stop, StoredIndex, TableId, TimeMs, limits, refused,
};

/// Returns the next backfill batch for an application's indexes or row checks, of at most `rows` rows, if one is due.
#[must_use]
pub fn next_fill(catalog: &Catalog, name: &str, rows: u64) -> Option<FillIndex> {
    let indexes = catalog.indexes.get(name).filter(|indexes| !indexes.paused)?;
    let unfinished = || indexes.stored.iter().filter(|(_, index)| index.done.is_none());
    let Some(mut next) = unfinished().next() else {
        return next_check(catalog, name, rows);
    };
    // The newest release does not wait for the scans of other changes.
    if let Some((newest, ..)) = catalog
        .upcoming_change(name)
        .filter(|_| catalog.has(Feature::StackedReleases))
    {
        let own = unfinished().find(|(_, index)| index.pending_change == Some(newest));
        let checks = catalog.row_checks.get(name).filter(|checks| checks.change == newest);
        let check =
            next_check(catalog, name, rows).filter(|fill| checks.is_some_and(|it| it.tables.contains_key(&fill.index)));
        match own {
            Some(own) => next = own,
            None if check.is_some() => return check,
            None => {}
        }
    }
    let (id, index) = next;
    // The rescan of a removed application waits until the application is installed again.
    if catalog.active_version(name).is_none() && catalog.running_change(name).is_none() {
        return None;
    }
    Some(FillIndex {
        application: name.to_owned(),
        index: *id,
        after: index.reached.clone(),
        rows,
    })
}

/// Schedules a rescan of the indexes that levels below 3 may have left incomplete. At those levels, a unique index
/// stores no fingerprints, a wildcard selects no elements, and any index loses a row if a command changes only that row's
/// expiry time.
pub(crate) fn rescan_incomplete(catalog: &mut Catalog, time: TimeMs) {
    let indexes = catalog
        .indexes
        .values_mut()
        .flat_map(|indexes| indexes.stored.values_mut());
    indexes
        .filter(|index| {
            index.spec.unique || index.spec.element_field().is_some() || catalog.expiring.contains(&index.rows_of)
        })
        .for_each(|index| index.rescan(time));
}

/// Returns the entry that deletes from the next dropped index that is not yet empty.
#[must_use]
pub fn next_drop(catalog: &Catalog) -> Option<DropIndex> {
    catalog.indexes.iter().find_map(|(name, indexes)| {
        let index = *indexes.dropped.first()?;
        let application = name.clone();
        Some(DropIndex { application, index })
    })
}

/// Returns the blockers of a change's switch that are caused by its new indexes.
pub(crate) fn blockers(catalog: &Catalog, change: ChangeId) -> Vec<BlockerKind> {
    let Some(upgrade) = catalog.upgrade(change) else {
        return Vec::new();
    };
    let indexes = catalog.indexes.get(&upgrade.application).into_iter();
    let ahead = indexes.flat_map(|indexes| indexes.stored.values().map(move |index| (indexes, index)));
    let ahead = ahead.filter(|(_, index)| index.pending_change == Some(change));
    ahead.filter_map(|(indexes, index)| blocker(indexes, index)).collect()
}

fn blocker(indexes: &Indexes, index: &StoredIndex) -> Option<BlockerKind> {
    let ahead = PendingIndex {
        index: index.spec.name.clone(),
        table: index.spec.table.clone(),
        scanned: index.scanned,
        paused: indexes.paused,
        duplicates: index.duplicates,
        failed: index.failed,
        first: index.samples.first().cloned(),
        is_redacted: false,
    };
    (index.done.is_none() || ahead.has_violations()).then_some(BlockerKind::Index { pending: ahead })
}

/// Indexes rows until they end, or the entry has written enough. Returns their number.
fn index_rows(
    path: &mut WritePath<'_>,
    id: TableId,
    index: &StoredIndex,
    rows: &[(Bytes, Row)],
) -> Result<usize, Stop> {
    let catalog = path.buffer.tables.catalog;
    let has_elements = catalog.has(Feature::ElementIndexes) && index.spec.element_field().is_some();
    for (indexed, (key, row)) in rows.iter().enumerate() {
        // The entries of a row's elements can be many times as large as the row.
        if has_elements && path.buffer.written_bytes() >= limits::CONVERT_BYTES_MAX {
            return Ok(indexed);
        }
        let listed = path
            .indexes
            .index_row(&mut path.buffer, &mut path.remainders, id, index, key, Some(row));
        // Each row is finished separately, because only the duplicates that remain are sampled.
        let listed = listed.and_then(|()| path.finish());
        match listed.and_then(|_| path.indexes.sample_duplicate(&path.buffer, id, index, key)) {
            Ok(()) => {}
            // In a rescan, a row that cannot be converted keeps its entry.
            Err(Misuse::Failed(_)) if catalog.has(Feature::UniqueValues) => {}
            Err(Misuse::Stop(stop)) => return Err(stop),
            // Without `Feature::UniqueValues`, conversion failures are recorded with the index, so this error is
            // unexpected.
            Err(Misuse::Failed(failure)) => return Err(Stop::Fault(failure.message())),
        }
    }
    Ok(rows.len())
}

impl Machine {
    /// Backfills the next batch of rows into an index. Refuses a batch that is not the one due.
    pub(crate) fn fill_index(
        &mut self,
        index: Index,
        fill: &FillIndex,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        let name = &fill.application;
        let catalog = self.catalog.clone();
        let due = next_fill(&catalog, name, fill.rows).filter(|due| due == fill);
        let mut checks = catalog.checks_of(name).filter(|_| due.is_some());
        let check = checks.find_map(|checks| Some((checks, checks.tables.get(&fill.index)?)));
        if let Some((tables, (checks, check))) = Tables::of(&catalog, name).zip(check) {
            return self.check_rows(index, fill, (&tables, checks, check), world);
        }
        let stored = due.and_then(|due| catalog.indexes.get(name)?.stored.get(&due.index));
        let nothing = BTreeMap::new();
        // An application that is being installed over existing rows has no active version.
        let upcoming = || {
            let (_, _, upgrade) = catalog.running_change(name)?;
            Tables::after_upgrade(&catalog, upgrade, &nothing)
        };
        let Some((stored, tables)) = stored.zip(Tables::of(&catalog, name).or_else(upcoming)) else {
            let reason =
                format!("the index batch for {name} is stale: the backfill has changed since the batch was proposed");
            return Ok(refused("no_filling", reason));
        };
        let mut found = self.scan_batch((fill.index, 0), &*world.txn, stored.rows_of, &fill.after, fill.rows)?;
        let time = self.position.time;
        let origin = WriteOrigin::of_entry(WriteCause::IndexBackfill, index);
        let mut path = WritePath::new(&origin, &tables, &*world.txn, world.converter, time);
        let indexed = index_rows(&mut path, fill.index, stored, &found.rows)?;
        found.more |= indexed < found.rows.len();
        found.rows.truncate(indexed);
        let mut writes = path.take_writes();
        drop(path);
        world.converter.end_entry();
        self.commit(&mut writes, &origin, &tables, world.txn)?;
        if let Some(stored) = self.stored_index(name, fill.index) {
            stored.scanned += found.rows.len() as u64;
            if let Some((last, _)) = found.rows.last() {
                stored.reached = last.clone();
            }
            stored.done = (!found.more).then_some(time);
            // Nodes compare the progress of the backfill, but not the human-readable samples.
            let mut compared = stored.clone();
            compared.samples.clear();
            self.position.digest.chain(&compared.to_bytes());
        }
        self.catalog_mut().forget_ended_scans();
        Ok(Decision::Done { index })
    }

    /// Updates the catalog with the failures and duplicates that a set of writes has added to the indexes, or resolved.
    pub(crate) fn record_index_violations(&mut self, name: &str, deltas: BTreeMap<TableId, ViolationDelta>) {
        let time = self.position.time;
        let may_rescan = self.catalog.has(Feature::UniqueValues);
        for (id, delta) in deltas {
            if let Some(index) = self.stored_index(name, id) {
                index.merge(delta);
                if may_rescan && index.needs_samples() {
                    index.rescan(time);
                }
            }
        }
    }

    fn stored_index(&mut self, name: &str, id: TableId) -> Option<&mut StoredIndex> {
        self.catalog_mut().indexes.get_mut(name)?.stored.get_mut(&id)
    }

    /// Backfills the indexes of a version that was activated without a change. See [`Machine::force_version`].
    ///
    /// # Errors
    /// See [`Stop`].
    pub fn fill_forced(&mut self, name: &str, world: &mut World<'_>) -> Result<(), Stop> {
        if let Some(indexes) = self.catalog_mut().indexes.get_mut(name) {
            indexes.paused = false;
        }
        while let Some(fill) = next_fill(&self.catalog, name, limits::CONVERT_ROWS_MAX as u64) {
            self.fill_index(self.position.applied, &fill, world)?;
        }
        Ok(())
    }

    /// Deletes a batch of rows from a dropped index.
    pub(crate) fn drop_index(
        &mut self,
        index: Index,
        request: &DropIndex,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        let DropIndex { application, index: id } = request;
        let indexes = self.catalog.indexes.get(application);
        if !indexes.is_some_and(|indexes| indexes.dropped.contains(id)) {
            let reason = format!("table {id} of {application} is not awaiting deletion");
            return Ok(refused("no_filling", reason));
        }
        self.remove_groups(application, *id, limits::PURGE_ROWS_MAX, world)?;
        if self.delete_rows(*id, limits::PURGE_ROWS_MAX, world)? < limits::PURGE_ROWS_MAX {
            let catalog = self.catalog_mut();
            catalog.written.remove(id);
            catalog.expiring.remove(id);
            if let Some(indexes) = catalog.indexes.get_mut(application) {
                indexes.dropped.remove(id);
            }
            for name in catalog.indexes.keys().cloned().collect::<Vec<_>>() {
                catalog.remove_idle_indexes(&name);
            }
            self.remove_idle_stores(application, &*world.txn)?;
        }
        Ok(Decision::Done { index })
    }
}

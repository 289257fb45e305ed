//! Row checks, which block an upgrade's switch while the new version could not read some rows.
//!
//! A check works like a pending index that lists only the failed rows. [`FillIndex`] entries scan the stored rows, with
//! the rate and the pause of the application's indexes, and each command checks the rows that it writes.

pub(crate) mod background;

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::command::tables::Tables;
use crate::command::write_path::{WriteCause, WriteOrigin, WritePath};
use crate::log::codec::Codec;
use crate::manifest::TableSpec;
use crate::state::machine::{Machine, World};
use crate::tables::batch::{Prefetched, RowBatch, next_rows};
use crate::tables::model::indexes::listing::ViolationDelta;
use crate::{
    BlockerKind, Catalog, ChangeId, Contract, Decision, Feature, FillIndex, Index, Indexes, PendingCheck, RowCheck,
    RowChecks, Stage, Stop, TableId, Version, limits,
};

/// Returns whether the operator has disabled the row checks of a change.
fn skips_scan(catalog: &Catalog, change: ChangeId) -> bool {
    catalog.safeguards(change).is_some_and(|it| it.skip_scan)
}

/// Begins the checks of a change that has become ready, and ends those of any other change. Tables with an id of at least
/// `empty` are known to have no rows.
pub(super) fn settle(catalog: &mut Catalog, name: &str, empty: TableId) {
    // The writes of a release that has passed a change are not checked, so its checks start again if it can switch.
    let active = catalog.applications.get(name).and_then(|it| it.active);
    let ready = catalog
        .upcoming_change(name)
        .filter(|(_, change, upgrade)| change.stage == Stage::Ready && upgrade.from == active);
    let due = ready
        .map(|(id, ..)| id)
        .filter(|id| catalog.has(Feature::RowChecks) && !skips_scan(catalog, *id));
    if catalog.row_checks.get(name).map(|checks| checks.change) == due {
        return;
    }
    for (id, check) in catalog.row_checks.remove(name).into_iter().flat_map(|it| it.tables) {
        forget(catalog, name, id, &check);
    }
    if let Some(checks) = due.and_then(|change| plan(catalog, change, empty))
        && let Some(last) = checks.tables.keys().next_back()
    {
        catalog.table_next = TableId(last.0 + 1);
        catalog.row_checks.insert(name.to_owned(), checks);
    }
}

/// Has the keys of an ended check's failed rows deleted in the background.
fn forget(catalog: &mut Catalog, name: &str, id: TableId, check: &RowCheck) {
    catalog.written.remove(&id);
    if check.failed > 0 {
        catalog.indexes.entry(name.to_owned()).or_default().dropped.insert(id);
    }
}

fn new_check(table: &TableSpec, rows_of: TableId) -> RowCheck {
    RowCheck {
        table: table.name.clone(),
        rows_of,
        shape: table.shape,
        reached: Bytes::new(),
        scanned: 0,
        done: false,
        approved: false,
        failed: 0,
        samples: Vec::new(),
    }
}

/// Begins the checks of a change that became ready before the level allowed them.
pub(crate) fn begin_missing(catalog: &mut Catalog, name: &str) {
    settle(catalog, name, super::indexes::NONE_EMPTY);
    if catalog.row_checks.contains_key(name) {
        catalog.indexes.entry(name.to_owned()).or_default();
    }
}

fn plan(catalog: &Catalog, change: ChangeId, empty: TableId) -> Option<RowChecks> {
    let upgrade = catalog.upgrade(change)?;
    let (name, from, to) = (&upgrade.application, upgrade.from?, upgrade.to);
    let declared = &catalog.applications.get(name)?.versions.get(&to)?.manifest.tables;
    let contract = catalog.contract(name, to);
    let checked = declared
        .iter()
        .filter(|table| needs_check(catalog, name, (from, to), table, contract));
    let checks = checked.filter_map(|table| {
        let rows_of = catalog.table_of(name, to, &table.name)?;
        Some(RowCheck {
            done: rows_of >= empty,
            ..new_check(table, rows_of)
        })
    });
    let tables: BTreeMap<_, _> = (catalog.table_next.0..).map(TableId).zip(checks).collect();
    Some(RowChecks {
        change,
        from,
        to,
        tables,
    })
}

/// Returns whether an upgrade from version `from` to `to` checks a table, given its new declaration and contract.
pub(crate) fn needs_check(
    catalog: &Catalog,
    name: &str,
    (from, to): (Version, Version),
    table: &TableSpec,
    contract: Option<&Contract>,
) -> bool {
    let schema = contract.and_then(|it| it.row_schemas.get(&table.name));
    if catalog.moved_to(name, to, &table.name).is_some() {
        return schema.is_some();
    }
    let shape_in = |version: Version| {
        let version = catalog.applications.get(name)?.versions.get(&version)?;
        Some(version.manifest.table(&table.name)?.shape)
    };
    // A replacement or a later release also takes over the conversions of the open migration.
    let original = catalog.migration_change(name).and_then(|(.., open)| open.from);
    if shape_in(from) != Some(table.shape) || original.and_then(shape_in).is_some_and(|shape| shape != table.shape) {
        return true;
    }
    // The new version also converts the rows that the background conversion has not reached. Finalizing an open change
    // restarts a conversion that has failed rows.
    let is_open = catalog.applications.get(name).is_some_and(|it| it.reversible.is_some());
    let conversion = catalog.conversions.get(name).and_then(|it| it.get(&table.name));
    let converts = !table.converts.is_empty() || !table.chain(contract).is_empty();
    if converts && conversion.is_some_and(|it| it.done.is_none() || (is_open && it.failed > 0)) {
        return true;
    }
    // Even a compatible schema can declare a name under which rows hold a reverted or dropped field of another type.
    schema.is_some_and(|it| it.parsed().is_refined || schema != catalog.row_schema(name, from, &table.name))
}

/// Returns whether a check waits for an operator. The target rows of a merge are incomplete until all of its moves have
/// finished, so their failures do not count before then.
fn has_failed(catalog: &Catalog, name: &str, check: &RowCheck) -> bool {
    let mut moves = catalog.moving(name).into_iter().flat_map(|moving| &moving.moves);
    check.done && check.failed > 0 && !check.approved && moves.all(|one| one.to != check.rows_of || one.done.is_some())
}

/// Returns the next batch of a check that has rows left to scan, or whose sampled rows have all been repaired.
pub(super) fn next_check(catalog: &Catalog, name: &str, rows: u64) -> Option<FillIndex> {
    let is_due = |check: &RowCheck| !check.done || (check.samples.is_empty() && has_failed(catalog, name, check));
    let mut checks = catalog.checks_of(name).flat_map(|checks| &checks.tables);
    let (id, check) = checks.find(|(_, check)| is_due(check))?;
    Some(FillIndex {
        application: name.to_owned(),
        index: *id,
        after: check.reached.clone(),
        rows,
    })
}

fn of_change(catalog: &Catalog, change: ChangeId) -> Option<(&String, &RowChecks)> {
    catalog.row_checks.iter().find(|(_, checks)| checks.change == change)
}

/// Returns the blockers of a change's switch that are caused by its row checks.
pub(crate) fn blockers(catalog: &Catalog, change: ChangeId) -> Vec<BlockerKind> {
    let Some((name, checks)) = of_change(catalog, change) else {
        return Vec::new();
    };
    let blocking = checks
        .tables
        .values()
        .filter(|check| !check.done || has_failed(catalog, name, check));
    let pending = blocking.map(|check| PendingCheck {
        change,
        application: name.clone(),
        version: checks.to,
        table: check.table.clone(),
        scanned: check.scanned,
        paused: catalog.indexes.get(name).is_some_and(|indexes| indexes.paused),
        failed: if check.done { check.failed } else { 0 },
        samples: check.samples.clone(),
    });
    pending.map(|pending| BlockerKind::Check { pending }).collect()
}

/// Returns the checks of a change that wait for an operator.
pub(crate) fn failed(catalog: &Catalog, change: ChangeId) -> Vec<TableId> {
    let Some((name, checks)) = of_change(catalog, change) else {
        return Vec::new();
    };
    let failed = checks
        .tables
        .iter()
        .filter(|(_, check)| has_failed(catalog, name, check));
    failed.map(|(id, _)| *id).collect()
}

impl Catalog {
    pub(crate) fn row_check_mut(&mut self, id: TableId) -> Option<&mut RowCheck> {
        let mut all = self.row_checks.values_mut().chain(self.background_checks.values_mut());
        all.find_map(|checks| checks.tables.get_mut(&id))
    }

    /// Removes an application's entry in `indexes` if it has no index, no check and nothing to delete.
    pub(crate) fn remove_idle_indexes(&mut self, name: &str) {
        let is_idle = |indexes: &Indexes| indexes.stored.is_empty() && indexes.dropped.is_empty();
        if self.indexes.get(name).is_some_and(is_idle) && self.checks_of(name).next().is_none() {
            self.indexes.remove(name);
        }
    }
}

impl Machine {
    /// Updates the catalog with the failures that a set of writes has added to the checks, or resolved.
    pub(crate) fn record_check_violations(&mut self, name: &str, deltas: BTreeMap<TableId, ViolationDelta>) {
        for (id, delta) in deltas {
            if let Some(check) = self.catalog_mut().row_check_mut(id) {
                delta.apply_to(&mut 0, &mut check.failed, &mut check.samples);
                if check.done && check.failed == 0 {
                    background::end_passed(self.catalog_mut(), name);
                }
            }
        }
    }

    /// Applies a batch that [`next_check`] has returned.
    pub(super) fn check_rows(
        &mut self,
        index: Index,
        fill: &FillIndex,
        (tables, checks, check): (&Tables<'_>, &RowChecks, &RowCheck),
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        let (found, resampled) = if check.done {
            let failed = next_rows(&*world.txn, fill.index, &[], limits::CONVERSION_SAMPLES_MAX as u64)?;
            (RowBatch::default(), failed.rows)
        } else {
            (
                self.scan_batch((fill.index, 0), &*world.txn, check.rows_of, &fill.after, fill.rows)?,
                Vec::new(),
            )
        };
        let state = Prefetched {
            state: &*world.txn,
            table: check.rows_of,
            batch: &found,
        };
        let time = self.position.time;
        let origin = WriteOrigin::of_entry(WriteCause::CheckBackfill, index);
        let mut path = WritePath::new(&origin, tables, &state, world.converter, time);
        for (key, _) in found.rows.iter().chain(&resampled) {
            path.checks.update_check(
                &mut path.buffer,
                &mut path.remainders,
                (fill.index, check),
                checks.to,
                key,
                None,
            )?;
        }
        let mut writes = path.finish_batch()?;
        world.converter.end_entry();
        self.commit(&mut writes, &origin, tables, world.txn)?;
        let is_final = self.catalog.upgrade(checks.change).is_some_and(|it| it.finalize);
        if checks.from != checks.to && is_final && !check.done {
            self.count_discards(&fill.application, check.rows_of, &found, world)?;
        }
        if let Some(check) = self.catalog_mut().row_check_mut(fill.index) {
            check.scanned += found.rows.len() as u64;
            if let Some((last, _)) = found.rows.last() {
                check.reached = last.clone();
            }
            check.done = !found.more;
            // Nodes compare the progress of the scan, but not the human-readable samples.
            let mut compared = check.clone();
            compared.samples.clear();
            self.position.digest.chain(&compared.to_bytes());
        }
        background::end_passed(self.catalog_mut(), &fill.application);
        self.catalog_mut().forget_ended_scans();
        Ok(Decision::Done { index })
    }
}

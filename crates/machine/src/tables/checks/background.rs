//! Background checks, which find the rows that the active version cannot read. They block nothing.
//!
//! A table has one if a switch, a revert or a migration may have left such rows. It ends when the table has none.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{forget, new_check, plan, skips_scan};
use crate::command::tables::Tables;
use crate::manifest::TableSpec;
use crate::state::digested_rows::replace_row;
use crate::state::machine::Machine;
use crate::tables::model::schema::{Compatibility, compare};
use crate::{
    Catalog, ChangeId, Conversion, Feature, Row, RowCheck, RowChecks, RowViolation, StateTxn, Stop, TableId, Version,
    limits,
};

impl Catalog {
    /// Returns the background checks of an application that have rows left to scan.
    pub fn unchecked_tables(&self, name: &str) -> impl Iterator<Item = &RowCheck> {
        let checks = self.background_checks.get(name).into_iter();
        checks.flat_map(|it| it.tables.values()).filter(|it| !it.done)
    }

    /// Returns the background checks of an application that have found rows which its active version cannot read.
    pub fn unreadable_tables(&self, name: &str) -> impl Iterator<Item = &RowCheck> {
        let checks = self.background_checks.get(name).into_iter();
        checks.flat_map(|it| it.tables.values()).filter(|it| it.failed > 0)
    }
}

impl Machine {
    /// Adds the unreadable rows that a migration has written to the background checks of their tables.
    pub(crate) fn record_unreadable_rows(
        &mut self,
        tables: &Tables<'_>,
        rows: Vec<(TableId, RowViolation)>,
        txn: &mut dyn StateTxn,
    ) -> Result<(), Stop> {
        for (rows_of, row) in rows {
            let Some(id) = ensure_check(self.catalog_mut(), tables, rows_of) else {
                continue;
            };
            // The write has already updated the record of a row that had failed before.
            if txn.get(id, &row.key)?.is_some() {
                continue;
            }
            replace_row(
                &mut self.position.digest,
                txn,
                id,
                &row.key,
                Some(Row::system(Bytes::new())),
            )?;
            if let Some(check) = self.catalog_mut().row_check_mut(id) {
                check.failed += 1;
                check.samples.push(row);
                check.samples.truncate(limits::CONVERSION_SAMPLES_MAX);
            }
        }
        Ok(())
    }
}

/// Returns the id of a table's background check. A new check scans nothing, because the other rows are not suspect.
fn ensure_check(catalog: &mut Catalog, tables: &Tables<'_>, rows_of: TableId) -> Option<TableId> {
    let manifest = &tables.version.manifest;
    let (name, table) = (&manifest.application, manifest.table(tables.name(rows_of)?)?);
    let existing = catalog.background_checks.get(name);
    if let Some((id, _)) = existing.and_then(|it| it.tables.iter().find(|(_, check)| check.rows_of == rows_of)) {
        return Some(*id);
    }
    let migration = catalog.migrations().find(|(.., it)| it.plan.application == *name);
    let (change, id) = (migration.map_or(ChangeId(0), |(id, ..)| id), catalog.table_next);
    catalog.table_next.0 += 1;
    let checks = catalog
        .background_checks
        .entry(name.clone())
        .or_insert_with(|| RowChecks {
            change,
            from: manifest.version,
            to: manifest.version,
            tables: BTreeMap::new(),
        });
    let check = RowCheck {
        done: true,
        ..new_check(table, rows_of)
    };
    checks.tables.insert(id, check);
    // Writes are checked only if the application has this entry.
    catalog.indexes.entry(name.clone()).or_default();
    Some(id)
}

/// Continues the checks whose failures the operator has approved, or begins those that the upgrade has skipped. The
/// change's version must have just become active. Tables with an id of at least `empty` are known to have no rows.
pub(crate) fn after_switch(catalog: &mut Catalog, change: ChangeId, empty: TableId) {
    let upgrade = catalog.upgrade(change).filter(|_| catalog.has(Feature::RowChecks));
    let Some(name) = upgrade.map(|it| it.application.clone()) else {
        return;
    };
    let skipped = plan(catalog, change, empty).filter(|_| skips_scan(catalog, change));
    let skipped = skipped.into_iter().flat_map(|it| it.tables.into_values());
    let suspects = skipped.filter(|it| !it.done).map(|it| it.table).collect();
    let verified = catalog.row_checks.remove(&name).map(|it| it.tables);
    begin(catalog, &name, change, suspects, verified.unwrap_or_default());
}

/// Begins the checks of the tables to which a change's version, which has just been reverted, may have written rows that
/// the active version's schema rejects.
pub(crate) fn after_revert(catalog: &mut Catalog, name: &str, change: ChangeId, reverted: Version) {
    let Some(active) = catalog.active_version(name).filter(|_| catalog.has(Feature::RowChecks)) else {
        return;
    };
    let writer = catalog.applications.get(name).and_then(|it| it.versions.get(&reverted));
    let is_suspect = |table: &&TableSpec| {
        let Some(read) = catalog.row_schema(name, active.manifest.version, &table.name) else {
            return false;
        };
        let is_same = writer.is_some_and(|it| it.manifest.table(&table.name).is_some_and(|it| it.shape == table.shape));
        let written = catalog.row_schema(name, reverted, &table.name).filter(|_| is_same);
        read.parsed().is_refined
            || written.is_none_or(|it| it != read && compare(it.parsed(), read.parsed()) != Compatibility::Compatible)
    };
    let suspects = active.manifest.tables.iter().filter(is_suspect);
    let suspects = suspects.map(|table| table.name.clone()).collect();
    begin(catalog, name, change, suspects, BTreeMap::new());
}

/// Replaces an application's background checks for a version that has just become active. A table that had one is
/// checked again, unless it is among those that were `verified` for that version.
fn begin(
    catalog: &mut Catalog,
    name: &str,
    change: ChangeId,
    mut suspects: Vec<String>,
    verified: BTreeMap<TableId, RowCheck>,
) {
    for (id, check) in catalog
        .background_checks
        .remove(name)
        .into_iter()
        .flat_map(|it| it.tables)
    {
        forget(catalog, name, id, &check);
        suspects.push(check.table);
    }
    let Some(active) = catalog.active_version(name).map(|it| it.manifest.clone()) else {
        return;
    };
    let mut tables = verified;
    for table in active.tables.iter().filter(|table| suspects.contains(&table.name)) {
        if let Some(rows_of) = catalog.table_of(name, active.version, &table.name)
            && tables.values().all(|check| check.table != table.name)
        {
            tables.insert(catalog.table_next, new_check(table, rows_of));
            catalog.table_next.0 += 1;
        }
    }
    tables.values_mut().for_each(|check| check.approved = false);
    let (from, to) = (active.version, active.version);
    let checks = RowChecks {
        change,
        from,
        to,
        tables,
    };
    catalog.background_checks.insert(name.to_owned(), checks);
    end_passed(catalog, name);
}

/// Ends the checks that have scanned their table, and have no failed row. A conversion that has failed on the
/// repaired rows starts again.
pub(crate) fn end_passed(catalog: &mut Catalog, name: &str) {
    let Some(checks) = catalog.background_checks.get_mut(name) else {
        return;
    };
    let passed = checks.tables.extract_if(.., |_, check| check.done && check.failed == 0);
    for (id, check) in passed {
        catalog.written.remove(&id);
        let conversion = catalog
            .conversions
            .get_mut(name)
            .and_then(|it| it.get_mut(&check.table));
        if let Some(conversion) = conversion.filter(|it| it.failed > 0) {
            *conversion = Conversion::begin(conversion.to, conversion.since, Some(conversion));
        }
    }
    catalog.background_checks.retain(|_, checks| !checks.tables.is_empty());
    catalog.remove_idle_indexes(name);
}

/// Ends all checks of an application whose active version is removed or replaced without a change.
pub(crate) fn end_all(catalog: &mut Catalog, name: &str) {
    let Some(checks) = catalog.background_checks.remove(name) else {
        return;
    };
    for (id, check) in checks.tables {
        forget(catalog, name, id, &check);
    }
    catalog.remove_idle_indexes(name);
    catalog.forget_ended_scans();
}

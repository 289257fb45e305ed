//! Background checks, which find the rows that the active version cannot read. They block nothing.
//!
//! A table has one if a switch or a revert may have left such rows. It ends when the table has none.

use std::collections::BTreeMap;

use super::{forget, new_check, plan, skips_scan};
use crate::manifest::TableSpec;
use crate::tables::model::schema::{Compatibility, compare};
use crate::{Catalog, ChangeId, Conversion, Feature, RowCheck, RowChecks, TableId, Version};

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

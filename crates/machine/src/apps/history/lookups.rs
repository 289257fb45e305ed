//! Checks the fields that a migration groups by, looks up or aggregates. A field that no row has would silently read as null.

use crate::{Catalog, DataMigration, GroupConversion, Grouping, Manifest, RowSchema, Safeguards};

/// Returns whether a schema certainly lacks a field.
pub(super) fn lacks(schema: Option<&RowSchema>, field: &str) -> bool {
    schema.is_some_and(|it| it.parsed().lacks_field(field))
}

/// Describes the first unknown field of the missing migrations, or a running one whose lookups have changed.
pub(super) fn problem(
    catalog: &Catalog,
    before: &Manifest,
    safeguards: &Safeguards,
    pending: &[&DataMigration],
) -> Option<String> {
    let name = &before.application;
    let mut running = catalog
        .stepping(name)
        .into_iter()
        .flat_map(|it| &it.steps)
        .map(|it| &it.bound);
    let changed = running.find(|bound| {
        let declared = safeguards.history().conversion(&bound.spec.name);
        declared.is_some() && declared != catalog.history_of(name, bound.version).conversion(&bound.spec.name)
    });
    if let Some(bound) = changed {
        return Some(format!(
            "migration {} is open, so only its functions can change. Restore its groupings, lookups and aggregates, or first \
             end its change",
            bound.spec.name
        ));
    }
    let mut conversions = pending.iter().flat_map(|it| &it.groups);
    conversions.find_map(|conversion| {
        let problem = unknown_field(catalog, before, safeguards, conversion)?;
        Some(format!("migration {} {problem}", conversion.step.name))
    })
}

fn unknown_field(
    catalog: &Catalog,
    before: &Manifest,
    safeguards: &Safeguards,
    conversion: &GroupConversion,
) -> Option<String> {
    let (step, version) = (&conversion.step, before.version);
    let old = |table: &str| catalog.row_schema(&before.application, version, table);
    let new = |table: &str| safeguards.contract.as_ref()?.row_schemas.get(table);
    let unknown = |table: &str, field: &str| {
        format!(
            "uses the field {field:?}, which table {table} does not have in version {version}. `up` reads the old layout: \
             correct the name, or deploy the migration that adds the field in an earlier release"
        )
    };
    for aggregate in conversion.aggregates.values() {
        let (table, mut fields) = (&aggregate.table, aggregate.by.iter().chain(&aggregate.field));
        if before.table(table).is_none() {
            return Some(format!(
                "aggregates table {table}, which version {version} does not have"
            ));
        }
        if let Some(field) = fields.find(|it| lacks(old(table), it)) {
            return Some(unknown(table, field));
        }
    }
    for (table, grouping) in &step.from {
        if let Grouping::Field { pointer } = grouping
            && lacks(old(table), pointer)
        {
            return Some(unknown(table, pointer));
        }
    }
    step.reads.iter().find_map(|(table, fields)| {
        let (fields, exists) = (fields.as_ref()?, before.table(table).is_some());
        // `down` can look up a field of the new layout, beside one that `up` reads.
        let is_used_by_up = !exists || fields.iter().any(|it| !lacks(old(table), it));
        let is_known = |field: &&String| {
            exists && !lacks(old(table), field)
                || is_used_by_up && !lacks(new(table), field) && (!exists || new(table).is_some())
        };
        fields
            .iter()
            .find(|it| !is_known(it))
            .map(|field| unknown(table, field))
    })
}

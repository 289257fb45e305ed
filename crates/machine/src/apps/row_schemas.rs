//! Comparison of a plan's row schemas with those of the versions that share its rows.

use super::preconditions::active_manifest;
use crate::manifest::TableSpec;
use crate::tables::model::schema::{Compatibility, compare, find_rename};
use crate::tables::remainders::fields;
use crate::tables::steps;
use crate::tables::{checks, moves};
use crate::{
    Catalog, Contract, Feature, Manifest, PlanApplication, RowSchema, Safeguards, TableMove, Version, truncate_middle,
};

/// The length to which a field's pointer is shortened in a message.
const FIELD_BYTES_MAX: usize = 200;

/// Returns the plan's tables with their new schemas, except for those that steps fill.
fn tables<'p>(
    catalog: &Catalog,
    plan: &'p PlanApplication,
    safeguards: &'p Safeguards,
) -> Vec<(&'p TableSpec, Option<&'p RowSchema>)> {
    if !catalog.has(Feature::RowSchemas) {
        return Vec::new();
    }
    let schema = |table: &TableSpec| safeguards.contract.as_ref()?.row_schemas.get(&table.name);
    plan.manifest
        .tables
        .iter()
        .filter(|table| !steps::plan::fills(catalog, plan, safeguards, &table.name))
        .map(|table| (table, schema(table)))
        .collect()
}

/// Returns the table of `old` whose documents `table` has without any conversion, given the moves between them.
pub(super) fn origin<'m>(
    old: &'m Manifest,
    moved: &[&TableMove],
    contract: Option<&Contract>,
    table: &TableSpec,
) -> Option<&'m TableSpec> {
    let mut moves = moved.iter().filter(|one| one.to == table.name);
    let Some(one) = moves.next() else {
        return old.table(&table.name).filter(|it| it.shape == table.shape);
    };
    let source = old.table(&one.from)?;
    let is_converted = table.converts_from(contract, source.shape);
    // If a table has several sources, each of them receives only some of its rows.
    (one.is_verbatim() && !is_converted && moves.next().is_none()).then_some(source)
}

/// Returns the version that a revert would restore and its table, if it would read the rows without a conversion.
fn revert_reader<'c>(
    catalog: &'c Catalog,
    plan: &PlanApplication,
    safeguards: &Safeguards,
    table: &TableSpec,
) -> Option<(Version, &'c TableSpec)> {
    let name = &plan.manifest.application;
    let application = catalog.applications.get(name)?;
    let (target, moved) = if safeguards.replace {
        let running = catalog
            .moving(name)
            .into_iter()
            .flat_map(|it| &it.moves)
            .map(|it| &it.spec);
        let running = running.chain(catalog.renames_of(name).iter().map(|it| &it.spec));
        let is_newest = catalog.switched_migration(name).map(|(id, ..)| id) == application.reversible;
        let running = running.filter(|_| is_newest);
        // A replacement can have other reverse programs.
        let declared = running.filter_map(|one| safeguards.moves().iter().find(|it| it.has_tables_of(one)));
        (catalog.upgrade(application.reversible?)?.from?, declared.collect())
    } else {
        (
            application.active.filter(|_| !plan.finalize)?,
            moves::performed(catalog, plan, safeguards),
        )
    };
    let old = &application.versions.get(&target)?.manifest;
    Some((target, origin(old, &moved, safeguards.contract.as_deref(), table)?))
}

fn describe_field(field: &str) -> String {
    match field {
        "" => "the document".to_owned(),
        _ => format!("field {:?}", truncate_middle(field, FIELD_BYTES_MAX)),
    }
}

pub(super) fn incompatibility(writer: &RowSchema, reader: &RowSchema) -> Option<String> {
    match compare(writer.parsed(), reader.parsed()) {
        Compatibility::Incompatible { field, reason } => Some(format!("{}: {reason}", describe_field(&field))),
        Compatibility::Compatible | Compatibility::Undecidable { .. } => None,
    }
}

/// Returns the first table whose schema requires another shape number, and the reason.
pub(super) fn conflict<'p>(
    catalog: &Catalog,
    plan: &'p PlanApplication,
    safeguards: &'p Safeguards,
) -> Option<(&'p TableSpec, String)> {
    let (application, new) = (&plan.manifest.application, plan.manifest.version);
    let active = active_manifest(catalog, plan)?;
    let moved = moves::performed(catalog, plan, safeguards);
    let mut tables = tables(catalog, plan, safeguards).into_iter();
    tables.find_map(|(table, schema)| {
        let (name, shape, schema) = (&table.name, table.shape, schema?);
        if moved.iter().all(|one| one.to != *name) && active.table(name).is_none_or(|it| it.shape != shape) {
            let (reverted, written) = fields::last_writer(catalog, application, table)?;
            let problem = incompatibility(written, schema)?;
            let reason = format!(
                "table {name} may still have values that the reverted version {reverted} wrote in shape {shape}, and \
                 version {new} cannot read them ({problem}). Give the table an unused shape number"
            );
            return Some((table, reason));
        }
        let (old, source) = revert_reader(catalog, plan, safeguards, table)?;
        let shape = source.shape;
        let problem = incompatibility(schema, catalog.row_schema(application, old, &source.name)?)?;
        let first = if safeguards.replace {
            "End the open change first. Then give"
        } else {
            "Give"
        };
        let remedy = if safeguards.history().is_empty() {
            format!("a new shape, with a conversion from shape {shape} (`up`) and back to it (`down`)")
        } else {
            "a migration (seachange app migration new)".to_owned()
        };
        let reason = format!(
            "after a revert, version {old} could not read the rows that version {new} writes to table {name} \
             ({problem}). {first} the table {remedy}, or upgrade with --finalize, which cannot be reverted"
        );
        Some((table, reason))
    })
}

/// Returns at most one warning for each table. Tables without any schema have none, as in earlier releases.
pub(super) fn warnings(catalog: &Catalog, plan: &PlanApplication, safeguards: &Safeguards) -> Vec<String> {
    let moved = moves::performed(catalog, plan, safeguards);
    let tables = tables(catalog, plan, safeguards).into_iter();
    let warnings = tables.filter_map(|(table, schema)| {
        let side = |(version, it): (Version, &TableSpec)| {
            (
                version,
                catalog.row_schema(&plan.manifest.application, version, &it.name),
            )
        };
        let new = (plan.manifest.version, schema);
        let active = active_manifest(catalog, plan)?;
        let active = (
            active.version,
            origin(active, &moved, safeguards.contract.as_deref(), table)?,
        );
        warning(&table.name, side(active), new, true).or_else(|| {
            let old = revert_reader(catalog, plan, safeguards, table)?;
            warning(&table.name, new, side(old), false).or_else(|| rename_warning(&table.name, side(old), new))
        })
    });
    warnings.collect()
}

/// A version, and its schema for a table.
type Side<'s> = (Version, Option<&'s RowSchema>);

fn warning(table: &str, (writer, written): Side<'_>, (reader, read): Side<'_>, is_forward: bool) -> Option<String> {
    let reason = match (written, read) {
        (None, None) => return None,
        (None, Some(_)) => format!("version {writer} has no schema for the table"),
        (Some(_), None) => format!("version {reader} has no schema for the table"),
        (Some(written), Some(read)) => match compare(written.parsed(), read.parsed()) {
            Compatibility::Incompatible { field, reason } if is_forward => {
                format!("{}: {reason}", describe_field(&field))
            }
            Compatibility::Undecidable { field } => {
                format!("the schemas of {} cannot be compared", describe_field(&field))
            }
            // The row check runs the new version's conditions, but nothing runs those of the revert target.
            Compatibility::Compatible if !is_forward && read.parsed().is_refined && read != written => {
                format!("version {reader} has conditions that its schema does not show")
            }
            // `conflict` reports rows that the revert target cannot read.
            Compatibility::Compatible | Compatibility::Incompatible { .. } => return None,
        },
    };
    Some(format!(
        "version {reader} may be unable to read rows that version {writer} writes to table {table} ({reason})"
    ))
}

fn rename_warning(table: &str, (old, before): Side<'_>, (new, after): Side<'_>) -> Option<String> {
    let (from, to) = find_rename(before?.parsed(), after?.parsed())?;
    Some(format!(
        "version {new} removes {} from table {table} and adds {} of the same type, which looks like a rename. A write \
         that adds the new field displaces the old value, so version {old} does not read it after a revert. To restore \
         such values, give the table a new shape",
        describe_field(from),
        describe_field(to)
    ))
}

/// Describes the row check that precedes a plan's switch, if there is one.
pub(super) fn describe_check(catalog: &Catalog, plan: &PlanApplication, safeguards: &Safeguards) -> Option<String> {
    let active = active_manifest(catalog, plan).filter(|_| catalog.has(Feature::RowChecks) && !safeguards.skip_scan)?;
    let (name, moved) = (&active.application, moves::performed(catalog, plan, safeguards));
    let checked = plan.manifest.tables.iter().filter(|table| {
        let schema = safeguards
            .contract
            .as_ref()
            .and_then(|it| it.row_schemas.get(&table.name));
        if moved.iter().any(|one| one.to == table.name) || steps::plan::fills(catalog, plan, safeguards, &table.name) {
            return schema.is_some();
        }
        catalog.table_of(name, active.version, &table.name).is_some()
            && checks::needs_check(
                catalog,
                name,
                (active.version, plan.manifest.version),
                table,
                safeguards.contract.as_deref(),
            )
    });
    let tables: Vec<&str> = checked.map(|table| table.name.as_str()).collect();
    let tables = (!tables.is_empty()).then(|| tables.join(", "))?;
    Some(format!(
        "the rows of table {tables} are checked in small batches, and any that version {} cannot read block the switch",
        plan.manifest.version
    ))
}

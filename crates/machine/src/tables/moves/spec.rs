//! The declaration and validation of moves.

use super::due;
use crate::{Catalog, Decision, Manifest, MoveProgram, PlanApplication, TableMove, refused};

/// Returns an error message if the source and target shapes differ, and neither a program nor `migrate` converts
/// between them.
fn other_shape(one: &TableMove, before: &Manifest, manifest: &Manifest) -> Option<String> {
    let (from, to) = before.table(&one.from).zip(manifest.table(&one.to))?;
    let is_created = matches!(
        one.forward.document,
        Some(MoveProgram::Jq { .. } | MoveProgram::Query { .. })
    );
    let is_known = from.shape == to.shape || to.converts.contains(&from.shape);
    (!is_created && !is_known).then(|| {
        format!(
            "table {} has shape {}, but table {} has shape {}: add the source shape to the target's `converts`, and \
             handle it in `migrate`",
            one.from, from.shape, one.to, to.shape
        )
    })
}

/// Refuses to install a version with moves over a removed application. Moves require an active version, so the removed
/// version must be reinstalled first.
fn check_removed<'m>(
    catalog: &'m Catalog,
    name: &str,
    declared: &'m [TableMove],
) -> Result<(), (&'m TableMove, Decision)> {
    let Some(removed) = catalog.removed.get(name) else {
        return Ok(());
    };
    let version = removed.version;
    let Some(one) = due(catalog, name, version, declared).first().copied() else {
        return Ok(());
    };
    let reason = format!(
        "the rows of {name} are stored in the tables of version {version}, which was removed, and this version uses \
         other tables: reinstall version {version}, and then upgrade to this version"
    );
    Err((one, refused("rows_unmoved", reason)))
}

/// Validates a plan's moves against the active version. No rows may be lost silently, and every move must be reversible
/// unless the plan finalizes automatically. The error includes the move that is refused.
pub(crate) fn check_due<'m>(
    catalog: &'m Catalog,
    plan: &PlanApplication,
    declared: &'m [TableMove],
) -> Result<(), (&'m TableMove, Decision)> {
    let name = &plan.manifest.application;
    let Some(before) = catalog
        .active_version(name)
        .map(|version| &version.manifest)
        .filter(|_| !declared.is_empty())
    else {
        return check_removed(catalog, name, declared);
    };
    let is_new = |one: &&TableMove| one.since == plan.manifest.version && before.table(&one.from).is_none();
    if let Some(one) = declared.iter().find(is_new) {
        let tables: Vec<&str> = before.tables.iter().map(|table| table.name.as_str()).collect();
        let reason = format!(
            "a move has the source table {}, which version {} does not have (its tables are {}). If an earlier \
             version moved the rows, specify that version (`since = N`)",
            one.from,
            before.version,
            tables.join(", ")
        );
        return Err((one, refused("rows_unmoved", reason)));
    }
    let due = due(catalog, name, before.version, declared);
    let is_in_both = |table: &str| before.table(table).is_some() && plan.manifest.table(table).is_some();
    for &one in &due {
        let TableMove { from, to, .. } = one;
        let unsaid = if is_in_both(from) && !due.iter().any(|other| other.to == *from) {
            Some(from)
        } else if is_in_both(to) && !due.iter().any(|other| other.from == *to) {
            Some(to)
        } else {
            None
        };
        if let Some(table) = unsaid {
            let reason = format!(
                "rows move from table {from} to table {to}, but version {} still declares table {table}. If an \
                 earlier version moved the rows, specify that version (`since = N`). Otherwise, declare moves both \
                 from and to {table}, to define what happens to the rows that version {} stores there",
                plan.manifest.version, before.version
            );
            return Err((one, refused("rows_unmoved", reason)));
        }
        if catalog.retained_table(name, to).is_some() {
            let reason = format!(
                "rows move to table {to}, but a retained table of an earlier version has that name: purge it first \
                 (seachange app purge {name} --table {to} --permanent), or use another table name"
            );
            return Err((one, refused("rows_unmoved", reason)));
        }
        if let Some(reason) = other_shape(one, before, &plan.manifest) {
            return Err((one, refused("rows_unmoved", reason)));
        }
        if let Some(missing) = one.missing_reverse(&due).filter(|_| !plan.finalize) {
            let reason = format!(
                "the move from table {from} to table {to} is not reversible, so the change could not be reverted: \
                 {missing}; or plan the change as irreversible (--finalize)"
            );
            return Err((one, refused("rows_unmoved", reason)));
        }
    }
    Ok(())
}

/// Returns the moves that a plan would perform.
#[must_use]
pub fn planned<'s>(catalog: &'s Catalog, plan: &PlanApplication, declared: &'s [TableMove]) -> Vec<&'s TableMove> {
    let name = &plan.manifest.application;
    let before = catalog.active_version(name).map(|version| version.manifest.version);
    before.map_or_else(Vec::new, |before| due(catalog, name, before, declared))
}

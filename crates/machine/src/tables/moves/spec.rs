//! The declaration and validation of moves.

use super::applied::{Status, Transition};
use super::due;
use crate::{
    Catalog, Contract, Decision, Feature, Manifest, MoveProgram, PlanApplication, Safeguards, TableMove, Version,
    refused,
};

/// Returns an error message if the source and target shapes differ, and neither a program nor `migrate` converts
/// between them.
fn other_shape(one: &TableMove, before: &Manifest, manifest: &Manifest, contract: Option<&Contract>) -> Option<String> {
    let (from, to) = before.table(&one.from).zip(manifest.table(&one.to))?;
    let is_created = matches!(
        one.forward.document,
        Some(MoveProgram::Jq { .. } | MoveProgram::Query { .. })
    );
    let is_known = from.shape == to.shape || to.converts_from(contract, from.shape);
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
    manifest: &'m Manifest,
    declared: &'m [TableMove],
) -> Result<(), (&'m TableMove, Decision)> {
    let name = &manifest.application;
    let Some(removed) = catalog.removed.get(name) else {
        return Ok(());
    };
    let version = removed.version;
    if let Some(before) = catalog.applications.get(name).and_then(|it| it.versions.get(&version)) {
        check_history(catalog, &before.manifest, manifest, declared)?;
    }
    let Some(one) = due(catalog, version, manifest, declared).first().copied() else {
        return Ok(());
    };
    let reason = format!(
        "the rows of {name} are stored in the tables of version {version}, which was removed, and this version uses \
         other tables: reinstall version {version}, and then upgrade to this version"
    );
    Err((one, refused("rows_unmoved", reason)))
}

/// Refuses a move that may already have been applied, or that depends on the move of a skipped version.
fn check_history<'m>(
    catalog: &'m Catalog,
    before: &'m Manifest,
    after: &'m Manifest,
    declared: &'m [TableMove],
) -> Result<(), (&'m TableMove, Decision)> {
    if !catalog.has(Feature::AppliedSteps) {
        return Ok(());
    }
    let transition = Transition {
        catalog,
        before,
        after,
        declared,
    };
    let due = due(catalog, before.version, after, declared);
    let mut tables = before.tables.iter().map(|table| &table.name);
    let abandoned = tables.find(|name| after.table(name).is_none() && due.iter().all(|one| one.from != **name));
    for one in declared {
        let TableMove { from, to, since, .. } = one;
        let has_shortcut = |first: &TableMove| due.iter().any(|it| it.from == first.from && it.to == *to);
        let earlier = due
            .iter()
            .find(|it| it.to == *from && it.since < *since && !has_shortcut(it));
        let reason = match (transition.status(one), earlier, abandoned) {
            (Status::Ambiguous, ..) => format!(
                "the cluster's history does not show whether the move from table {from} to table {to} (since version \
                 {since}) has been applied. If version {} already has the new layout, remove the move from the \
                 manifest. Otherwise, remove its `since`",
                before.version
            ),
            (Status::Due | Status::MissingSource, Some(earlier), _) => format!(
                "the move from table {from} to table {to} depends on the move from table {} to table {from}, and one \
                 upgrade cannot run both: {}",
                earlier.from,
                upgrade_first(before, earlier.since)
            ),
            (Status::MissingSource, None, Some(table)) => format!(
                "rows move from table {from} to table {to}, but version {} has no table {from}, and no move takes the \
                 rows of its table {table}: {}. If no earlier move fills table {from}, remove this move instead",
                before.version,
                upgrade_first(before, Version(since.0.saturating_sub(1)))
            ),
            (Status::Applied | Status::Due | Status::MissingSource, ..) => continue,
        };
        return Err((one, refused("rows_unmoved", reason)));
    }
    Ok(())
}

fn upgrade_first(active: &Manifest, skipped: Version) -> String {
    if skipped > active.version {
        format!("upgrade to version {skipped} first")
    } else {
        format!("deploy version {skipped} first, with a number above {}", active.version)
    }
}

/// Validates a plan's moves against the active version. No rows may be lost silently, and every move must be reversible
/// unless the plan finalizes automatically. The error includes the move that is refused.
pub(crate) fn check_due<'m>(
    catalog: &'m Catalog,
    plan: &'m PlanApplication,
    safeguards: &'m Safeguards,
) -> Result<(), (&'m TableMove, Decision)> {
    let (name, declared) = (&plan.manifest.application, safeguards.moves());
    let Some(before) = catalog
        .active_version(name)
        .map(|version| &version.manifest)
        .filter(|_| !declared.is_empty())
    else {
        return check_removed(catalog, &plan.manifest, declared);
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
    check_history(catalog, before, &plan.manifest, declared)?;
    let due = due(catalog, before.version, &plan.manifest, declared);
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
        if let Some(reason) = other_shape(one, before, &plan.manifest, safeguards.contract.as_deref()) {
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
    before.map_or_else(Vec::new, |before| due(catalog, before, &plan.manifest, declared))
}

/// Like [`planned`], but returns no moves for a replacement, which continues those of the open change.
pub(crate) fn performed<'s>(
    catalog: &'s Catalog,
    plan: &PlanApplication,
    safeguards: &'s Safeguards,
) -> Vec<&'s TableMove> {
    planned(catalog, plan, if safeguards.replace { &[] } else { safeguards.moves() })
}

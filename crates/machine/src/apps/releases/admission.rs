//! Decides whether a release can be planned while other changes of its application are open.

use super::migrations::{Migrations, has_migration};
use super::{Release, backfill, targets};
use crate::apps::history;
use crate::{Catalog, ChangeId, Decision, Feature, refused};

/// Returns whether the application's releases can be stacked. The upgrades of the built-in application implement
/// operations on collections, which rely on running one at a time.
pub(in crate::apps) fn applies_to(catalog: &Catalog, name: &str) -> bool {
    catalog.has(Feature::StackedReleases) && !catalog.is_builtin_documents(name)
}

/// Checks a release against the open changes of its application.
pub(in crate::apps) fn check(catalog: &Catalog, release: Release<'_>) -> Result<(), Decision> {
    check_unsettled(catalog, release)?;
    let has_diverged = history::has_diverged(catalog, release.application(), release.contract);
    let Some((id, problem)) = migration_conflict(catalog, release).filter(|_| !has_diverged) else {
        return Ok(());
    };
    let (name, version) = (release.application(), release.version());
    let reason = format!(
        "the migration of change {id} of {name} is still open, and version {version} {problem}: finalize or revert \
         that change first"
    );
    Err(refused("change_running", reason))
}

/// Returns the switched change with a migration, if it is the only open change that prevents the release.
pub(in crate::apps) fn finalize_first(catalog: &Catalog, release: Release<'_>) -> Option<ChangeId> {
    let is_settled = applies_to(catalog, release.application()) && check_unsettled(catalog, release).is_ok();
    migration_conflict(catalog, release)
        .filter(|_| is_settled)
        .map(|(id, _)| id)
}

/// Checks a release against the changes that await a confirmation or their switch.
fn check_unsettled(catalog: &Catalog, release: Release<'_>) -> Result<(), Decision> {
    let name = release.application();
    if let Some((id, state)) = catalog.guard_of(name)
        && state.deadline.is_some()
        && !release.replace
    {
        let reason = format!(
            "change {id} of {name} is not confirmed: run `seachange change confirm {name}`, revert it, or replace its \
             version (--replace)"
        );
        return Err(refused("change_running", reason));
    }
    // The newest comes first, because it must end before an earlier one matters.
    let mut upcoming = catalog.upcoming_changes(name).rev();
    upcoming.try_for_each(|earlier| backfill::check(catalog, release, earlier))
}

/// Returns the switched change with a migration, and the reason why the release cannot be deployed on top of it.
fn migration_conflict(catalog: &Catalog, release: Release<'_>) -> Option<(ChangeId, String)> {
    let name = release.application();
    let (id, _, upgrade) = catalog.switched_migration(name)?;
    let application = catalog.applications.get(name)?;
    let (active, base) = (application.active?, upgrade.from?);
    let running = Migrations::running(catalog, id)?;
    let unreadable = || {
        let problem = targets::unreadable_rows(catalog, release, base, Some((base, &running)))?;
        Some(format!(
            "writes rows that version {base} could not read after a revert ({problem})"
        ))
    };
    let problem = if release.replace {
        // The replacement's own checks compare it with the version that precedes the newest change.
        let unlisted = running.unlisted_by(release).map(|it| format!("omits {it}"));
        unlisted.or_else(|| unreadable().filter(|_| application.reversible != Some(id)))
    } else if has_migration(catalog, active, release) {
        Some("has another migration".to_owned())
    } else if release.finalize {
        Some("would finalize it (--finalize)".to_owned())
    } else {
        layout_conflict(catalog, release, Release::of_version(catalog, name, active)?, &running).or_else(unreadable)
    };
    Some((id, problem?))
}

/// Describes a declaration that prevents the release from running the open migration in place of the active version.
fn layout_conflict(
    catalog: &Catalog,
    release: Release<'_>,
    active: Release<'_>,
    running: &Migrations<'_>,
) -> Option<String> {
    if let Some(omitted) = running.omitted_by(catalog, release) {
        return Some(format!("omits or changes {omitted}"));
    }
    let mut added = only_in(release, active);
    let reused = added.find(|table| running.uses(table));
    let reused = reused.map(|table| format!("reuses the name of table {table}, which a revert needs"));
    reused.or_else(|| dropped_table(release, active, running))
}

/// Describes a table of the active version that the release drops, although a migration uses it.
pub(super) fn dropped_table(release: Release<'_>, active: Release<'_>, running: &Migrations<'_>) -> Option<String> {
    let table = only_in(active, release).find(|table| running.uses(table))?;
    Some(format!("drops table {table}, which the migration uses"))
}

/// Returns the tables that `one` declares, and `other` does not.
pub(super) fn only_in<'a>(one: Release<'a>, other: Release<'a>) -> impl Iterator<Item = &'a str> {
    let names = one.manifest.tables.iter().map(|table| table.name.as_str());
    names.filter(move |table| other.shape(table).is_none())
}

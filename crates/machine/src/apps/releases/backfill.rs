//! Releases during a backfill. A release without a migration passes the change that runs the backfill. That change then
//! cannot switch, because it would undo the release. A later release with the same migrations takes the backfill over.

use super::migrations::{self, Migrations, has_migration};
use super::{Release, admission};
use crate::apps::preconditions::change_running;
use crate::apps::steps;
use crate::change::lifecycle;
use crate::state::catalog::UpgradeRecord;
use crate::tables::remainders::{Contents, stores};
use crate::{
    BlockerKind, Catalog, ChangeEventKind, ChangeId, Decision, Index, Stage, StoredIndex, TimeMs, Version, refused,
};

/// Checks that a release can pass the upcoming change `earlier`, or can take over its backfill.
pub(super) fn check(catalog: &Catalog, release: Release<'_>, earlier: UpgradeRecord<'_>) -> Result<(), Decision> {
    let (id, change, upgrade) = earlier;
    let (name, version) = (release.application(), release.version());
    let has_backfill = is_migration(catalog, name, id) || pending_indexes(catalog, name, id).next().is_some();
    let is_oldest = catalog
        .upcoming_changes(name)
        .next()
        .is_some_and(|(oldest, ..)| oldest == id);
    let is_passable = change.stage == Stage::Ready && has_backfill && is_oldest && !catalog.is_replacement(id);
    let active = catalog.active_version(name).map(|active| active.manifest.version);
    let active = active.and_then(|active| Release::of_version(catalog, name, active));
    let Some(active) = active.filter(|_| is_passable && version != upgrade.to) else {
        return Err(change_running(id, change, upgrade));
    };
    let Some(problem) = conflict(catalog, release, active, id) else {
        return Ok(());
    };
    let reason = format!(
        "change {id} of {name} to version {} is running a backfill, and version {version} {problem}: abort that change \
         first, or deploy a version that has the same migrations or none",
        upgrade.to
    );
    Err(refused("change_running", reason))
}

fn conflict(catalog: &Catalog, release: Release<'_>, active: Release<'_>, id: ChangeId) -> Option<String> {
    let name = release.application();
    let (earlier, running) = Release::of_change(catalog, id).zip(Migrations::running(catalog, id))?;
    let is_migration = is_migration(catalog, name, id);
    if !has_migration(catalog, active.version(), release) {
        if release.finalize && is_migration {
            return Some("cannot be finalized at its switch while a migration is open (--finalize)".to_owned());
        }
        // If the release is reverted, the earlier change switches, and finds this table retained.
        let clash = admission::only_in(release, active).find(|table| {
            running.fills(table) || earlier.shape(table).is_some_and(|it| Some(it) != release.shape(table))
        });
        let clash = clash.map(|table| format!("adds table {table}, which that change also creates"));
        return clash.or_else(|| admission::dropped_table(release, active, &running));
    }
    if !is_migration {
        let index = pending_indexes(catalog, name, id).find(|index| !release.has_index(&index.spec))?;
        return Some(format!("has a migration, but lacks index {}", index.spec.name));
    }
    // A renamed table is not checked against another schema.
    let mut renames = catalog.renames_of(name).iter().map(|rename| &rename.spec);
    let keeps_schemas = renames.all(|one| active.schema(&one.from) == release.schema(&one.to));
    let due = Migrations::due(catalog, active.version(), release);
    if !keeps_schemas || !running.are_continued_by(catalog, release, &due) {
        return Some("has other migrations".to_owned());
    }
    // The functions that have converted the rows would have dropped a field that only this version declares.
    let is_renamed = |table: &str| catalog.renames_of(name).iter().any(|it| it.spec.to == table);
    let tables = release.manifest.tables.iter().map(|table| table.name.as_str());
    let mut filled = tables.filter(|table| running.fills(table) && !is_renamed(table));
    if let Some(table) = filled.find(|table| release.schema(table) != earlier.schema(table)) {
        return Some(format!("has another schema for table {table}, which that change fills"));
    }
    (release.finalize != earlier.finalize).then(|| "differs from it in --finalize".to_owned())
}

fn is_migration(catalog: &Catalog, name: &str, id: ChangeId) -> bool {
    catalog.migration_changes.get(name) == Some(&id)
}

fn pending_indexes<'c>(catalog: &'c Catalog, name: &str, id: ChangeId) -> impl Iterator<Item = &'c StoredIndex> {
    let stored = catalog.indexes.get(name).into_iter().flat_map(|it| it.stored.values());
    stored.filter(move |index| index.pending_change == Some(id))
}

/// Returns the upcoming change whose backfill a release takes over, given that the release is admitted.
fn taken_over(catalog: &Catalog, release: Release<'_>) -> Option<ChangeId> {
    let name = release.application();
    let (id, _, upgrade) = catalog.upcoming_changes(name).next()?;
    let mut indexes = pending_indexes(catalog, name, id).peekable();
    let has_indexes = indexes.peek().is_some() && indexes.all(|index| release.has_index(&index.spec));
    let is_successor = has_migration(catalog, catalog.applications.get(name)?.active?, release)
        || (has_indexes && !is_migration(catalog, name, id));
    (is_successor && upgrade.to != release.version()).then_some(id)
}

/// Describes the effect of an admitted release on the upcoming change, if there is one.
pub(in crate::apps) fn describe(catalog: &Catalog, release: Release<'_>) -> Option<String> {
    let (id, _, upgrade) = catalog.upcoming_change(release.application())?;
    let version = release.version();
    Some(if taken_over(catalog, release).is_some() {
        describe_takeover(version, id)
    } else {
        format!(
            "change {id} continues its backfill, but version {} would undo version {version}, so it does not switch. \
             Deploy a later version with the same migrations and indexes to take the backfill over",
            upgrade.to
        )
    })
}

/// The result is stored in change history, so it is frozen.
fn describe_takeover(version: Version, earlier: ChangeId) -> String {
    format!(
        "version {version} takes over the backfill of change {earlier}, which ends. No row is converted again, even if \
         a function has changed"
    )
}

/// Returns the blocker of an upcoming change that another release has passed.
pub(in crate::apps) fn blocker(catalog: &Catalog, id: ChangeId) -> Option<BlockerKind> {
    let upgrade = catalog.upgrade(id)?;
    let (newest, _, later) = catalog.upcoming_change(&upgrade.application)?;
    let active = catalog.applications.get(&upgrade.application)?.active?;
    let by = if newest == id { active } else { later.to };
    (newest != id || upgrade.from != Some(active)).then_some(BlockerKind::Passed { change: id, by })
}

/// Updates the application's other changes after the change `id` was planned.
pub(in crate::apps) fn after_plan(catalog: &mut Catalog, id: ChangeId) {
    migrations::record(catalog, id);
    let upgrade = catalog.upgrade(id);
    let oldest = upgrade.and_then(|upgrade| catalog.upcoming_changes(&upgrade.application).next());
    if let Some((passed, ..)) = oldest.filter(|(oldest, ..)| *oldest != id) {
        // Commands are rehearsed only for the newest change.
        lifecycle::end_rehearsal(catalog, passed);
    }
}

/// Lets the change `id` take over a backfill, if it is to do so. This cannot happen before every voter has its code.
pub(in crate::apps) fn after_ready(catalog: &mut Catalog, at: (Index, TimeMs), id: ChangeId) {
    let earlier = Release::of_change(catalog, id).and_then(|release| taken_over(catalog, release));
    let upgrades =
        earlier.and_then(|earlier| Some((earlier, catalog.upgrade(earlier)?.to, catalog.upgrade(id)?.clone())));
    let Some((earlier, replaced, upgrade)) = upgrades else {
        // The change that it was to take over may have been aborted.
        return migrations::record(catalog, id);
    };
    let name = &upgrade.application;
    if is_migration(catalog, name, earlier) {
        transfer(catalog, name, (id, upgrade.to));
        transfer_stores(catalog, name, replaced, upgrade.to);
        rescan_reshaped(catalog, name, earlier, at.1);
    }
    catalog.forget_migration(earlier);
    migrations::record(catalog, id);
    if let Ok(event) = steps::abort(catalog, at.1, earlier) {
        let reason = format!("change {id} has taken over its backfill");
        catalog.record_event_with_reason(earlier, at, event, &reason);
    }
    let text = describe_takeover(upgrade.to, earlier);
    catalog.record_event(id, at, ChangeEventKind::Text { text });
}

/// Assigns the running moves, renames and steps to another change, and to the code of its version.
fn transfer(catalog: &mut Catalog, name: &str, (id, to): (ChangeId, Version)) {
    let contract = catalog.contract(name, to).cloned().unwrap_or_default();
    if let Some(moving) = catalog.moving_mut(name) {
        (moving.change, moving.to) = (id, to);
        for stored in &mut moving.moves {
            let declared = contract.moves.iter().find(|one| one.has_tables_of(&stored.spec));
            stored.spec = declared.unwrap_or(&stored.spec).clone();
        }
    }
    for rename in catalog.renames.get_mut(name).into_iter().flatten() {
        rename.change = id;
    }
    if let Some(running) = catalog.stepping_mut(name) {
        running.change = id;
        for bound in running.steps.iter_mut().map(|step| &mut step.bound) {
            let declared = contract.steps.iter().find(|step| step.name == bound.spec.name);
            (bound.spec, bound.version) = (declared.unwrap_or(&bound.spec).clone(), to);
        }
    }
    if let Some(discards) = catalog.discards.get_mut(name).filter(|it| it.change < id) {
        discards.change = id;
    }
}

/// Assigns the stores that version `replaced` has created to version `to`, because an abort deletes the former.
fn transfer_stores(catalog: &mut Catalog, name: &str, replaced: Version, to: Version) {
    if catalog
        .applications
        .get(name)
        .is_some_and(|it| it.was_ever_active(replaced))
    {
        return;
    }
    for store in stores::stores_mut(catalog, name).filter(|store| store.version == replaced) {
        match &mut store.contents {
            Contents::Moved { moves, .. } => (moves.to, store.version) = (to, to),
            Contents::Step { step, .. } => (step.version, store.version) = (to, to),
            Contents::Shape { .. } | Contents::Fields { .. } | Contents::Displaced { .. } => {}
        }
    }
}

/// Rescans the pending indexes of reshaped tables. Their rows are converted when they are read, so the entries must
/// match the results of the new version's functions.
fn rescan_reshaped(catalog: &mut Catalog, name: &str, earlier: ChangeId, time: TimeMs) {
    let is_reshaped = |index: &&StoredIndex| {
        let table = catalog
            .active_version(name)
            .and_then(|it| it.manifest.table(&index.spec.table));
        table.is_none_or(|table| table.shape != index.shape) && !catalog.is_filled_table(name, index.rows_of)
    };
    let reshaped = pending_indexes(catalog, name, earlier).filter(is_reshaped);
    let reshaped = Vec::from_iter(reshaped.map(|index| index.rows_of));
    let stored = catalog
        .indexes
        .get_mut(name)
        .into_iter()
        .flat_map(|it| it.stored.values_mut());
    stored
        .filter(|index| index.pending_change == Some(earlier) && reshaped.contains(&index.rows_of))
        .for_each(|index| index.rescan(time));
}

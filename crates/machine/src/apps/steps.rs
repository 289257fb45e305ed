//! The effect of each change step on an application.

use std::collections::BTreeMap;

use super::model::rehearsal;
use super::plan::forget_contract;
use super::releases::stack;
use super::{conversion, gc, replacement, report};
use crate::change::lifecycle;
use crate::tables::moves::{applied, partial};
use crate::tables::remainders::{fields, stores};
use crate::tables::steps;
use crate::tables::{checks, indexes};
use crate::{
    AutomaticRevert, Catalog, Change, ChangeEventKind, ChangeId, Decision, Feature, Index, RevertCause, Stage, Step,
    TableId, TimeMs, Trigger, Upgrade, Version, refused,
};

/// Performs a step that the change's stage allows. Returns the history event, or the rejection.
pub(crate) fn perform_step(
    catalog: &mut Catalog,
    index: Index,
    time: TimeMs,
    id: ChangeId,
    step: Step,
) -> Result<ChangeEventKind, Decision> {
    match step {
        Step::Switch => switch(catalog, index, time, id),
        Step::Finalize => finalize_with_earlier(catalog, (index, time), id),
        Step::Revert => revert_with_later(catalog, (index, time), id),
        Step::Abort => abort(catalog, time, id),
        Step::Confirm => lifecycle::confirm(catalog, id),
        Step::Approve => approve(catalog, id),
    }
}

fn upgrade_of(catalog: &Catalog, id: ChangeId) -> Result<Upgrade, Decision> {
    let upgrade = catalog.upgrade(id).cloned();
    upgrade.ok_or_else(|| refused("unknown_change", format!("change {id} does not exist")))
}

/// Switches to the new version. Every node checks the blockers again at this entry.
fn switch(catalog: &mut Catalog, index: Index, time: TimeMs, id: ChangeId) -> Result<ChangeEventKind, Decision> {
    let mut blockers = report(catalog, id, time).blockers;
    if let Some(blocker) = blockers.first_mut() {
        if catalog.has(Feature::RowChecks) {
            blocker.kind.redact_rows(|_| false);
        }
        let reason = format!("change {id} cannot switch: {}", blocker.kind);
        return Err(refused("change_blocked", reason));
    }
    let missing = || {
        refused(
            "unknown_change",
            format!("change {id} refers to a version that no longer exists"),
        )
    };
    let name = catalog.upgrade(id).ok_or_else(missing)?.application.clone();
    let has_ended_targets = stack::end_targets(catalog, (index, time), id);
    let newest = catalog.applications.get(&name).and_then(|it| it.reversible);
    let event = match newest.filter(|_| catalog.is_replacement(id)) {
        Some(open) => replacement::switch(catalog, (index, time), id, open),
        None => switch_upgrade(catalog, (index, time), id),
    };
    if has_ended_targets {
        fields::remove_covered(catalog, &name);
    }
    event.ok_or_else(missing)
}

/// Activates the version of a change that is not a replacement.
fn switch_upgrade(catalog: &mut Catalog, (index, time): (Index, TimeMs), id: ChangeId) -> Option<ChangeEventKind> {
    let upgrade = catalog.upgrade(id)?.clone();
    let (name, from, to) = (&upgrade.application, &upgrade.from, &upgrade.to);
    let table_next = catalog.table_next;
    let tables_before = activate(catalog, name, index, *to)?;
    stack::follow_active_version(catalog, name, time);
    // An installation has no previous version to revert to.
    let ends_here = upgrade.finalize || from.is_none();
    if let Some(change) = catalog.changes.get_mut(&id) {
        change.switch_index = Some(index);
        change.stage = if ends_here { Stage::Finalized } else { Stage::Switched };
        if let Some(upgrade) = change.upgrade_mut() {
            upgrade.tables_before = tables_before;
        }
    }
    catalog.applications.get_mut(name)?.reversible = (!ends_here).then_some(id);
    catalog.removed.remove(name);
    gc::unretire(catalog, name, *to);
    if let Some(safeguard_state) = catalog.safeguard_states.get_mut(&id).filter(|_| !ends_here) {
        let within = safeguard_state.safeguards.confirm_within_ms;
        safeguard_state.deadline = within.map(|within| TimeMs(time.0.saturating_add(within)));
    }
    lifecycle::end_rehearsal(catalog, id);
    catalog.absent.remove(&id);
    if ends_here {
        catalog.forget_migration(id);
        applied::record_final(catalog, name, id, *to);
        steps::detached::perform(catalog, name, (id, time), *to);
    }
    checks::background::after_switch(catalog, id, table_next);
    indexes::settle(catalog, name, time, table_next);
    if ends_here {
        stores::close_shapes(catalog, &catalog.upgrade(id)?.clone());
        conversion::begin(catalog, time, name, *from);
    } else {
        stores::open_shapes(catalog, name);
    }
    Some(ChangeEventKind::Switched {
        to: *to,
        from_index: index.next(),
        finalized: ends_here,
    })
}

/// Makes a stored version active from the entry after `index`. Returns the previous version's tables.
pub(super) fn activate(
    catalog: &mut Catalog,
    name: &str,
    index: Index,
    to: Version,
) -> Option<BTreeMap<String, TableId>> {
    let application = catalog.applications.get(name)?;
    let tables = application.versions.get(&to)?.manifest.tables.iter();
    let moved = tables.filter_map(|table| Some((table.name.clone(), catalog.moved_to(name, to, &table.name)?)));
    let moved: Vec<(String, TableId)> = moved.collect();
    let application = catalog.applications.get_mut(name)?;
    let manifest = &application.versions.get(&to)?.manifest;
    let before = std::mem::take(&mut application.tables);
    let retained = catalog.retained_tables.get(name);
    for table in &manifest.tables {
        let moved = moved.iter().find(|(name, _)| *name == table.name).map(|(_, id)| *id);
        let known = before.get(&table.name).or_else(|| retained?.get(&table.name)).copied();
        let known = moved.or(known);
        let table_id = known.unwrap_or(catalog.table_next);
        if known.is_none() {
            catalog.table_next.0 += 1;
        }
        application.tables.insert(table.name.clone(), table_id);
    }
    application.active = Some(to);
    application.history.push((index, to));
    catalog.rebind_feeds(name, index);
    catalog.keep_tables(name, &before);
    Some(before)
}

fn approve(catalog: &mut Catalog, id: ChangeId) -> Result<ChangeEventKind, Decision> {
    let safeguards = catalog.safeguards(id).cloned();
    let moved = unmoved(catalog, id);
    let unreadable = checks::failed(catalog, id);
    let has_unfit_rows = moved.is_some() || !unreadable.is_empty() || steps::waits_for_approval(catalog, id);
    let rehearsal = catalog.rehearsals.entry(id).or_default();
    if let Some(window) = rehearsal.divergent_window {
        let reason = format!(
            "{}: abort the change, and fix the version",
            crate::translate(&rehearsal::divergence_message(window))
        );
        return Err(refused("step_refused", reason));
    }
    let differences = safeguards.is_some_and(|safeguards| rehearsal.waits_for_approval(&safeguards));
    let rows = rehearsal.data.has_failed() && !rehearsal.data.approved;
    if !differences && !rows && !has_unfit_rows {
        let reason =
            format!("change {id} is not waiting for approval: `seachange change show {id}` lists its blockers");
        return Err(refused("step_refused", reason));
    }
    rehearsal.approved |= differences;
    rehearsal.data.approved |= rows;
    if let Some(moving) = moved.and_then(|name| catalog.moves.get_mut(&name)?.running.as_mut()) {
        moving.approved = true;
    }
    steps::approve(catalog, id);
    for id in unreadable {
        if let Some(check) = catalog.row_check_mut(id) {
            check.approved = true;
        }
    }
    Ok(ChangeEventKind::Approved {
        rehearsal: differences,
        rows: rows || has_unfit_rows,
    })
}

/// Returns the name of the change's application, if the change needs approval for rows that cannot be moved.
fn unmoved(catalog: &Catalog, id: ChangeId) -> Option<String> {
    let name = &catalog.upgrade(id)?.application;
    let moving = catalog.moving(name).filter(|moving| !moving.approved)?;
    let is_own = moving.change == id || !catalog.has(Feature::StackedReleases);
    let has_failed = moving.moves.iter().any(|one| one.failed > 0);
    (is_own && has_failed).then(|| name.clone())
}

/// Returns the switched changes of the application to which the change `id` belongs, oldest first.
fn stack_of(catalog: &Catalog, id: ChangeId) -> Result<Vec<ChangeId>, Decision> {
    let name = upgrade_of(catalog, id)?.application;
    Ok(catalog.switched_changes(&name).map(|(id, ..)| id).collect())
}

/// Finalizes a change and the earlier ones, which could not be reverted without it.
pub(super) fn finalize_with_earlier(
    catalog: &mut Catalog,
    at: (Index, TimeMs),
    id: ChangeId,
) -> Result<ChangeEventKind, Decision> {
    if let Some(reason) = catalog.finalize_obstacle(id) {
        return Err(refused("step_refused", reason));
    }
    for earlier in stack_of(catalog, id)?.into_iter().filter(|earlier| *earlier < id) {
        let event = finalize(catalog, at.1, earlier)?;
        catalog.record_event_with_reason(earlier, at, event, &format!("change {id} was finalized"));
    }
    finalize(catalog, at.1, id)
}

/// Finalizes the oldest switched change.
fn finalize(catalog: &mut Catalog, time: TimeMs, id: ChangeId) -> Result<ChangeEventKind, Decision> {
    lifecycle::end(catalog, id, Stage::Finalized);
    let upgrade = upgrade_of(catalog, id)?;
    let name = &upgrade.application;
    catalog.update_reversible(name);
    applied::record_final(catalog, name, id, upgrade.to);
    indexes::settle(catalog, name, time, indexes::NONE_EMPTY);
    stores::close_shapes(catalog, &upgrade);
    stores::reopen(catalog, name);
    if catalog.switched_migration(name).is_none() {
        conversion::begin(catalog, time, name, upgrade.from);
    }
    Ok(ChangeEventKind::Finalized { to: upgrade.to })
}

/// Reverts a change and the later ones, which are based on it.
fn revert_with_later(catalog: &mut Catalog, at: (Index, TimeMs), id: ChangeId) -> Result<ChangeEventKind, Decision> {
    let name = upgrade_of(catalog, id)?.application;
    let later = Vec::from_iter(stack_of(catalog, id)?.into_iter().filter(|later| *later > id));
    for reverted in later.iter().chain([&id]) {
        partial::require_approval(catalog, *reverted)?;
    }
    for later in later.into_iter().rev() {
        let event = revert(catalog, at.0, at.1, later)?;
        catalog.record_event_with_reason(later, at, event, &format!("change {id} was reverted"));
        // The restored version applies no entry.
        if let Some(application) = catalog.applications.get_mut(&name) {
            application.history.pop();
        }
    }
    revert(catalog, at.0, at.1, id)
}

/// Aborts the upcoming changes that are based on the version of the change `id`, which is being reverted.
fn abort_dependents(catalog: &mut Catalog, at: (Index, TimeMs), id: ChangeId) -> Result<(), Decision> {
    let reverted = upgrade_of(catalog, id)?;
    let upcoming = catalog.upcoming_changes(&reverted.application).rev();
    let dependents = upcoming.filter(|(.., upgrade)| upgrade.from > reverted.from);
    for dependent in Vec::from_iter(dependents.map(|(id, ..)| id)) {
        let event = abort(catalog, at.1, dependent)?;
        catalog.record_event_with_reason(dependent, at, event, &format!("change {id} was reverted"));
    }
    Ok(())
}

/// Reverts the newest switched change.
fn revert(catalog: &mut Catalog, index: Index, time: TimeMs, id: ChangeId) -> Result<ChangeEventKind, Decision> {
    abort_dependents(catalog, (index, time), id)?;
    if let Some(problem) = partial::describe(catalog, id) {
        let text = format!("warning: the revert restores partial documents: {problem}");
        catalog.record_event(id, (index, time), ChangeEventKind::Text { text });
    }
    lifecycle::end(catalog, id, Stage::Reverted);
    let upgrade = upgrade_of(catalog, id)?;
    let (name, reverted, tables) = (upgrade.application, upgrade.to, upgrade.tables_before);
    let Some((application, from)) = catalog.applications.get_mut(&name).zip(upgrade.from) else {
        let reason = format!("change {id} has no previous version to revert to");
        return Err(refused("step_refused", reason));
    };
    application.active = Some(from);
    let mut gone = std::mem::replace(&mut application.tables, tables);
    application.history.push((index, from));
    catalog.update_reversible(&name);
    catalog.rebind_feeds(&name, index);
    // The target tables of moves need not be retained, because all of their rows were propagated back.
    gone.retain(|_, id| !catalog.is_filled_table(&name, *id));
    catalog.keep_tables(&name, &gone);
    if let Some(upgrade) = catalog.changes.get_mut(&id).and_then(Change::upgrade_mut) {
        // At level 1, this is the only record of the tables that only the reverted version declared.
        upgrade.tables_before.extend(gone);
    }
    applied::record_revert(catalog, &name, id);
    stack::follow_active_version(catalog, &name, time);
    if catalog.switched_migration(&name).is_some() {
        stores::open_shapes(catalog, &name);
    }
    conversion::restart_after_revert(catalog, time, &name, reverted);
    checks::background::after_revert(catalog, &name, id, reverted);
    indexes::settle(catalog, &name, time, indexes::NONE_EMPTY);
    Ok(ChangeEventKind::Reverted {
        to: from,
        from_index: index.next(),
    })
}

pub(super) fn abort(catalog: &mut Catalog, time: TimeMs, id: ChangeId) -> Result<ChangeEventKind, Decision> {
    lifecycle::end(catalog, id, Stage::Aborted);
    let Upgrade {
        application: name, to, ..
    } = upgrade_of(catalog, id)?;
    let mut forgotten = false;
    if let Some(application) = catalog.applications.get_mut(&name) {
        if !application.was_ever_active(to) {
            application.versions.remove(&to);
            forgotten = true;
        }
        if application.versions.is_empty() {
            catalog.applications.remove(&name);
        }
    }
    if forgotten {
        forget_contract(catalog, &name, to);
    }
    indexes::settle(catalog, &name, time, indexes::NONE_EMPTY);
    Ok(ChangeEventKind::Aborted)
}

/// Reverts a change because a safeguard was triggered, and records `cause` if it is given.
pub(crate) fn revert_on_trigger(
    catalog: &mut Catalog,
    id: ChangeId,
    at: AutomaticRevert,
    time: TimeMs,
    trigger: Trigger,
    cause: Option<RevertCause>,
) {
    // A version that is activated at an entry runs from the next entry. If the old version runs this whole entry,
    // record its activation at the previous entry.
    let took_over = match at.position {
        0 => Index(at.index.0.saturating_sub(1)),
        _ => at.index,
    };
    let Ok(ChangeEventKind::Reverted { to, from_index }) = revert(catalog, took_over, time, id) else {
        return;
    };
    let what = ChangeEventKind::AutomaticallyReverted {
        trigger,
        cause: cause.clone(),
        to,
        from_index,
        position: at.position,
    };
    catalog.record_event(id, (at.index, time), what);
    if let Some(safeguard_state) = catalog.safeguard_states.get_mut(&id) {
        safeguard_state.reverted = Some(at);
        safeguard_state.cause = cause;
    }
}

//! The stages that all kinds of change share: creation, confirmation and completion.

use std::collections::BTreeMap;

use crate::{Catalog, Change, ChangeEventKind, ChangeId, Decision, Index, Stage, Subject, TimeMs, limits, refused};

/// Creates the record of a change that the entry at `at` has planned.
pub(crate) fn begin(
    catalog: &mut Catalog,
    at: (Index, TimeMs),
    subject: Subject,
    what: ChangeEventKind,
    reason: &str,
) -> ChangeId {
    let id = ChangeId(at.0.0);
    let change = Change {
        subject,
        stage: Stage::Preparing,
        readiness: BTreeMap::new(),
        switch_index: None,
        history: vec![catalog.event(at, what, reason)],
    };
    catalog.changes.insert(id, change);
    forget_oldest(catalog);
    id
}

pub(crate) fn confirm(catalog: &mut Catalog, id: ChangeId) -> Result<ChangeEventKind, Decision> {
    let waiting = catalog
        .safeguard_states
        .get_mut(&id)
        .and_then(|safeguard_state| safeguard_state.deadline.take());
    match waiting {
        Some(_) => Ok(ChangeEventKind::Confirmed),
        None => Err(refused(
            "step_refused",
            format!("change {id} has no confirmation deadline: finalize it, or leave it as it is"),
        )),
    }
}

/// Returns the changes whose confirmation deadline has passed at `time`.
pub(crate) fn overdue(catalog: &Catalog, time: TimeMs) -> Vec<ChangeId> {
    let states = catalog.safeguard_states.iter();
    let overdue = states.filter(|(_, state)| state.deadline.is_some_and(|deadline| deadline <= time));
    overdue.map(|(id, _)| *id).collect()
}

/// Sets a change's stage, and clears its deadline, rehearsal windows and excluded voters. `stage` is a final stage,
/// except that it is `Switched` when a security change takes effect.
pub(crate) fn end(catalog: &mut Catalog, id: ChangeId, stage: Stage) {
    if let Some(safeguard_state) = catalog.safeguard_states.get_mut(&id) {
        safeguard_state.deadline = None;
    }
    end_rehearsal(catalog, id);
    catalog.absent.remove(&id);
    catalog.forget_migration(id);
    if let Some(change) = catalog.changes.get_mut(&id) {
        change.stage = stage;
    }
}

fn forget_oldest(catalog: &mut Catalog) {
    // Open releases can outnumber the limit.
    let switched = catalog.changes.values().filter(|it| it.stage == Stage::Switched);
    let exempt = if catalog.has(crate::Feature::StackedReleases) {
        switched.count()
    } else {
        0
    };
    while catalog.changes.len() > limits::CHANGES_RETAINED_MAX + exempt {
        let Some((&oldest, _)) = catalog.changes.iter().find(|(_, change)| change.stage.is_final()) else {
            return;
        };
        catalog.changes.remove(&oldest);
        catalog.safeguard_states.remove(&oldest);
        catalog.rehearsals.remove(&oldest);
        catalog.replications.remove(&oldest);
    }
}

/// Closes all windows of a change's rehearsal, and retains its findings.
pub(crate) fn end_rehearsal(catalog: &mut Catalog, id: ChangeId) {
    if let Some(rehearsal) = catalog.rehearsals.get_mut(&id) {
        rehearsal.open = None;
        rehearsal.windows.clear();
    }
}

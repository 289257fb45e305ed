//! The lifecycle that all kinds of change share: planning, preparation on each node, steps, and completion.

use std::collections::{BTreeMap, BTreeSet};

use crate::apply::refusal::refused;
use crate::migration::takeover;
use crate::security::tls;
use crate::tables::{indexes, moves};
use crate::{
    Catalog, Change, ChangeEventKind, ChangeId, ChangeStep, Decision, Index, NodeId, NodeReady, Readiness, Report,
    SafeguardState, Stage, Step, Subject, TimeMs, limits,
};
use crate::{apps, members, migration};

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

/// Records a node's readiness for a change.
pub(crate) fn node_ready(catalog: &mut Catalog, index: Index, time: TimeMs, report: NodeReady) -> Decision {
    let node = catalog.named(report.node);
    if let Some(absent) = catalog.absent.get_mut(&report.change) {
        // The node is reachable again, so the change must wait for it again.
        absent.remove(&report.node);
        catalog.absent.retain(|_, nodes| !nodes.is_empty());
    }
    let Some(change) = catalog.changes.get_mut(&report.change) else {
        return refused("unknown_change", format!("change {} does not exist", report.change));
    };
    if change.stage.is_final() {
        return Decision::Done { index };
    }
    let what = match report.readiness.clone() {
        Readiness::Ready { instrumented } => ChangeEventKind::NodeReady { node, instrumented },
        Readiness::Failed { reason } => ChangeEventKind::NodeFailed { node, reason },
    };
    if change.readiness.get(&report.node) != Some(&report.readiness) {
        change.readiness.insert(report.node, report.readiness);
        catalog.record_event(report.change, (index, time), what);
    }
    settle_readiness(catalog, index, time);
    tls::settle(catalog, index, time);
    Decision::Done { index }
}

/// Moves upgrades between `Preparing` and `Ready`, after a readiness report or a membership change.
pub(crate) fn settle_readiness(catalog: &mut Catalog, index: Index, time: TimeMs) {
    let running = catalog.upgrades().filter(|(_, change, _)| !change.stage.is_final());
    let running: Vec<(ChangeId, BTreeSet<NodeId>)> =
        running.map(|(id, ..)| (id, catalog.required_voters(id))).collect();
    for (id, awaited) in running {
        let Some(change) = catalog.changes.get_mut(&id) else {
            continue;
        };
        let ready = apps::ready_digest(change, &awaited).is_some();
        let others = awaited.len() < catalog.voters.len();
        let (stage, what) = match (change.stage, ready) {
            (Stage::Preparing, true) => (Stage::Ready, ChangeEventKind::EveryVoterReady { others }),
            (Stage::Ready, false) => (Stage::Preparing, ChangeEventKind::VoterJoined),
            (Stage::Preparing | Stage::Ready, _)
            | (Stage::Switched | Stage::Finalized | Stage::Aborted | Stage::Reverted, _) => continue,
        };
        change.stage = stage;
        let name = change.upgrade().map(|upgrade| upgrade.application.clone());
        catalog.record_event(id, (index, time), what);
        if let Some(name) = name.filter(|_| stage == Stage::Ready) {
            indexes::settle(catalog, &name, time, indexes::NONE_EMPTY);
        }
    }
}

/// Performs a step of a change, or rejects it.
pub(crate) fn take_step(catalog: &mut Catalog, index: Index, time: TimeMs, request: &ChangeStep) -> Decision {
    let Some(change) = catalog.changes.get(&request.change) else {
        return refused("unknown_change", format!("change {} does not exist", request.change));
    };
    let stage = change.stage;
    let result = match (request.step, stage) {
        // The Raft configuration has not started to change, for example because too few of the new voters are
        // reachable.
        (Step::Abort, Stage::Switched) if members::has_not_started(catalog, &change.subject) => {
            members::perform_step(catalog, index, request.change, request.step)
        }
        (Step::Approve, Stage::Switched) => {
            let refusal = step_refused(request, change);
            moves::partial::approve(catalog, request.change).ok_or(refusal)
        }
        (Step::Switch | Step::Abort | Step::Approve, Stage::Preparing | Stage::Ready)
        | (Step::Finalize | Step::Revert | Step::Confirm, Stage::Switched) => match &change.subject {
            Subject::Application(_) => apps::perform_step(catalog, index, time, request.change, request.step),
            Subject::Members(_) if stage != Stage::Switched => {
                members::perform_step(catalog, index, request.change, request.step)
            }
            Subject::Migration(_) => migration::perform_step(catalog, request.change, request.step),
            Subject::Takeover(_) => takeover::perform_step(catalog, request.change, request.step),
            Subject::Security(_) => tls::perform_step(catalog, index, request.change, request.step),
            // The Raft configuration is already changing, and that must run to completion.
            Subject::Members(_) => Err(step_refused(request, change)),
            // A level raise is complete with its only entry.
            Subject::Level(_) => Err(step_refused(request, change)),
        },
        (Step::Switch | Step::Finalize | Step::Revert | Step::Abort | Step::Confirm | Step::Approve, _) => {
            Err(step_refused(request, change))
        }
    };
    match result {
        Ok(what) => {
            catalog.record_event_with_reason(request.change, (index, time), what, &request.reason);
            // Dropping a node that never joined the Raft group produces no configuration entry, so complete the change
            // now.
            members::settle(catalog, (index, time));
            Decision::Done { index }
        }
        Err(refusal) => refusal,
    }
}

fn step_refused(request: &ChangeStep, change: &Change) -> Decision {
    // This text follows "which is STAGE:" in the message.
    let reason = match (request.step, change.stage) {
        (_, Stage::Switched) if matches!(change.subject, Subject::Members(_)) => {
            "the voters are already being changed, which cannot be interrupted"
        }
        (Step::Revert, Stage::Finalized) => "it is permanent; deploy the previous code as a new version",
        (Step::Revert, Stage::Preparing | Stage::Ready) => "it has not taken effect yet, so abort it instead",
        (Step::Abort, Stage::Switched) => "revert it instead",
        (Step::Finalize | Step::Confirm, Stage::Preparing | Stage::Ready) => "wait for it to take effect, or abort it",
        (Step::Switch | Step::Approve, Stage::Switched) => "the new version is already active",
        (Step::Switch | Step::Finalize | Step::Revert | Step::Abort | Step::Confirm | Step::Approve, _) => {
            "that step is not available at this stage"
        }
    };
    let word = match request.step {
        Step::Switch => "switch",
        Step::Finalize => "finalize",
        Step::Revert => "revert",
        Step::Abort => "abort",
        Step::Confirm => "confirm",
        Step::Approve => "approve",
    };
    refused(
        "step_refused",
        format!(
            "cannot {word} change {}, which is {}: {reason}",
            request.change,
            change.stage.name()
        ),
    )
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
    let overdue = |safeguard_state: &SafeguardState| safeguard_state.deadline.is_some_and(|deadline| deadline <= time);
    let ids = catalog
        .safeguard_states
        .iter()
        .filter(|(_, safeguard_state)| overdue(safeguard_state));
    ids.map(|(id, _)| *id).collect()
}

/// Reports on a change as of log time `now`. A finished or unknown change has no blockers.
#[must_use]
pub fn report(catalog: &Catalog, id: ChangeId, now: TimeMs) -> Report {
    match catalog.changes.get(&id).map(|change| (change, &change.subject)) {
        Some((change, Subject::Members(roster))) => members::report(catalog, change, roster),
        Some((_, Subject::Application(_))) => apps::report(catalog, id, now),
        Some((change, Subject::Migration(running))) => migration::report(change, running),
        Some((change, Subject::Takeover(running))) => takeover::report(change, running),
        Some((change, Subject::Security(_))) => tls::report(catalog, id, change),
        Some((_, Subject::Level(_))) | None => Report::default(),
    }
}

/// Sets a change's stage, and clears its deadline, rehearsal windows and excluded voters. `stage` is a final stage,
/// except that it is `Switched` when a security change takes effect.
pub(crate) fn end(catalog: &mut Catalog, id: ChangeId, stage: Stage) {
    if let Some(safeguard_state) = catalog.safeguard_states.get_mut(&id) {
        safeguard_state.deadline = None;
    }
    apps::end_rehearsal(catalog, id);
    catalog.absent.remove(&id);
    if let Some(change) = catalog.changes.get_mut(&id) {
        change.stage = stage;
    }
}

fn forget_oldest(catalog: &mut Catalog) {
    while catalog.changes.len() > limits::CHANGES_RETAINED_MAX {
        let Some(oldest) = catalog
            .changes
            .iter()
            .find(|(_, change)| change.stage.is_final())
            .map(|(id, _)| *id)
        else {
            return;
        };
        catalog.changes.remove(&oldest);
        catalog.safeguard_states.remove(&oldest);
        catalog.rehearsals.remove(&oldest);
    }
}

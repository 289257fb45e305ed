//! Passes the steps and status reports of a change to the feature that implements its kind.

use crate::apps::report::settle_readiness;
use crate::migration::{self, takeover};
use crate::security::tls;
use crate::tables::moves;
use crate::{
    Catalog, Change, ChangeEventKind, ChangeId, ChangeStep, Decision, Index, NodeReady, Readiness, Report, Stage, Step,
    Subject, TimeMs, apps, members, refused,
};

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
        (Step::Revert | Step::Finalize | Step::Confirm, Stage::Finalized) if catalog.is_replacement(request.change) => {
            let reason = format!(
                "cannot {} change {}, which only replaced the version of another change: specify that change, which \
                 `seachange change list` shows",
                request.step.name(),
                request.change
            );
            Err(refused("step_refused", reason))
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
            Subject::Migration(_) => migration::kafka_import::check_finalization(catalog, request)
                .and_then(|()| migration::perform_step(catalog, time, request.change, request.step)),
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
        (Step::Abort, Stage::Switched) if matches!(change.subject, Subject::Migration(_)) => "finalize it instead",
        (Step::Abort, Stage::Switched) => "revert it instead",
        (Step::Finalize | Step::Confirm, Stage::Preparing | Stage::Ready) => "wait for it to take effect, or abort it",
        (Step::Switch | Step::Approve, Stage::Switched) => "the new version is already active",
        (Step::Switch | Step::Finalize | Step::Revert | Step::Abort | Step::Confirm | Step::Approve, _) => {
            "that step is not available at this stage"
        }
    };
    let (word, id, stage) = (request.step.name(), request.change, change.stage.name());
    let reason = format!("cannot {word} change {id}, which is {stage}: {reason}");
    refused("step_refused", reason)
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

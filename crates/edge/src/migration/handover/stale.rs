//! Rejects handover requests that belong to a takeover that has ended.
//!
//! Such a request is either delayed, or comes from a node of release 0.2.0 that is replaying its log. Apply would
//! accept the request, and would then either fence a cluster that is serving or lose the record of which takeover the
//! cluster handed over to. The behavior of apply cannot change for released levels, so the leader checks each request
//! against its current state immediately before it proposes the entry.

use client::wire::Stage;
use machine::{
    Catalog, ChangeId, ClusterId, Decision, HandOver, HandoverStep, Index, Role, Serving, Subject, SubmitError, refused,
};

use crate::migration::remote::other_cluster;
use crate::service::Api;

/// The result of checking a request against the receiver's own state.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    /// Propose the request with this change id.
    Accept(ChangeId),
    Reject,
    /// Ask the sender whether its takeover is in progress. The change id is not newer than that of a completed
    /// takeover, and only a sender that lost log entries can legitimately reuse such an id.
    QuerySender,
}

/// Returns the entry to propose, or the rejection of a stale request. `known_fence` is the `fence` field of the
/// request.
///
/// # Errors
/// Returns an error if this node is not a confirmed leader, or if the sender cannot be queried.
pub(super) async fn check(
    api: &Api,
    requested: &HandOver,
    known_fence: Option<Index>,
) -> Result<Result<HandOver, Decision>, SubmitError> {
    let status = api.cluster.status();
    if status.role != Role::Leader {
        return Err(SubmitError::NotLeader { leader: status.leader });
    }
    let fresh = api.cluster.fresh().await;
    fresh.map_err(|_| SubmitError::NotLeader { leader: None })?;
    let change = match evaluate(&api.cluster.catalog(), requested, known_fence) {
        Verdict::Accept(change) => change,
        Verdict::QuerySender if is_in_progress(api, requested).await? => requested.change,
        Verdict::QuerySender | Verdict::Reject => {
            let (change, sender) = (requested.change, requested.to.name());
            tracing::info!(%change, sender, "rejected a stale handover request");
            let reason = format!("takeover {change} of cluster {sender} has ended; the request had no effect");
            return Ok(Err(refused("takeover_passed", reason)));
        }
    };
    Ok(Ok(HandOver {
        change,
        ..requested.clone()
    }))
}

fn evaluate(catalog: &Catalog, requested: &HandOver, known_fence: Option<Index>) -> Verdict {
    let accept = Verdict::Accept(requested.change);
    let successor = catalog.cluster.service.successor();
    let successor = successor.filter(|fence| fence.to == requested.to);
    let same_change = successor.is_some_and(|fence| fence.change == requested.change);
    let same_fence = successor.filter(|fence| Some(fence.index) == known_fence);
    match requested.step {
        HandoverStep::Fence { .. } if same_change => accept,
        // A sender that already knows its fence is updating its addresses. That must never create a fence.
        HandoverStep::Fence { .. } if known_fence.is_some() => same_fence.map_or(Verdict::Reject, |_| accept),
        HandoverStep::Fence { .. } if Some(requested.change) <= last_completed(catalog, requested.to) => {
            Verdict::QuerySender
        }
        // The fence identifies the handover. A leader of release 0.2.0 may have replaced its change id with a stale one.
        HandoverStep::Commit { .. } | HandoverStep::Lift { .. } => {
            Verdict::Accept(same_fence.map_or(requested.change, |fence| fence.change))
        }
        HandoverStep::Fence { .. } | HandoverStep::Announce { .. } | HandoverStep::Reopen => accept,
    }
}

/// Returns the highest change id under which this cluster is known to have handed over to `sender`.
fn last_completed(catalog: &Catalog, sender: ClusterId) -> Option<ChangeId> {
    let earlier = catalog.changes.values().filter_map(|change| match &change.subject {
        Subject::Takeover(takeover) => Some(&takeover.before),
        _ => None,
    });
    let states = earlier.chain([&catalog.cluster.service.serving]);
    let completed = states.filter_map(|serving| match serving {
        Serving::HandedOver { fence, .. } if fence.to == sender => Some(fence.change),
        _ => None,
    });
    completed.max()
}

/// Asks the sending cluster whether its takeover is waiting for a fence.
async fn is_in_progress(api: &Api, requested: &HandOver) -> Result<bool, SubmitError> {
    let HandoverStep::Fence { addresses, .. } = &requested.step else {
        return Ok(false);
    };
    let unverified = |cause: String| {
        SubmitError::Unavailable(format!(
            "takeover {} seems to have ended, and cluster {} did not confirm that it is in progress ({cause})",
            requested.change,
            requested.to.name()
        ))
    };
    let sender = other_cluster(api, addresses).map_err(|error| unverified(error.0.detail))?;
    // The handover record is read linearizably. The list of takeovers is not, because a parked node returns its stale
    // local state.
    let record = sender.handover().await.map_err(|error| unverified(error.to_string()))?;
    let list = sender.takeovers().await;
    let list = list.map_err(|error| unverified(error.to_string()))?;
    if record.cluster != requested.to.name() {
        return Err(unverified(format!("its address belongs to cluster {}", record.cluster)));
    }
    if list.index < record.index {
        return Err(unverified("the node that responded is lagging".to_owned()));
    }
    let own = api.cluster.catalog().cluster.id.name();
    let mut takeovers = list.takeovers.iter();
    Ok(takeovers.any(|one| one.id == requested.change.0 && one.cluster == own && one.stage == Stage::Preparing))
}

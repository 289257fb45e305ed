//! Changes to tokens and roles, and deletions of data, while one cluster takes over from another.
//!
//! The successor copies tokens and roles once, after the fence. Apply accepts these changes at any time, so a change
//! that is applied during the cutover would be missing from the copy, or overwritten by it. Such a change must not be
//! acknowledged. Neither must a refusal be reported, because "the role does not exist" may be false in the cluster that
//! serves. Apply also accepts deletions after a handover, so that an operator can discard a copy. A lagging node could
//! therefore delete only that copy.

use environment::{Environment, timeout};
use machine::kafka::TopicStep;
use machine::{Body, Catalog, ChangeAccess, Cluster, Decision, Serving, SubmitError};

use crate::limits::CATCH_UP_TIME_MAX;

/// Returns whether `body` must be proposed through [`guard`].
pub(crate) fn applies_to(body: &Body, catalog: &Catalog) -> bool {
    match body.bare() {
        // A cutover does not copy the owners' requests for recovery.
        Body::ChangeAccess(change) => *change != ChangeAccess::Recover,
        Body::ChangeTopic(change) => change.step == TopicStep::Delete,
        // These must otherwise succeed on a parked node, which cannot apply them.
        Body::TrimStreams(_)
        | Body::RemoveApplication(_)
        | Body::PurgeApplication(_)
        | Body::PurgeTable(_)
        | Body::PurgeRemainders(_) => super::successor::is_possible(&catalog.cluster.service),
        _ => false,
    }
}

/// Runs the `proposal` of such a change, unless a cutover is in progress. The errors that this adds are retryable.
pub(crate) async fn guard(
    environment: &Environment,
    cluster: &dyn Cluster,
    proposal: impl Future<Output = Result<Decision, SubmitError>>,
) -> Result<Decision, SubmitError> {
    let before = cluster.catalog();
    match before.cluster.service.serving {
        // A restored cluster needs an administrator before it can be reopened.
        Serving::Here | Serving::Unresolved { .. } => {}
        Serving::Fenced { .. } | Serving::TakingOver { .. } | Serving::HandedOver { .. } => {
            return Err(SubmitError::NotLeader { leader: None });
        }
    }
    let decision = proposal.await?;
    let has_new_fence = || cluster.catalog().cluster.service.fences != before.cluster.service.fences;
    if let Decision::Done { index } = decision {
        // This node may lag, so it must apply the entry before it can tell whether a fence precedes that entry.
        let applied = timeout(environment, CATCH_UP_TIME_MAX, cluster.applied(index)).await;
        if applied.is_err() || has_new_fence() {
            let reason =
                "the change was applied, but this node cannot confirm that it was applied before a takeover began";
            return Err(SubmitError::OutcomeUnknown(reason.to_owned()));
        }
    } else if let Decision::Refused { .. } = decision {
        // A refusal has no index, so this node must catch up with the leader.
        let fresh = timeout(environment, CATCH_UP_TIME_MAX, cluster.fresh()).await;
        if has_new_fence() {
            // The entry had no effect, so the request can be held, and then sent to the cluster that serves.
            return Err(SubmitError::NotLeader { leader: None });
        }
        if !matches!(fresh, Ok(Ok(_))) {
            let reason = "the change was refused, but this node cannot confirm that its cluster still serves clients";
            return Err(SubmitError::Unavailable(reason.to_owned()));
        }
    }
    Ok(decision)
}

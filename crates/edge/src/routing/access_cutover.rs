//! Changes to tokens and roles while one cluster takes over from another.
//!
//! The successor copies tokens and roles once, after the fence. Apply accepts these changes at any time, so a change
//! that is applied during the cutover would be missing from the copy, or overwritten by it. Such a change must not be
//! acknowledged.

use environment::{Environment, timeout};
use machine::{Body, ChangeAccess, Cluster, Decision, Serving, SubmitError};

use crate::limits::CATCH_UP_TIME_MAX;

/// Returns whether `body` must be proposed through [`guard`].
pub(crate) fn applies_to(body: &Body) -> bool {
    // A cutover does not copy the owners' requests for recovery.
    matches!(body.bare(), Body::ChangeAccess(change) if *change != ChangeAccess::Recover)
}

/// Runs the `proposal` of a change to tokens or roles, unless a cutover is in progress. The errors that this adds are retryable.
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
    if let Decision::Done { index } = decision {
        // This node may lag, so it must apply the entry before it can tell whether a fence precedes that entry.
        let applied = timeout(environment, CATCH_UP_TIME_MAX, cluster.applied(index)).await;
        if applied.is_err() || cluster.catalog().cluster.service.fences != before.cluster.service.fences {
            let reason =
                "the change was applied, but this node cannot confirm that it was applied before a takeover began";
            return Err(SubmitError::OutcomeUnknown(reason.to_owned()));
        }
    }
    Ok(decision)
}

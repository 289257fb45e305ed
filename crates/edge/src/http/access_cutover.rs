//! Changes to tokens and roles while one cluster takes over from another.
//!
//! The successor copies tokens and roles once, after the fence. Apply accepts these changes at any time, so one that is applied
//! during the cutover would be missing from the copy, or overwritten by it. Such a change must not be acknowledged.

use environment::timeout;
use machine::{Body, Decision, Serving, SubmitError};

use super::Api;
use crate::limits::CATCH_UP_TIME_MAX;
use crate::router::Work;

/// Proposes a change to tokens or roles. After either error that this adds, the router retries at the cluster that serves.
pub(super) async fn propose(api: &Api, work: &Work, body: &Body) -> Result<Decision, SubmitError> {
    let before = api.cluster.catalog();
    match before.cluster.service.serving {
        // A restored cluster needs an administrator before it can be reopened.
        Serving::Here | Serving::Doubtful { .. } => {}
        Serving::Fenced { .. } | Serving::TakingOver { .. } | Serving::HandedOver { .. } => {
            return Err(SubmitError::NotLeader { leader: None });
        }
    }
    let decision = api.router.propose(work, body).await?;
    if let Decision::Done { index } = decision {
        // This node may lag, so it knows whether a fence precedes the entry only once it has applied the entry.
        let applied = timeout(&api.environment, CATCH_UP_TIME_MAX, api.cluster.applied(index)).await;
        if applied.is_err() || api.cluster.catalog().cluster.service.fences != before.cluster.service.fences {
            let reason =
                "the change was applied, but this node cannot confirm that it was applied before a takeover began";
            return Err(SubmitError::OutcomeUnknown(reason.to_owned()));
        }
    }
    Ok(decision)
}

//! Requests to the other cluster of a migration or takeover.

use client::wire::{Code, HandoverRequest, HandoverStepName};
use client::{Admin, Error, Options};
use machine::ClusterId;

use crate::codes::ApiError;
use crate::limits::OTHER_CLUSTER_TIME_MAX;
use crate::service::Api;

/// Returns a client for another cluster. Its requests are served by that cluster itself, even after a handover.
pub(crate) fn other_cluster(api: &Api, addresses: &[String]) -> Result<Admin, ApiError> {
    let options = Options::new(addresses).named("another cluster");
    let source = Admin::new(api.environment.clone(), options.deadline(OTHER_CLUSTER_TIME_MAX));
    let source = source.map_err(|error| ApiError::malformed(format!("{error}; the request had no effect")))?;
    Ok(source.here())
}

/// Requests the id of the other cluster.
pub(crate) async fn cluster_of(other: &Admin) -> Result<ClusterId, ApiError> {
    cluster_id(&other.status().await.map_err(remote_error)?.cluster)
}

/// Parses the id that another cluster reported.
pub(crate) fn cluster_id(name: &str) -> Result<ClusterId, ApiError> {
    u64::from_str_radix(name, 16).map(ClusterId).map_err(|error| {
        let detail = format!("the other cluster reported the invalid id {name:?}: {error}");
        ApiError::new(Code::Unavailable, detail)
    })
}

pub(crate) fn remote_error(error: Error) -> ApiError {
    let reason = match error {
        Error::Problem(problem) if problem.code == Code::UnknownApplication => {
            let detail = format!("in the other cluster, {}; the request had no effect", problem.detail);
            return ApiError::new(Code::UnknownApplication, detail);
        }
        Error::Unavailable(reason) => reason,
        error => error.to_string(),
    };
    let detail = format!("the request to the other cluster failed: {reason}; this request had no effect");
    // The code is not retryable, because another node of this cluster would get the same result.
    ApiError::new(Code::ChangeRefused, detail)
}

/// Tells the source cluster that this cluster may take over from it.
pub(crate) async fn announce(api: &Api, source_admin: &Admin, cluster: ClusterId) -> Result<(), ApiError> {
    let catalog = api.cluster.catalog();
    let requested = HandoverRequest {
        cluster: cluster.name(),
        to: catalog.cluster.id.name(),
        change: 0,
        step: HandoverStepName::Announce,
        fence: None,
        addresses: catalog.http_addresses(),
        hold_ms: None,
    };
    source_admin.hand_over(&requested).await.map(drop).map_err(remote_error)
}

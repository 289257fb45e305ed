//! Requests to the other cluster of a migration or takeover.

use std::time::Duration;

use axum::response::Response;
use client::wire::{Code, HandoverRequest, HandoverStepName, Status};
use client::{Admin, Error, Options};
use machine::migration::model::lineage::LineageStep;
use machine::{Body, ClusterId};

use crate::codes::ApiError;
use crate::limits::OTHER_CLUSTER_TIME_MAX;
use crate::routing::forward::Forward;
use crate::service::{Api, Written};

/// Returns a client for another cluster. Its requests are served by that cluster itself, even after a handover.
pub(crate) fn other_cluster(api: &Api, addresses: &[String]) -> Result<Admin, ApiError> {
    let source = other_cluster_within(api, addresses, OTHER_CLUSTER_TIME_MAX);
    source.map_err(|error| ApiError::malformed(format!("{error}; the request had no effect")))
}

/// Like [`other_cluster`], but with another timeout for each request.
pub(super) fn other_cluster_within(api: &Api, addresses: &[String], time_max: Duration) -> Result<Admin, Error> {
    let options = Options::new(addresses).named("another cluster");
    Ok(Admin::new(api.environment.clone(), options.deadline(time_max))?.here())
}

/// Returns a client for `cluster`, and its status. Fails if another cluster now has its addresses.
pub(super) async fn identified(api: &Api, cluster: ClusterId, addresses: &[String]) -> Result<(Admin, Status), Error> {
    let other = other_cluster_within(api, addresses, OTHER_CLUSTER_TIME_MAX)?;
    let (status, name) = (other.status().await?, cluster.name());
    if status.cluster != name {
        let reason = format!("another cluster responded at the addresses of cluster {name}");
        return Err(Error::Unavailable(reason));
    }
    Ok((other, status))
}

/// Describes why a request to another cluster failed.
pub(super) fn reason(error: Error) -> String {
    match error {
        Error::Unavailable(reason) => reason,
        error => error.to_string(),
    }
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
        error => reason(error),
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

/// Makes the running migrations from `cluster` read at `addresses`, if one of those is new. Returns the leader's
/// response if the whole request was forwarded.
pub(crate) async fn update_source(
    api: &Api,
    request: &Forward,
    cluster: ClusterId,
    addresses: &[String],
) -> Result<Option<Response>, ApiError> {
    if !api.cluster.catalog().has_new_source(cluster, addresses) {
        return Ok(None);
    }
    let addresses = addresses.to_vec();
    let body = Body::StepLineage(LineageStep::SetSource { cluster, addresses });
    Ok(match api.commit(request.clone(), body, true, |_| ()).await? {
        Written::Forwarded(response) => Some(response),
        Written::Applied(..) | Written::Unchanged(()) => None,
    })
}

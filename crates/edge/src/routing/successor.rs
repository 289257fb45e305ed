//! Forwards requests unchanged to the successor, which is the cluster that has taken over from this one.

use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue};
use axum::response::Response;
use client::wire::Code;
use environment::Environment;
use machine::{ClusterId, Fence, Service};

use crate::codes::ApiError;
use crate::routing::proxy::{self, CLUSTER_HEADER, Upstream};
use crate::routing::router::Router;

/// Returns whether another cluster has taken over, or may do so during a read. This is false for most clusters.
pub(crate) fn is_possible(service: &Service) -> bool {
    service.fences > 0 || !service.successors.is_empty()
}

/// Returns the address of one of the successor's nodes, rotating with `tries`.
pub(crate) fn address(fence: &Fence, tries: u32) -> &str {
    proxy::rotate(&fence.addresses, tries)
}

/// Returns the address of a random node of the successor, because one node may accept connections but never respond.
pub(crate) fn any_address(environment: &Environment, fence: &Fence) -> String {
    address(fence, random_position(environment)).to_owned()
}

fn random_position(environment: &Environment) -> u32 {
    u32::try_from(environment.chance.next_u64() >> 33).unwrap_or_default()
}

/// Connects to the first reachable node of the successor, starting with a random one.
pub(crate) async fn connect(environment: &Environment, fence: &Fence) -> Result<Upstream, ApiError> {
    let connected = Upstream::connect(environment, &fence.addresses, random_position(environment)).await;
    connected.map_err(|error| {
        let detail = format!(
            "cluster {:016x} has taken over from this one and is not responding ({error}), so nothing was done: retry \
             when it is reachable; if it is permanently lost, this cluster can serve again (seachange migrate reopen)",
            fence.to.0
        );
        ApiError::new(Code::Unavailable, detail)
    })
}

/// Proxies an HTTP request to the successor, streaming both the request and the response.
pub(crate) async fn forward(router: &Router, mut request: Request) -> Result<Response, ApiError> {
    let (environment, catalog) = (&router.environment, router.cluster.catalog());
    let fence = catalog.cluster.service.successor().ok_or_else(proxy::forwarding_loop)?;
    let expected = HeaderValue::try_from(fence.to.name());
    let expected = expected.map_err(|error| ApiError::new(Code::Internal, error.to_string()))?;
    request.headers_mut().insert(CLUSTER_HEADER, expected);
    proxy::request(environment, request, connect(environment, fence)).await
}

/// Rejects a request that was forwarded to another cluster, whose address this node now has.
///
/// A request for a predecessor is accepted, because a cluster of release 0.2.0 forwards the header unchanged. The error is
/// retryable, because the intended cluster may respond at another of its addresses.
pub(crate) fn require_intended(router: &Router, headers: &HeaderMap) -> Result<(), ApiError> {
    let Some(expected) = headers.get(CLUSTER_HEADER) else {
        return Ok(());
    };
    let expected = expected.to_str().ok().and_then(|id| u64::from_str_radix(id, 16).ok());
    let invalid = || ApiError::malformed("Seachange-Cluster is not a valid cluster id; the request had no effect");
    let (expected, catalog) = (ClusterId(expected.ok_or_else(invalid)?), router.cluster.catalog());
    if expected == catalog.cluster.id
        || catalog.cluster.service.predecessors.contains(&expected)
        || catalog.takeover().is_some_and(|(_, it)| it.plan.cluster == expected)
    {
        return Ok(());
    }
    // A node that has just joined or restarted knows its cluster before its catalog does.
    let own = router.cluster.status().cluster;
    if expected == own {
        return Ok(());
    }
    let (expected, own) = (expected.name(), own.name());
    let detail = format!(
        "the request was forwarded to cluster {expected}, but cluster {own} responded at its address, so nothing was \
         done: retry when cluster {expected} is running there again"
    );
    Err(ApiError::new(Code::Unavailable, detail))
}

//! Routes each request to the cluster that currently serves clients, so that the response reflects all
//! their writes.

use axum::extract::Request;
use axum::http::{HeaderMap, Method};
use axum::response::Response;
use client::wire::{Code, HERE_HEADER};
use environment::timeout;

use super::router::Router;
use super::successor;
use crate::codes::ApiError;
use crate::http::route::Scope;
use crate::routing::forward::FORWARDED_HEADER;

/// Returns whether a request asks this cluster to handle it even if another one has taken over.
pub(crate) fn is_local(headers: &HeaderMap) -> bool {
    headers.contains_key(HERE_HEADER) || headers.contains_key(FORWARDED_HEADER)
}

/// Forwards the request to the successor cluster, if there is one. While this cluster is taking over, reads wait until
/// it has all the writes of the source cluster.
///
/// `run` handles the request in this cluster. It can be called again for a read.
pub(crate) async fn route_to_serving_cluster<F: Future<Output = Response>>(
    router: &Router,
    scope: Scope,
    mut request: Request,
    run: impl Fn(Request) -> F,
) -> Result<Response, ApiError> {
    let is_handled_here = match scope {
        Scope::Process | Scope::Local | Scope::Both => true,
        Scope::Serving | Scope::Metadata => is_local(request.headers()),
    };
    if is_handled_here {
        return Ok(run(request).await);
    }
    if *request.method() != Method::GET {
        // A write that is handled locally waits in the log until it is decided which cluster serves.
        return if has_successor(router) {
            Box::pin(successor::forward(router, request)).await
        } else {
            Ok(run(request).await)
        };
    }
    let allows_stale = scope == Scope::Metadata || requests_stale_read(request.uri().query());
    loop {
        if !allows_stale {
            up_to_date(router).await?;
        }
        if has_successor(router) {
            return Box::pin(successor::forward(router, request)).await;
        }
        let service = &router.cluster.catalog().cluster.service;
        if !successor::is_possible(service) {
            let response = run(request).await;
            if !has_successor(router) {
                return Ok(response);
            }
            // This node lagged so much that it did not know about the successor when the read began.
            let message = "another cluster has taken over, so this cluster's data may be out of date: retry the read";
            return Err(ApiError::new(Code::Unavailable, message));
        }
        let (fences, again) = (service.fences, clone_read_request(&request));
        let response = run(request).await;
        if !has_successor(router) && (allows_stale || router.cluster.catalog().cluster.service.is_latest(fences)) {
            return Ok(response);
        }
        // A takeover in either direction happened before this node learned of it. Retry now that the node knows.
        request = again;
    }
}

fn has_successor(router: &Router) -> bool {
    router.cluster.catalog().cluster.service.successor().is_some()
}

/// Clones a read request so that it can be retried.
fn clone_read_request(request: &Request) -> Request {
    let mut copy = Request::new(axum::body::Body::empty());
    copy.uri_mut().clone_from(request.uri());
    copy.headers_mut().clone_from(request.headers());
    copy
}

/// Returns whether the client accepts a stale read.
fn requests_stale_read(query: Option<&str>) -> bool {
    query.is_some_and(|query| query.split('&').any(|part| part == "consistency=stale"))
}

/// Waits while another cluster may have more recent writes.
///
/// # Errors
/// Returns `Unavailable` if it is not decided in time which cluster serves.
pub(crate) async fn up_to_date(router: &Router) -> Result<(), ApiError> {
    let is_behind = || router.cluster.catalog().cluster.service.may_lack_writes();
    if !is_behind() {
        return Ok(());
    }
    tracing::debug!("holding until it is decided which cluster serves");
    let _ = timeout(&router.environment, router.hold_max, router.cluster.decided()).await;
    if let Some(reason) = router.unresolved_ownership() {
        Err(ApiError::new(Code::Unavailable, format!("the read failed: {reason}")))
    } else if is_behind() {
        Err(ApiError::new(
            Code::Unavailable,
            "it is not yet decided which of two clusters serves, and this cluster's data may be older than what \
                 clients have written to the other: retry the read; GET /v1/handover shows which cluster serves, and \
                 the header Seachange-Here: 1 reads this cluster's local data",
        ))
    } else {
        Ok(())
    }
}

//! `GET /v1/calls`, `POST /v1/calls/pause|resume`, `GET /v1/apps/{app}/calls`, `POST …/calls/retry|cancel`

pub(crate) mod service;

use axum::extract::Request;
use client::wire::{CallKeys, CallList, CallPauseRequest, CallSummary, CallsParameters, Code};
use machine::Body;
use machine::calls::{Action, Pause, Resolve};

use crate::codes::ApiError;
use crate::http::error_sets::{READ, WRITE, problems};
use crate::http::extract::{Parameters, UrlPath, UrlQuery};
use crate::service::{Api, Written};

problems!(ReadProblems: READ, &[Code::NoLeader, Code::NotLeader, Code::OutcomeUnknown]);
problems!(ChangeProblems: WRITE, &[Code::NotFound, Code::ChangeRefused]);

/// The response to retrying, cancelling, pausing or resuming calls.
// It extends the released type of `client::wire`, which cannot gain fields.
#[derive(serde::Serialize, utoipa::ToSchema)]
pub(crate) struct CallsChanged {
    /// The log entry that applied the request.
    index: u64,
    /// Present if no application declares the endpoint that was paused.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
}

impl Parameters for CallsParameters {
    const NAMES: &'static [&'static str] = &["failed", "key", "limit", "cursor"];
}

/// Count the calls to other systems
///
/// Returns the number of pending and failed calls by application and endpoint, and whether calls are paused. The leader
/// responds.
#[utoipa::path(
    get, path = "/v1/calls", tag = "applications", operation_id = "count_calls",
    responses((status = 200, description = "The counts.", body = CallSummary), ReadProblems),
)]
pub(crate) async fn summary(api: Api, request: Request) -> Result<Written<CallSummary>, ApiError> {
    // Only the leader knows the age of the oldest call.
    if let Some(response) = api.forward_to_leader(api.buffer(request, "this body").await?).await? {
        return Ok(Written::Forwarded(response));
    }
    Ok(Written::Unchanged(service::summary(&api).await?))
}

/// List an application's calls
///
/// Returns pending and failed calls in key order. The leader responds.
#[utoipa::path(
    get, path = "/v1/apps/{app}/calls", tag = "applications", operation_id = "list_calls",
    params(CallsParameters),
    responses((status = 200, description = "One page of calls.", body = CallList), ReadProblems),
)]
pub(crate) async fn list(
    api: Api,
    UrlPath(application): UrlPath<String>,
    UrlQuery(parameters): UrlQuery<CallsParameters>,
    request: Request,
) -> Result<Written<CallList>, ApiError> {
    // Only the leader knows the attempts.
    if let Some(response) = api.forward_to_leader(api.buffer(request, "this body").await?).await? {
        return Ok(Written::Forwarded(response));
    }
    Ok(Written::Unchanged(service::list(&api, application, parameters).await?))
}

/// Retry calls
///
/// A pending call is sent without waiting for its backoff. The result of a failed call is delivered again; if the call
/// has no `then` command, it is sent again. Keys without a call are ignored; if that applies to all of them, the response
/// is `not_found`. Requires level 3.
#[utoipa::path(
    post, path = "/v1/apps/{app}/calls/retry", tag = "applications", operation_id = "retry_calls",
    request_body(content = CallKeys, description = "The keys of the calls.", example = json!({"keys": ["charge/42"]})),
    responses((status = 200, description = "The entry that retried them.", body = CallsChanged), ChangeProblems),
)]
pub(crate) async fn retry(
    api: Api,
    UrlPath(application): UrlPath<String>,
    request: Request,
) -> Result<Written<CallsChanged>, ApiError> {
    resolve(&api, application, Action::Retry, request).await
}

/// Cancel calls
///
/// A pending call ends, and its `then` command receives `"gave_up": "cancelled"`. Its request may already have been sent.
/// A failed call is deleted with its result. Keys without a call are ignored; if that applies to all of them, the response
/// is `not_found`. Requires level 3.
#[utoipa::path(
    post, path = "/v1/apps/{app}/calls/cancel", tag = "applications", operation_id = "cancel_calls",
    request_body(content = CallKeys, description = "The keys of the calls.", example = json!({"keys": ["charge/42"]})),
    responses((status = 200, description = "The entry that cancelled them.", body = CallsChanged), ChangeProblems),
)]
pub(crate) async fn cancel(
    api: Api,
    UrlPath(application): UrlPath<String>,
    request: Request,
) -> Result<Written<CallsChanged>, ApiError> {
    resolve(&api, application, Action::Cancel, request).await
}

/// Pause calls
///
/// The leader starts no further attempts, for one endpoint or for all. Applications can still request calls. Requires
/// level 3.
#[utoipa::path(
    post, path = "/v1/calls/pause", tag = "applications", operation_id = "pause_calls",
    request_body(content = CallPauseRequest, description = "The endpoint, if any.", example = json!({"endpoint": "payments"})),
    responses((status = 200, description = "The entry that paused them.", body = CallsChanged), ChangeProblems),
)]
pub(crate) async fn pause(api: Api, request: Request) -> Result<Written<CallsChanged>, ApiError> {
    set_paused(&api, true, request).await
}

/// Resume calls
///
/// Ends the pause of one endpoint, or all pauses. Requires level 3.
#[utoipa::path(
    post, path = "/v1/calls/resume", tag = "applications", operation_id = "resume_calls",
    request_body(content = CallPauseRequest, description = "The endpoint, if any.", example = json!({})),
    responses((status = 200, description = "The entry that resumed them.", body = CallsChanged), ChangeProblems),
)]
pub(crate) async fn resume(api: Api, request: Request) -> Result<Written<CallsChanged>, ApiError> {
    set_paused(&api, false, request).await
}

async fn resolve(
    api: &Api,
    application: String,
    action: Action,
    request: Request,
) -> Result<Written<CallsChanged>, ApiError> {
    let request = api.buffer_json(request, "a list of call keys").await?;
    let CallKeys { keys, .. } = request.parse_json("a list of call keys, {\"keys\"}")?;
    let body = Body::ResolveCalls(Resolve {
        application,
        action,
        keys,
    });
    api.commit(request, body, false, |index| CallsChanged {
        index: index.0,
        warning: None,
    })
    .await
}

async fn set_paused(api: &Api, is_paused: bool, request: Request) -> Result<Written<CallsChanged>, ApiError> {
    let request = api.buffer_json(request, "an endpoint").await?;
    let CallPauseRequest { endpoint, .. } = request.parse_json("{\"endpoint\"}, or {} for all endpoints")?;
    let warning = endpoint
        .as_ref()
        .filter(|_| is_paused)
        .and_then(|name| service::unknown_endpoint(&api.cluster.catalog(), name));
    let body = Body::PauseCalls(Pause { endpoint, is_paused });
    api.commit(request, body, true, |index| CallsChanged {
        index: index.0,
        warning,
    })
    .await
}

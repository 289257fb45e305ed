//! Calls from applications to other systems.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The response to `GET /v1/calls`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct CallSummary {
    /// Whether the calls to all endpoints are paused.
    pub paused: bool,
    /// The endpoints that are paused individually.
    pub paused_endpoints: Vec<String>,
    /// One element for each application and endpoint that has calls.
    pub counts: Vec<CallCount>,
}

/// The calls of one application to one endpoint.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct CallCount {
    /// The application's name.
    pub application: String,
    /// The endpoint's name.
    pub endpoint: String,
    /// The number of calls that have no result yet.
    pub pending: u64,
    /// The number of calls whose result the application has not accepted.
    pub failed: u64,
    /// The age of the oldest pending call in milliseconds. It is updated once per second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oldest_ms: Option<u64>,
}

/// The query string of `GET /v1/apps/{app}/calls`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[non_exhaustive]
pub struct CallsParameters {
    /// Return only failed calls.
    #[serde(default)]
    pub failed: bool,
    /// Return only the call with this key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The maximum number of calls to return. The server has its own limit and may return fewer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", param(minimum = 1))]
    pub limit: Option<usize>,
    /// The `next` value of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", param(pattern = "^(f([0-9a-f]{2})*)?$"))]
    pub cursor: Option<String>,
}

/// The response to `GET /v1/apps/{app}/calls`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct CallList {
    /// The calls, in key order.
    pub calls: Vec<CallRecord>,
    /// The cursor of the next page, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// A pending or failed call.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct CallRecord {
    /// The key under which the application requested the call.
    pub key: String,
    /// The `Idempotency-Key` of the call's requests.
    pub id: String,
    /// The endpoint's name.
    pub endpoint: String,
    /// The HTTP method.
    pub method: String,
    /// The path and query that are appended to the endpoint's URL.
    pub path: String,
    /// The document that the application wrote. It is a string if it is not valid JSON.
    #[serde(deserialize_with = "json::field::value")]
    pub request: Value,
    /// The log time of the request, in milliseconds since the Unix epoch.
    pub requested_at_ms: u64,
    /// The log time at which the cluster gives up.
    pub deadline_ms: u64,
    /// The number of failed attempts by the current leader.
    pub failed_attempts: u32,
    /// The reason why the last of them failed. If the call is held, this is a message that starts with `held`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
    /// The time until the next attempt of a pending call, unless one is in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_attempt_in_ms: Option<u64>,
    /// Present if the call has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<CallFailure>,
}

/// A result that the application has not accepted.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct CallFailure {
    /// `refused` or the error code of the `then` command, or `no_handler` if the call has no such command.
    pub code: String,
    /// The application's refusal or panic message. It may be empty.
    pub message: String,
    /// The log time of the failure.
    pub failed_at_ms: u64,
    /// The result, in the form in which a `then` command receives it.
    #[serde(deserialize_with = "json::field::value")]
    pub result: Value,
}

/// The body of `POST /v1/apps/{app}/calls/retry` and `…/cancel`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CallKeys {
    /// The keys of 1 to 256 calls.
    pub keys: Vec<String>,
}

impl CallKeys {
    /// Returns a request for these keys.
    #[must_use]
    pub fn new(keys: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let keys = keys.into_iter().map(Into::into).collect();
        CallKeys { keys }
    }
}

/// The body of `POST /v1/calls/pause` and `…/resume`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CallPauseRequest {
    /// The endpoint's name. Without it, the request applies to all endpoints.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(pattern = "^[a-z][a-z0-9_-]{0,63}$"))]
    pub endpoint: Option<String>,
}

/// The response to retrying, cancelling, pausing or resuming calls.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct CallsChanged {
    /// The log entry that applied the request.
    pub index: u64,
}

impl CallsChanged {
    /// Returns the response for the entry at `index`.
    #[must_use]
    pub fn new(index: u64) -> Self {
        CallsChanged { index }
    }
}

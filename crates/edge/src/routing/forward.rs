//! Forwarding of a write to the leader, in the form of the original HTTP request.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body as HttpBody;
use axum::http::request::Parts;
use axum::http::uri::PathAndQuery;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use client::wire::{Code, HERE_HEADER, Problem, SEQUENCE_HEADER, SESSION_HEADER, TRACE_HEADER, TRACEPARENT_HEADER};
use client::{Begun, Error, Http, HttpRequest, HttpResponse, Lines, Options, Repeat};
use environment::Environment;
use machine::{Body, Caller, Catalog, ClusterId, Feature, Requester};
use serde::de::DeserializeOwned;

use super::proxy::{self, CLUSTER_HEADER, HOPS_HEADER};
use crate::codes::ApiError;
pub(crate) use crate::http::headers::FORWARDED_HEADER;
use crate::http::json;
use crate::principal::{PRINCIPAL_HEADER, principal_of};
use crate::telemetry::routes::TRACE_REQUESTED_BY_NODE;
use crate::telemetry::{Parent, RequestTimings};

/// A buffered HTTP write request that can be handled locally or forwarded.
#[derive(Clone)]
pub(crate) struct Forward {
    pub method: Method,
    pub target: Target,
    /// All headers of the request. Only [`Forward::forwarded_headers`] may be sent to another node.
    pub headers: HeaderMap,
    pub body: Bytes,
    /// Whether another node forwarded the request to this one.
    pub from_peer: bool,
    /// The number of times that a cluster has relayed the request to its successor.
    pub cluster_hops: u32,
    /// Whether the request targets this cluster even if another one has taken over.
    pub targets_this_cluster: bool,
    /// The trace timings collected for the request.
    pub trace: Option<Arc<RequestTimings>>,
}

/// The path and query string of a request.
#[derive(Clone)]
pub(crate) enum Target {
    /// The target of the client's request, which shares the connection's buffer.
    Received(Option<PathAndQuery>),
    /// The target of a request that a service makes.
    Built(String),
}

impl Deref for Target {
    type Target = str;

    fn deref(&self) -> &str {
        match self {
            Target::Received(target) => target.as_ref().map_or("/", PathAndQuery::as_str),
            Target::Built(target) => target,
        }
    }
}

/// The result of forwarding a write.
pub(crate) enum Forwarded {
    /// The leader's response, which may be an error.
    Response(Response),
    /// The receiver did not accept the write, so it had no effect.
    NotApplied(String),
    /// The write may have been applied.
    Unknown(String),
}

/// The result of forwarding a batch of writes.
pub(crate) enum BatchForwarded {
    /// The leader has started to stream the results, one per line.
    Streaming(Lines),
    /// The leader rejected the entire batch, so it had no effect.
    Rejected(ApiError),
    /// The receiver did not accept the batch, so it had no effect.
    NotApplied(String),
    /// Any part of the batch may have been applied.
    Unknown(String),
}

/// The request headers that are forwarded to the leader.
const FORWARDED_REQUEST_HEADERS: [HeaderName; 6] = [
    crate::http::request_key::HEADER,
    HeaderName::from_static(SESSION_HEADER),
    HeaderName::from_static(SEQUENCE_HEADER),
    header::CONTENT_TYPE,
    header::AUTHORIZATION,
    PRINCIPAL_HEADER,
];

/// Vendor-specific trace data, which is forwarded unchanged (W3C Trace Context, section 3.3).
const TRACESTATE: HeaderName = HeaderName::from_static("tracestate");

/// The response headers that are specific to one connection, and are therefore not relayed to the client.
const STRIPPED_RESPONSE_HEADERS: [HeaderName; 4] = [
    header::CONNECTION,
    header::CONTENT_LENGTH,
    header::TRANSFER_ENCODING,
    header::DATE,
];

impl Forward {
    pub fn new(parts: Parts, body: Bytes) -> Self {
        Forward {
            method: parts.method,
            target: Target::Received(parts.uri.into_parts().path_and_query),
            body,
            from_peer: parts.headers.contains_key(FORWARDED_HEADER),
            cluster_hops: proxy::hop_count(&parts.headers),
            targets_this_cluster: parts.headers.contains_key(HERE_HEADER),
            headers: parts.headers,
            trace: None,
        }
    }

    /// Selects the client's headers that another node receives.
    pub fn forwarded_headers(&self) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for name in FORWARDED_REQUEST_HEADERS {
            if let Some(value) = self.headers.get(&name) {
                headers.insert(name, value.clone());
            }
        }
        // Without a valid `traceparent`, a new trace starts, so the old trace's state must be dropped.
        if Parent::of(&self.headers).is_some() {
            for state in self.headers.get_all(TRACESTATE) {
                headers.append(TRACESTATE, state.clone());
            }
        }
        headers
    }

    /// Parses the body. `form` describes the expected JSON in error messages.
    pub fn parse_json<T: DeserializeOwned>(&self, form: &str) -> Result<T, ApiError> {
        json::parse(&self.body, form)
    }

    /// Parses an optional body. An empty body or `null` gives the default value.
    pub fn parse_optional_json<T: DeserializeOwned + Default>(&self, form: &str) -> Result<T, ApiError> {
        if self.body.is_empty() {
            return Ok(T::default());
        }
        Ok(self.parse_json::<Option<T>>(form)?.unwrap_or_default())
    }

    /// Returns the principal that sent the request.
    pub fn principal(&self) -> Requester {
        principal_of(&self.headers)
    }

    /// Returns the authenticated caller, if the cluster's level supports recording callers in the log.
    pub fn caller(&self, catalog: &Catalog) -> Option<Arc<Caller>> {
        let known = catalog.has(Feature::Access).then(|| self.principal())?;
        known.caller.map(Arc::new)
    }

    /// Attributes a control entry to the request's principal, if the cluster's level supports that.
    pub fn attribute(&self, body: Body, catalog: &Catalog) -> Body {
        if catalog.has(Feature::Access) {
            body.requested_by(self.principal())
        } else {
            body
        }
    }

    /// Returns a copy of the request for part of a batch, with that part's body and the sequence number of its first
    /// command.
    pub fn part(&self, body: Bytes, sequence: Option<u64>) -> Forward {
        let mut part = Forward { body, ..self.clone() };
        if let Some(sequence) = sequence {
            part.headers.insert(SEQUENCE_HEADER, sequence.into());
        }
        part
    }

    /// Reconstructs the original request, so that it can be relayed in full.
    pub fn to_original_request(&self) -> Result<axum::extract::Request, ApiError> {
        let mut request = axum::extract::Request::builder()
            .method(self.method.clone())
            .uri(&*self.target)
            .body(HttpBody::from(self.body.clone()))
            .map_err(|error| ApiError::new(Code::Internal, error.to_string()))?;
        *request.headers_mut() = self.forwarded_headers();
        Ok(request)
    }

    pub fn to_request(&self, environment: &Environment, to: Destination) -> HttpRequest {
        // Only this node can verify its owner secret. Without the secret, the leader either trusts this node's
        // certificate, or makes it retry over the peer connection.
        let omits_secret =
            to == Destination::Leader && self.principal().caller.is_some_and(|caller| caller.owner.is_some());
        let forwarded = self.forwarded_headers();
        let passed = forwarded
            .iter()
            .filter(|(name, _)| !omits_secret || **name != header::AUTHORIZATION);
        let as_text = |value: &HeaderValue| value.to_str().unwrap_or_default().to_owned();
        let mut headers: Vec<(String, String)> = passed
            .map(|(name, value)| (name.as_str().to_owned(), as_text(value)))
            .collect();
        match to {
            Destination::Leader => headers.push((FORWARDED_HEADER.as_str().to_owned(), "1".to_owned())),
            Destination::Successor(cluster) => headers.extend([
                (HOPS_HEADER.as_str().to_owned(), (self.cluster_hops + 1).to_string()),
                (CLUSTER_HEADER.as_str().to_owned(), cluster.name()),
            ]),
        }
        if self.targets_this_cluster && to == Destination::Leader {
            // The leader of a cluster that has handed over would otherwise refuse to change tokens and roles.
            headers.push((HERE_HEADER.to_owned(), "1".to_owned()));
        }
        if let Some(timings) = &self.trace {
            let trace_context = timings.span_context(&*environment.chance);
            headers.push((TRACE_HEADER.to_owned(), TRACE_REQUESTED_BY_NODE.to_owned()));
            headers.push((TRACEPARENT_HEADER.to_owned(), trace_context.to_header()));
        }
        HttpRequest {
            method: self.method.clone(),
            path: self.target.to_string(),
            headers,
            body: self.body.clone(),
            repeat: Repeat::IfNotDone,
        }
    }
}

/// The destination of a forwarded write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Destination {
    /// The leader of this cluster.
    Leader,
    /// A node of the cluster that has taken over. That node routes the write to its own leader.
    Successor(ClusterId),
}

/// Returns a client that gives up connecting early, so that the router can try another node.
fn client_for(environment: &Environment, address: &str, limit: Duration) -> Result<Http, Error> {
    let options = Options::new([address]).named("node").deadline(limit);
    Ok(Http::new(environment.clone(), options)?.with_connect_timeout(client::limits::CONNECT))
}

/// Forwards a write once, without retries.
pub(crate) async fn forward(
    environment: &Environment,
    limit: Duration,
    to: Destination,
    address: &str,
    request: &Forward,
) -> Forwarded {
    let http = match client_for(environment, address, limit) {
        Ok(http) => http,
        Err(error) => return Forwarded::NotApplied(error.to_string()),
    };
    match http.send_to(address, &request.to_request(environment, to)).await {
        Ok(response) => classify(response),
        Err(Error::Unavailable(reason) | Error::Invalid(reason)) => Forwarded::NotApplied(reason),
        Err(error @ (Error::OutcomeUnknown(_) | Error::Problem(_) | Error::Unreadable { .. })) => {
            Forwarded::Unknown(lost(&error))
        }
    }
}

/// Forwards a batch of writes once, without retries.
pub(crate) async fn forward_batch(
    environment: &Environment,
    limit: Duration,
    to: Destination,
    address: &str,
    request: &Forward,
) -> BatchForwarded {
    let http = match client_for(environment, address, limit) {
        Ok(http) => http,
        Err(error) => return BatchForwarded::NotApplied(error.to_string()),
    };
    let response = match http
        .send_to_for_lines(address, &request.to_request(environment, to))
        .await
    {
        Ok(Begun::Lines(lines)) => return BatchForwarded::Streaming(lines),
        Ok(Begun::Whole(response)) => response,
        Err(Error::Unavailable(reason) | Error::Invalid(reason)) => return BatchForwarded::NotApplied(reason),
        Err(error @ (Error::OutcomeUnknown(_) | Error::Problem(_) | Error::Unreadable { .. })) => {
            return BatchForwarded::Unknown(lost(&error));
        }
    };
    match serde_json::from_slice::<Problem>(&response.body) {
        Ok(problem) if is_reroutable(problem.code) => BatchForwarded::NotApplied(problem.detail),
        Ok(problem) if problem.code.outcome_unknown() => BatchForwarded::Unknown(problem.detail),
        Ok(problem) => BatchForwarded::Rejected(ApiError(Box::new(problem.into()))),
        Err(error) => BatchForwarded::Unknown(format!("the leader's response could not be parsed ({error})")),
    }
}

/// Returns whether `code` means that the request had no effect and must be sent to another node.
pub(crate) fn is_reroutable(code: Code) -> bool {
    matches!(code, Code::NotLeader | Code::NoLeader | Code::Unavailable)
}

fn lost(error: &Error) -> String {
    format!("the leader's response was lost ({error})")
}

/// Classifies the leader's response. Routing errors and unknown outcomes go back to the router, and all other responses
/// go to the client.
fn classify(response: HttpResponse) -> Forwarded {
    if response.status >= 400
        && let Ok(problem) = serde_json::from_slice::<Problem>(&response.body)
    {
        if is_reroutable(problem.code) {
            return Forwarded::NotApplied(problem.detail);
        }
        if problem.code == Code::OutcomeUnknown {
            return Forwarded::Unknown("the leader could not determine the outcome either".into());
        }
    }
    Forwarded::Response(relayed(response))
}

/// Converts another node's response into this node's.
pub(crate) fn relayed(response: HttpResponse) -> Response {
    let mut headers = response.headers;
    for name in STRIPPED_RESPONSE_HEADERS {
        headers.remove(name);
    }
    let status = StatusCode::from_u16(response.status).unwrap_or(StatusCode::BAD_GATEWAY);
    (status, headers, HttpBody::from(response.body)).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn owner_secret_is_not_forwarded() {
        for owner in [None, Some(machine::NodeId(1))] {
            let principal = Requester {
                caller: Some(Caller {
                    owner,
                    ..Caller::named("ada")
                }),
                from: String::new(),
            };
            let request = axum::http::Request::post("/v1/tokens")
                .header(header::AUTHORIZATION, "secret")
                .header(PRINCIPAL_HEADER, crate::principal::encode_principal(&principal));
            let forward = Forward::new(request.body(()).unwrap().into_parts().0, Bytes::new());
            let request = forward.to_request(&environment::real::environment(), Destination::Leader);
            assert_eq!(
                request.headers.iter().any(|(_, value)| value == "secret"),
                owner.is_none()
            );
        }
    }

    #[tokio::test]
    async fn tracestate_requires_valid_traceparent() {
        let passed = |parent: &str| {
            let request = axum::http::Request::post("/v1/sessions")
                .header(TRACEPARENT_HEADER, parent)
                .header(TRACESTATE, "rojo=00f067aa0ba902b7")
                .header(TRACESTATE, "congo=t61rcWkgMzE");
            let (parts, ()) = request.body(()).unwrap().into_parts();
            let forward = Forward::new(parts, Bytes::new());
            let request = forward.to_request(&environment::real::environment(), Destination::Leader);
            let states = request.headers.iter().filter(|(name, _)| name == TRACESTATE.as_str());
            states.map(|(_, state)| state.clone()).collect::<Vec<_>>()
        };
        let parent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        assert_eq!(passed(parent), ["rojo=00f067aa0ba902b7", "congo=t61rcWkgMzE"]);
        assert_eq!(passed("00-0-0-01"), [""; 0]);
    }
}

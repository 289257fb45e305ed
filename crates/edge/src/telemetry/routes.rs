//! The middleware that records metrics and traces for every request.

use std::sync::Arc;

use axum::extract::{MatchedPath, Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use axum::middleware::Next;
use axum::response::Response;
use client::wire::{TRACE_HEADER, Trace};
use environment::Environment;
use tracing::{Instrument, debug, debug_span};

use super::{CompletedCommand, EdgeMetrics, Observer, Parent, RequestTimings};
use crate::activity::data_requests::DataRequests;
use crate::http::date::http_date;
use crate::http::headers::FORWARDED_HEADER;
use crate::http::index_of;
use crate::http::route::{RouteTable, Traffic};

/// The media type of the Prometheus text format.
pub(crate) const PAGE_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";
/// The response header with the cluster's epoch: the number of recoveries from a lost quorum, plus one. It is sent only
/// after a recovery.
const EPOCH: HeaderName = HeaderName::from_static("seachange-epoch");
const TRACE: HeaderName = HeaderName::from_static(TRACE_HEADER);
/// The trace header's value when a forwarding node requests the stage timings to merge them into its own trace.
pub(crate) const TRACE_REQUESTED_BY_NODE: &str = "node";

/// Middleware that records metrics and traces for every request, and adds the `Date` and epoch headers.
pub(crate) async fn observe(
    State((observer, data_requests, table)): State<(Arc<Observer>, Arc<DataRequests>, &'static RouteTable)>,
    mut request: Request,
    next: Next,
) -> Response {
    let matched = request.extensions().get::<MatchedPath>().cloned();
    let route = route_label(matched.as_ref());
    let traffic = table.matched(&request).map(|(_, route)| route.traffic);
    let is_command = traffic == Some(Traffic::Commands);
    let names = is_command.then(|| names_of(request.uri().path()));
    // A forwarded request is counted by the node that received it from the client.
    let is_data_request =
        (is_command || traffic == Some(Traffic::Data)) && !request.headers().contains_key(FORWARDED_HEADER);
    let requester = TraceRequester::of(request.headers());
    let parent = Parent::of(request.headers());
    let timings = Arc::new(RequestTimings::new(
        observer.now(),
        parent,
        requester == TraceRequester::Client,
    ));
    request.extensions_mut().insert(timings.clone());

    let mut response = measure(&observer.environment, &observer.metrics, route, request, next).await;

    if is_data_request {
        data_requests.record([response.status().as_u16()], observer.now() - timings.received);
    }
    let epoch = observer.cluster.catalog().epoch();
    if epoch > 1 {
        response.headers_mut().insert(EPOCH, HeaderValue::from(epoch));
    }
    if let Some((application, command)) = names {
        let from_header = response.headers_mut().remove(TRACE).and_then(|value| trace_of(&value));
        let leader = from_header.or_else(|| timings.leader_trace());
        let completed = CompletedCommand {
            route,
            application: &application,
            command: &command,
            status: response.status().as_u16(),
            index: index_of(response.headers()),
            requested_by_peer: requester == TraceRequester::Node,
            leader,
        };
        let trace = observer.command_completed(timings.received, Some(&timings), completed);
        if let Some(trace) = trace.filter(|_| requester == TraceRequester::Node || timings.is_recorded()) {
            add_trace_header(&trace, &mut response);
        }
    }
    response
}

/// Returns the label of a route in metrics and logs. It is the route's pattern, because a path can contain user data.
pub(crate) fn route_label(matched: Option<&MatchedPath>) -> &str {
    matched.map_or("none", MatchedPath::as_str)
}

/// Runs a request in a debug span, records its status and duration, and adds the `Date` header. Nodes and gateways share this step.
pub(crate) async fn measure(
    environment: &Environment,
    metrics: &EdgeMetrics,
    route: &str,
    request: Request,
    next: Next,
) -> Response {
    let received = environment.clock.now();
    let span = debug_span!("request", method = %request.method(), route);
    let mut response = next.run(request).instrument(span.clone()).await;
    if let Ok(date) = HeaderValue::from_str(&http_date(environment.clock.wall_ms())) {
        response.headers_mut().insert(header::DATE, date);
    }
    let (status, took) = (response.status().as_u16(), environment.clock.now() - received);
    metrics.route(route).record(status, took);
    debug!(parent: &span, status, ?took, index = index_of(response.headers()).map(|index| index.0), "responding");
    response
}

/// The party that requested a command's stage timings.
#[derive(PartialEq, Eq)]
enum TraceRequester {
    None,
    Client,
    Node,
}

impl TraceRequester {
    fn of(headers: &HeaderMap) -> TraceRequester {
        match headers.get(TRACE).map(HeaderValue::as_bytes) {
            None | Some(b"0" | b"") => TraceRequester::None,
            Some(value) if value == TRACE_REQUESTED_BY_NODE.as_bytes() => TraceRequester::Node,
            Some(_) => TraceRequester::Client,
        }
    }
}

/// Extracts the application and command from `/v1/apps/{app}/commands/{command}`. A missing or invalid name becomes an
/// empty string.
fn names_of(path: &str) -> (String, String) {
    let mut parts = path.split('/').skip(3).step_by(2);
    let mut name = || {
        let part = parts.next().filter(|part| machine::manifest::is_name(part));
        part.unwrap_or_default().to_owned()
    };
    (name(), name())
}

fn trace_of(value: &HeaderValue) -> Option<Trace> {
    serde_json::from_slice(value.as_bytes()).ok()
}

fn add_trace_header(trace: &Trace, response: &mut Response) {
    // A trace contains only names and numbers, so its JSON is a valid header value.
    let text = serde_json::to_string(trace).unwrap_or_default();
    if let Ok(value) = HeaderValue::from_str(&text) {
        response.headers_mut().insert(TRACE, value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_names_in_path_are_dropped() {
        let names = |path| names_of(path);
        let owned = |a: &str, b: &str| (a.to_owned(), b.to_owned());
        assert_eq!(names("/v1/apps/ledger/commands/transfer"), owned("ledger", "transfer"));
        assert_eq!(names("/v1/apps/ledger/commands"), owned("ledger", ""));
        assert_eq!(names("/v1/apps/%00/commands/Not a name"), owned("", ""));
    }
}

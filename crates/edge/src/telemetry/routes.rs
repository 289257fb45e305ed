//! The metrics and traces of HTTP requests.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use axum::response::Response;
use client::wire::{TRACE_HEADER, Trace};
use environment::{Environment, Instant};
use tracing::{Span, debug, debug_span};

use super::{CompletedCommand, EdgeMetrics, Observer, Parent, RequestTimings};
use crate::activity::data_requests::DataRequests;
use crate::http::date::date_header;
use crate::http::headers::FORWARDED_HEADER;
use crate::http::index_of;
use crate::http::route::{RouteMatch, Traffic};

/// The media type of the Prometheus text format.
pub(crate) const PAGE_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";
/// The response header with the cluster's epoch: the number of recoveries from a lost quorum, plus one. It is sent only
/// after a recovery.
const EPOCH: HeaderName = HeaderName::from_static("seachange-epoch");
const TRACE: HeaderName = HeaderName::from_static(TRACE_HEADER);
/// The trace header's value when a forwarding node requests the stage timings to merge them into its own trace.
pub(crate) const TRACE_REQUESTED_BY_NODE: &str = "node";

/// A node's record of a request in progress.
pub(crate) struct Observation {
    pub measurement: Measurement,
    pub timings: Arc<RequestTimings>,
    requester: TraceRequester,
    is_command: bool,
    is_data_request: bool,
}

impl Observation {
    pub fn start(observer: &Observer, matched: RouteMatch, request: &Request) -> Observation {
        let measurement = Measurement::start(&observer.environment, matched, request.method());
        let (traffic, headers) = (matched.route.map(|route| route.traffic), request.headers());
        let is_command = traffic == Some(Traffic::Commands);
        let requester = TraceRequester::of(headers);
        let is_requested = requester == TraceRequester::Client;
        Observation {
            timings: Arc::new(RequestTimings::new(
                measurement.received,
                Parent::of(headers),
                is_requested,
            )),
            measurement,
            requester,
            is_command,
            // A forwarded request is counted by the node that received it from the client.
            is_data_request: (is_command || traffic == Some(Traffic::Data)) && !headers.contains_key(FORWARDED_HEADER),
        }
    }

    /// Records the metrics and the trace of the request for `path`, and adds the `Date`, epoch and trace headers.
    pub fn finish(&self, observer: &Observer, data_requests: &DataRequests, path: &str, response: &mut Response) {
        let took = self
            .measurement
            .finish(&observer.environment, &observer.metrics, response);
        if self.is_data_request {
            data_requests.record([response.status().as_u16()], took);
        }
        let epoch = observer.cluster.catalog().epoch();
        if epoch > 1 {
            response.headers_mut().insert(EPOCH, HeaderValue::from(epoch));
        }
        if !self.is_command {
            return;
        }
        let (application, command) = names_of(path);
        let (timings, requested_by_peer) = (&*self.timings, self.requester == TraceRequester::Node);
        let from_header = response.headers_mut().remove(TRACE).and_then(|value| trace_of(&value));
        let completed = CompletedCommand {
            route: self.measurement.route,
            application,
            command,
            status: response.status().as_u16(),
            index: index_of(response.headers()),
            requested_by_peer,
            leader: from_header.or_else(|| timings.leader_trace()),
        };
        let trace = observer.command_completed(timings.received, Some(timings), completed);
        if let Some(trace) = trace.filter(|_| requested_by_peer || timings.is_recorded()) {
            add_trace_header(&trace, response);
        }
    }
}

/// The part of an [`Observation`] that a gateway records too.
pub(crate) struct Measurement {
    /// The debug span in which the request must run.
    pub span: Span,
    route: &'static str,
    received: Instant,
}

impl Measurement {
    pub fn start(environment: &Environment, matched: RouteMatch, method: &Method) -> Measurement {
        let route = matched.label();
        Measurement {
            span: debug_span!("request", %method, route),
            route,
            received: environment.clock.now(),
        }
    }

    /// Records the request's status and duration, and adds the `Date` header. Returns the duration.
    pub fn finish(&self, environment: &Environment, metrics: &EdgeMetrics, response: &mut Response) -> Duration {
        if let Some(date) = date_header(environment.clock.wall_ms()) {
            response.headers_mut().insert(header::DATE, date);
        }
        let (status, took) = (response.status().as_u16(), environment.clock.now() - self.received);
        metrics.route(self.route).record(status, took);
        debug!(parent: &self.span, status, ?took, index = index_of(response.headers()).map(|index| index.0), "responding");
        took
    }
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
fn names_of(path: &str) -> (&str, &str) {
    let mut parts = path.split('/').skip(3).step_by(2);
    let mut name = || {
        let part = parts.next().filter(|part| machine::manifest::is_name(part));
        part.unwrap_or_default()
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
        assert_eq!(names_of("/v1/apps/ledger/commands/transfer"), ("ledger", "transfer"));
        assert_eq!(names_of("/v1/apps/ledger/commands"), ("ledger", ""));
        assert_eq!(names_of("/v1/apps/%00/commands/Not a name"), ("", ""));
    }
}

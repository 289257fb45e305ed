use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use environment::metrics::{Counter, Gauge, Histogram, Page};
use parking_lot::RwLock;

use super::clients::Clients;
use super::sign_ins::SignInFailures;

/// The edge's metrics.
#[derive(Debug, Default)]
pub(crate) struct EdgeMetrics {
    routes: RwLock<BTreeMap<String, Arc<RouteMetrics>>>,
    /// The number of open HTTP connections.
    pub http_open: Gauge,
    pub frames_open: Gauge,
    pub clients: Clients,
    pub sign_in_failures: SignInFailures,
    /// The number of connections that are waiting for a slot.
    pub waiting: Gauge,
    /// The total number of connections that had to wait for a slot.
    pub delayed: Counter,
    /// The total number of connections that waited and were rejected.
    pub rejected: Counter,
    pub http_accepted: Counter,
    pub frames_accepted: Counter,
    pub received_bytes: Counter,
    pub sent_bytes: Counter,
    /// The number of requests that are waiting for a leader.
    pub held: Gauge,
    pub held_bytes: Gauge,
    /// The number of forwarded requests to which the leader responded.
    pub forwarded: Counter,
    /// The number of forwarded requests that the leader did not execute.
    pub forwarded_not_executed: Counter,
    /// The number of forwarded requests whose outcome is unknown.
    pub forwarded_unknown: Counter,
    pub slow_commands: Counter,
    pub traces: Counter,
    pub spans_exported: Counter,
    pub spans_dropped: Counter,
}

/// The metrics of one HTTP route or one frame type.
#[derive(Debug)]
pub(crate) struct RouteMetrics {
    latency: Histogram,
    /// Request counts, indexed by status code minus 100.
    statuses: Box<[Counter]>,
}

impl RouteMetrics {
    /// Records a response. For a streaming response, the duration ends when the response starts.
    pub fn record(&self, status: u16, took: Duration) {
        self.record_batch(1, status, took);
    }

    /// Records `count` requests that arrived and completed as one batch.
    pub fn record_batch(&self, count: u64, status: u16, took: Duration) {
        self.latency.time_concurrent(took, count);
        if let Some(counter) = self.statuses.get(usize::from(status).saturating_sub(100)) {
            counter.add(count);
        }
    }
}

impl EdgeMetrics {
    /// Returns the metrics for a route pattern, and creates them on first use.
    pub fn route(&self, pattern: &str) -> Arc<RouteMetrics> {
        if let Some(known) = self.routes.read().get(pattern) {
            return known.clone();
        }
        let mut routes = self.routes.write();
        let fresh = || {
            Arc::new(RouteMetrics {
                latency: Histogram::seconds(),
                statuses: (0..500).map(|_| Counter::default()).collect(),
            })
        };
        routes.entry(pattern.to_owned()).or_insert_with(fresh).clone()
    }

    /// Starts a metrics page with the results of the health checks, followed by these metrics.
    pub fn page(&self, is_leader_confirmed: bool, is_ready: bool) -> Page {
        let mut page = Page::default();
        page.gauge(
            "seachange_leader_confirmed",
            "1 if a leader confirmed during this scrape that this node reaches it and a majority of the voters.",
        )
        .is(is_leader_confirmed);
        page.gauge("seachange_ready", "1 if the node passes its readiness check.")
            .is(is_ready);
        self.add_to(&mut page);
        page
    }

    fn add_to(&self, page: &mut Page) {
        self.routes_part(page);
        self.sign_in_failures.add_to(page);
        let mut open = page.gauge("seachange_connections", "Open client connections.");
        open.of(&[("protocol", "http")], self.http_open.get());
        open.of(&[("protocol", "frames")], self.frames_open.get());
        let mut accepted = page.counter("seachange_connections_total", "Accepted client connections.");
        accepted.of(&[("protocol", "http")], self.http_accepted.get());
        accepted.of(&[("protocol", "frames")], self.frames_accepted.get());
        page.gauge(
            "seachange_connections_waiting",
            "Connections that are waiting for a slot because the connection limit is reached.",
        )
        .is(self.waiting.get());
        page.counter(
            "seachange_connections_late_total",
            "Connections that arrived while the connection limit was reached.",
        )
        .is(self.delayed.get());
        page.counter(
            "seachange_connections_turned_away_total",
            "Connections that waited for a slot and were rejected.",
        )
        .is(self.rejected.get());
        page.counter("seachange_received_bytes_total", "Bytes received from clients.")
            .is(self.received_bytes.get());
        page.counter("seachange_sent_bytes_total", "Bytes sent to clients.")
            .is(self.sent_bytes.get());
        page.gauge("seachange_held_requests", "Requests held until there is a leader.")
            .is(self.held.get());
        page.gauge(
            "seachange_held_bytes",
            "Bytes of the requests held until there is a leader.",
        )
        .is(self.held_bytes.get());
        let mut forwarded = page.counter(
            "seachange_forwarded_total",
            "Requests forwarded to the leader, by result.",
        );
        forwarded.of(&[("result", "answered")], self.forwarded.get());
        forwarded.of(&[("result", "nothing_done")], self.forwarded_not_executed.get());
        forwarded.of(&[("result", "unknown")], self.forwarded_unknown.get());
        page.counter(
            "seachange_slow_commands_total",
            "Commands that took longer than --slow-command-ms.",
        )
        .is(self.slow_commands.get());
        page.counter("seachange_traces_total", "Commands that were traced.")
            .is(self.traces.get());
        let mut spans = page.counter(
            "seachange_spans_total",
            "Spans for the OpenTelemetry collector, by result.",
        );
        spans.of(&[("result", "exported")], self.spans_exported.get());
        spans.of(&[("result", "dropped")], self.spans_dropped.get());
    }

    fn routes_part(&self, page: &mut Page) {
        let routes = self.routes.read().clone();
        let mut requests = page.counter("seachange_requests_total", "Client requests, by route and status.");
        for (route, metrics) in &routes {
            for (status, count) in (100..)
                .zip(metrics.statuses.iter())
                .filter(|(_, count)| count.get() > 0)
            {
                requests.of(&[("route", route), ("status", &i32::to_string(&status))], count.get());
            }
        }
        let mut took = page.histogram(
            "seachange_request_seconds",
            "Time from receiving a request's head to its response, or to the start of a streaming response.",
        );
        for (route, metrics) in &routes {
            took.shows(&[("route", route)], &metrics.latency);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batched_requests_record_the_whole_duration() {
        let route = EdgeMetrics::default().route("frames/submit");
        route.record_batch(10, 200, Duration::from_millis(5));
        assert_eq!(route.latency.total(), Duration::from_millis(50));
    }
}

use std::fmt;
use std::str::FromStr;
use std::sync::{Arc, Weak};

use client::wire::Trace;
use client::{Http, HttpRequest, Options};
use credentials::ExternalUrl;
use environment::channel::{Mutex, mpsc};
use environment::metrics::Rarely;
use environment::{Environment, timeout};

use super::Observer;
use super::metrics::EdgeMetrics;
use super::otlp::{self, Resource};
use crate::limits::{EXPORT_BATCH_MAX, EXPORT_PAUSE, EXPORT_TIME_MAX, EXPORT_WARNING_INTERVAL};

/// The path at which a collector accepts traces.
const TRACES_PATH: &str = "/v1/traces";

/// The OTLP/HTTP endpoint of an OpenTelemetry collector: `http://HOST:PORT` or `https://HOST[:PORT]`, optionally with a
/// path that precedes `/v1/traces`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint(ExternalUrl);

impl Endpoint {
    /// Returns the URL to which traces are sent.
    #[must_use]
    pub fn url(&self) -> &ExternalUrl {
        &self.0
    }
}

/// The error returned when an [`Endpoint`] cannot be parsed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{configured:?} is not a supported OTLP endpoint: {reason}")]
pub struct InvalidEndpoint {
    configured: String,
    reason: &'static str,
}

impl FromStr for Endpoint {
    type Err = InvalidEndpoint;

    fn from_str(text: &str) -> Result<Endpoint, InvalidEndpoint> {
        let invalid = |reason| InvalidEndpoint {
            configured: text.to_owned(),
            reason,
        };
        let mut url: ExternalUrl = text.parse().map_err(invalid)?;
        if !url.is_https && url.authority != url.address {
            return Err(invalid("use the form http://HOST:PORT; the usual port is 4318"));
        }
        if url.target.contains('?') {
            return Err(invalid("it must not have a query"));
        }
        let path = url.target.trim_end_matches('/');
        url.target = format!("{}{TRACES_PATH}", path.strip_suffix(TRACES_PATH).unwrap_or(path));
        Ok(Endpoint(url))
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

/// Sends traces to a collector. Traces that the collector does not accept are dropped and counted, so a command never
/// waits for the export.
pub(super) struct Exporter {
    environment: Environment,
    endpoint: Endpoint,
    /// A weak reference, so that the channel closes when the edge is dropped.
    observer: Weak<Observer>,
    binary: String,
    failures: Rarely,
}

impl Exporter {
    pub fn new(environment: Environment, endpoint: Endpoint, observer: &Arc<Observer>, binary: &str) -> Exporter {
        Exporter {
            environment,
            endpoint,
            observer: Arc::downgrade(observer),
            binary: binary.to_owned(),
            failures: Rarely::every(EXPORT_WARNING_INTERVAL),
        }
    }

    /// Exports traces in batches until the edge is dropped.
    pub fn start(self, traces: mpsc::Receiver<Arc<Trace>>) {
        let environment = self.environment.clone();
        let exporter = Arc::new(self);
        let traces = Arc::new(Mutex::new(traces));
        environment.spawn_restarting("trace-export", move || exporter.clone().run(traces.clone()));
    }

    async fn run(self: Arc<Self>, traces: Arc<Mutex<mpsc::Receiver<Arc<Trace>>>>) {
        let mut traces = traces.lock().await;
        let options = Options::new([&self.endpoint.url().address])
            .named("trace export")
            .deadline(EXPORT_TIME_MAX);
        let http = match Http::new(self.environment.clone(), options) {
            Ok(http) => http,
            Err(error) => return tracing::error!(%error, "traces cannot be exported"),
        };
        while let Some(first) = traces.recv().await {
            let mut batch = vec![first];
            let pause_ends = self.environment.clock.now() + EXPORT_PAUSE;
            while batch.len() < EXPORT_BATCH_MAX {
                let left = pause_ends - self.environment.clock.now();
                match timeout(&self.environment, left, traces.recv()).await {
                    Ok(Some(trace)) => batch.push(trace),
                    Ok(None) | Err(_) => break,
                }
            }
            let Some(resource) = self.resource() else {
                return;
            };
            let spans = batch.iter().map(|trace| otlp::span_count(trace)).sum();
            let (dropped, reason) = self.send(&http, otlp::request(&resource, &batch), spans).await;
            // The observer is not held during the request, because a slow collector must not keep the node alive.
            if let Some(observer) = self.observer.upgrade() {
                self.record_result(&observer.metrics, spans, dropped, &reason);
            }
        }
    }

    /// Returns the current resource attributes of this node, or `None` if the edge has been dropped.
    fn resource(&self) -> Option<Resource> {
        let observer = self.observer.upgrade()?;
        let status = observer.cluster.status();
        Some(Resource {
            node: observer.cluster.catalog().node_name(status.node),
            cluster: format!("{:016x}", status.cluster.0),
            binary: self.binary.clone(),
        })
    }

    /// Sends one export request with `spans` spans. Returns the number of dropped spans, and the reason.
    async fn send(&self, http: &Http, body: serde_json::Value, spans: u64) -> (u64, String) {
        let url = self.endpoint.url();
        let request = HttpRequest::post(&url.target, body.to_string())
            .header("host", &url.authority)
            .header("content-type", "application/json");
        match http.send_to(&url.address, &request).await {
            Ok(response) if (200..=299).contains(&response.status) => {
                let (rejected, reason) = otlp::parse_partial_success(&response.body).unwrap_or_default();
                (rejected.min(spans), reason)
            }
            Ok(response) => (
                spans,
                format!("the collector responded with status {}", response.status),
            ),
            Err(error) => (spans, error.to_string()),
        }
    }

    fn record_result(&self, metrics: &EdgeMetrics, spans: u64, dropped: u64, reason: &str) {
        metrics.spans_exported.add(spans - dropped);
        metrics.spans_dropped.add(dropped);
        // A collector may also return a warning for spans that it accepted.
        if (dropped > 0 || !reason.is_empty())
            && let Some(also) = self.failures.happened(self.environment.clock.now())
        {
            let endpoint = &self.endpoint;
            tracing::warn!(%endpoint, dropped, reason, also_since_the_last_line = also, "the collector did not accept all traces");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_checked() {
        let shown = |text: &str| text.parse::<Endpoint>().map(|endpoint| endpoint.to_string());
        assert_eq!(
            shown("http://127.0.0.1:4318").unwrap(),
            "http://127.0.0.1:4318/v1/traces"
        );
        assert_eq!(
            shown("http://collector:4318/").unwrap(),
            "http://collector:4318/v1/traces"
        );
        assert_eq!(shown("http://[::1]:80/otlp").unwrap(), "http://[::1]:80/otlp/v1/traces");
        for bad in [
            "",
            "127.0.0.1:4318",
            "http://",
            "http://host",
            "http://host:4318/a b",
            "http://host:4318/?a",
        ] {
            assert!(shown(bad).is_err(), "{bad}");
        }
        for text in ["https://host", "https://host/v1/traces"] {
            assert_eq!(shown(text).unwrap(), "https://host/v1/traces");
        }
    }
}

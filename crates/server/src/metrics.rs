//! Supplies the client-facing servers (the `edge` crate) with the metrics of the node, its process and its disk, and
//! with entry timings. This code is in the binary crate because the `edge` and `node` crates do not depend on each
//! other.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use credentials::TlsReloader;
use edge::{EntryTimes, MeasureResources, NodeResources, ObserveOptions};
use environment::metrics::Page;
use environment::{Environment, Instant};
use node::{Node, Observed};

use super::config::Config;
use crate::log;

/// The source of the metrics that the `edge` crate does not collect itself.
struct NodeMetricsSource {
    environment: Environment,
    observed: Arc<Observed>,
    name: String,
    cluster: String,
    data: PathBuf,
    tls: Option<Arc<TlsReloader>>,
    started: Instant,
}

/// Returns the observability options for this node's client-facing servers.
#[must_use]
pub fn options(
    config: &Config,
    environment: &Environment,
    node: &Node,
    keeper: Option<Arc<TlsReloader>>,
) -> ObserveOptions {
    let observed = node.observed();
    let watched = NodeMetricsSource {
        environment: environment.clone(),
        observed: observed.clone(),
        name: config.name.clone(),
        cluster: format!("{:016x}", node.cluster().status().cluster.0),
        data: config.data.clone(),
        tls: keeper,
        started: environment.clock.now(),
    };
    let entry_times = move |index| {
        let times = observed.entry(index);
        EntryTimes {
            batched: times.batched,
            appended: times.appended,
            committed: times.committed,
            apply_started: times.apply_started,
            applied: times.applied,
        }
    };
    ObserveOptions {
        page: Some(Arc::new(move |page| watched.page(page))),
        entry_times: Some(Arc::new(entry_times)),
        resources: Some(resources(environment.clone(), config.data.clone())),
        slow_command: Duration::from_millis(config.observe.slow_command_ms),
        trace_one_in: config.observe.trace_one_in,
        collector: config.observe.otlp_endpoint.clone(),
        ..ObserveOptions::default()
    }
}

fn resources(environment: Environment, data: PathBuf) -> MeasureResources {
    Arc::new(move || {
        let usage = environment.system.usage().ok();
        NodeResources {
            cpu_ms: usage.and_then(|usage| usage.cpu.as_millis().try_into().ok()),
            memory_bytes: usage.map(|usage| usage.resident_bytes),
            disk_free_bytes: environment.disk.free_bytes(&data).ok(),
            disk_total_bytes: environment.system.disk_bytes(&data).ok(),
        }
    })
}

impl NodeMetricsSource {
    fn page(&self, page: &mut Page) {
        self.observed.page(page);
        let build = [("version", env!("CARGO_PKG_VERSION"))];
        page.gauge("seachange_build_info", "Always 1; the binary's version is a label.")
            .of(&build, 1_u64);
        let node = self.observed.node().to_string();
        let labels = [
            ("node", node.as_str()),
            ("name", &self.name),
            ("cluster", &self.cluster),
        ];
        page.gauge("seachange_node_info", "Always 1; the labels identify the node.")
            .of(&labels, 1_u64);
        let uptime = self.environment.clock.now() - self.started;
        page.gauge("seachange_uptime_seconds", "Time since the node began to serve.")
            .is(uptime.as_secs_f64());
        page.counter(
            "seachange_log_lines_dropped_total",
            "Log lines dropped because they could not be written to standard error.",
        )
        .is(log::lines_dropped());
        let mut expires = page.gauge(
            "seachange_certificate_expires_seconds",
            "Expiry time of the node's certificate, in seconds since the Unix epoch.",
        );
        let own = self.tls.as_ref().and_then(|tls| tls.own());
        own.iter().for_each(|own| expires.is(own.expires_ms / 1000));
        let client_facing = self.tls.as_ref().and_then(|tls| tls.client_facing());
        let label = [("certificate", "client_facing")];
        client_facing
            .iter()
            .for_each(|it| expires.of(&label, it.expires_ms / 1000));
        let mut lifetime = page.gauge(
            "seachange_certificate_lifetime_seconds",
            "Length of the validity period of the node's certificate.",
        );
        own.iter()
            .for_each(|own| lifetime.is(own.expires_ms.saturating_sub(own.begins_ms) / 1000));
        client_facing
            .iter()
            .for_each(|it| lifetime.of(&label, it.expires_ms.saturating_sub(it.begins_ms) / 1000));
        self.process_part(page);
        self.disk_part(page);
    }

    /// Adds process metrics, with the standard names from the Prometheus client libraries.
    fn process_part(&self, page: &mut Page) {
        let usage = self.environment.system.usage().ok();
        let mut resident = page.gauge("process_resident_memory_bytes", "Resident memory size in bytes.");
        usage.iter().for_each(|usage| resident.is(usage.resident_bytes));
        let mut cpu = page.counter(
            "process_cpu_seconds_total",
            "Total CPU time of all threads, in seconds.",
        );
        usage.iter().for_each(|usage| cpu.is(usage.cpu.as_secs_f64()));
        let mut open = page.gauge("process_open_fds", "Number of open file descriptors.");
        usage.iter().for_each(|usage| open.is(usage.files_open));
        let mut files_max = page.gauge("process_max_fds", "Maximum number of open file descriptors.");
        usage.iter().for_each(|usage| files_max.is(usage.files_max));
        let mut threads = page.gauge("process_threads", "Number of threads.");
        usage.iter().for_each(|usage| threads.is(usage.threads));
    }

    fn disk_part(&self, page: &mut Page) {
        let free_bytes = self.environment.disk.free_bytes(&self.data).ok();
        let total_bytes = self.environment.system.disk_bytes(&self.data).ok();
        let mut free = page.gauge(
            "seachange_disk_free_bytes",
            "Free bytes on the disk that contains the data directory.",
        );
        free_bytes.iter().for_each(|bytes| free.is(*bytes));
        let mut total = page.gauge(
            "seachange_disk_total_bytes",
            "Total bytes of the disk that contains the data directory.",
        );
        total_bytes.iter().for_each(|bytes| total.is(*bytes));
    }
}

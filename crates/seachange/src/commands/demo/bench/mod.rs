//! Benchmarks a cluster with a minimal application, in which each command writes one row.

pub mod backup;
pub mod calls;
mod histogram;
mod load;
pub mod migration;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Context;
use environment::Environment;
use serde::Serialize;

use super::load::Load;
use super::local_cluster::{LocalCluster, certify};
use super::switched;
use crate::cli::connection::admin_at;
use crate::cli::output;
use crate::commands::apps::package::{Package, PlanOptions};
pub use histogram::Histogram;

/// The number of nodes that are started if no cluster is specified.
const NODES: usize = 3;
/// The time for which commands are sent before the measurement begins.
const WARM_UP: Duration = Duration::from_secs(1);

/// The parameters of a benchmark run.
#[derive(Debug, Clone, Copy)]
pub struct Plan {
    /// The number of concurrent commands.
    pub in_flight: u32,
    /// The number of connections over which the commands are spread.
    pub connections: u32,
    /// The number of commands that are sent and awaited as one batch.
    pub batch: u32,
    /// The size of one command in bytes.
    pub bytes: u32,
    /// The duration of the measurement.
    pub length: Duration,
    /// Whether the started nodes use TLS with each other and with clients.
    pub tls: bool,
}

/// The results of a benchmark run.
#[derive(Debug, Clone, Serialize)]
pub struct BenchResult {
    /// Acknowledged commands per second.
    pub per_second: u64,
    /// The median latency in microseconds.
    pub p50_us: u64,
    /// The 99th percentile latency in microseconds.
    pub p99_us: u64,
    /// The 99.9th percentile latency in microseconds.
    pub p999_us: u64,
    /// The longest interval without an acknowledgement.
    pub longest_gap_ms: f64,
    /// The number of commands that failed.
    pub errors: u64,
    /// The number of commands that were acknowledged during the measurement.
    pub acknowledged: u64,
    /// The number of automatic retries by the clients.
    pub retried: u64,
    /// See [`Plan`].
    pub in_flight: u32,
    /// See [`Plan`].
    pub connections: u32,
    /// See [`Plan`].
    pub batch: u32,
    /// See [`Plan`].
    pub bytes: u32,
    /// See [`Plan`].
    pub seconds: f64,
}

impl BenchResult {
    /// Formats the results as human-readable text.
    #[must_use]
    pub fn text(&self) -> String {
        format!(
            "{} commands of {} bytes in {:.0} s, {} in flight over {} connections\n{} per second, latency p50 {} \
                 us, p99 {} us, p99.9 {} us\nlongest time without an acknowledgement {:.1} ms, errors {}",
            output::grouped(self.acknowledged),
            self.bytes,
            self.seconds,
            self.in_flight,
            self.connections,
            output::grouped(self.per_second),
            output::grouped(self.p50_us),
            output::grouped(self.p99_us),
            output::grouped(self.p999_us),
            self.longest_gap_ms,
            output::grouped(self.errors)
        )
    }
}

/// Benchmarks the cluster at `addresses`. If there are no addresses, starts a temporary cluster.
///
/// # Errors
/// Fails if the cluster is unavailable, or if the application cannot be installed.
pub async fn write(plan: &Plan, addresses: &[String], environment: &Environment) -> anyhow::Result<BenchResult> {
    write_paced(plan, None, addresses, environment).await
}

/// Like [`write`], but sends at most `rate` commands per second.
pub(crate) async fn write_paced(
    plan: &Plan,
    rate: Option<u32>,
    addresses: &[String],
    environment: &Environment,
) -> anyhow::Result<BenchResult> {
    if !addresses.is_empty() {
        return write_at(plan, rate, addresses, environment).await;
    }
    let program = std::env::current_exe().context("cannot find the path of this program")?;
    output::progress(format!("starting {NODES} nodes"));
    // The directory is deleted after the nodes have stopped.
    let certificates = tempfile::tempdir().context("cannot create a temporary directory")?;
    let (flags, environment) = if plan.tls {
        certify(certificates.path(), NODES, environment.clone())?
    } else {
        (Vec::new(), environment.clone())
    };
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let cluster = LocalCluster::start_with(&program, NODES, &flags, environment.clone()).await?;
    let measured = write_at(plan, rate, &cluster.addresses(), &environment).await;
    cluster.stop().await;
    measured
}

async fn write_at(
    plan: &Plan,
    rate: Option<u32>,
    addresses: &[String],
    environment: &Environment,
) -> anyhow::Result<BenchResult> {
    install(addresses, environment).await?;
    output::progress(format!("sending for {} s", plan.length.as_secs()));
    let measured = Arc::new(AtomicBool::new(false));
    let run = |sender| load::send_batches(sender, *plan, rate, measured.clone());
    let load = Load::start(load::connections(*plan) as usize, addresses, environment, run)?;
    environment.sleep(WARM_UP).await;

    let from = load.mark();
    measured.store(true, Ordering::Relaxed);
    environment.sleep(plan.length).await;
    measured.store(false, Ordering::Relaxed);
    let phase = load.since(from);
    let sent = load.stop().await;

    let mut latencies = Histogram::default();
    sent.by_client.iter().for_each(|own| latencies.add(own));
    let impact = sent.impact(phase);
    Ok(BenchResult {
        per_second: sent.per_second(phase),
        p50_us: latencies.quantile_us(0.5),
        p99_us: latencies.quantile_us(0.99),
        p999_us: latencies.quantile_us(0.999),
        longest_gap_ms: impact.gap_ms,
        errors: impact.failed,
        acknowledged: sent.acknowledged(phase),
        retried: impact.retried,
        in_flight: plan.in_flight,
        connections: plan.connections,
        batch: plan.batch,
        bytes: plan.bytes,
        seconds: phase.length().as_secs_f64(),
    })
}

async fn install(addresses: &[String], environment: &Environment) -> anyhow::Result<()> {
    let package = Package::embedded(
        include_str!("../../../../bundled/bench-1/manifest.toml"),
        include_bytes!("../../../../bundled/bench-1/bench.wasm"),
    )?;
    let admin = admin_at(addresses, environment)?;
    let list = admin.apps().await?;
    let name = &package.manifest.application;
    if list.apps.iter().any(|app| app.name == *name && app.in_force.is_some()) {
        return Ok(());
    }
    let change = package.plan(&admin, &PlanOptions::FINALIZE).await?;
    switched(&admin, change, environment).await?;
    Ok(())
}

//! Benchmarks a cluster with a minimal application, in which each command writes one row.

mod histogram;
mod load;

use std::time::Duration;

use anyhow::Context;
use environment::Environment;
use serde::Serialize;

use super::acknowledgements::Window;
use super::local_cluster::{LocalCluster, certify};
use crate::cli::connection::{admin_at, explain};
use crate::cli::output;
use crate::commands::apps::change_progress::{OutputMode, Watch};
use crate::commands::apps::package::{Package, PlanOptions};
pub use histogram::Histogram;
use load::Load;

/// The number of nodes that are started if no cluster is specified.
const NODES: usize = 3;
/// The time for which commands are sent before the measurement begins.
const WARM_UP: Duration = Duration::from_secs(1);

/// The parameters of a benchmark run.
#[derive(Debug, Clone)]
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
    if !addresses.is_empty() {
        return write_at(plan, addresses, environment).await;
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
    let measured = write_at(plan, &cluster.addresses(), &environment).await;
    cluster.stop().await;
    measured
}

async fn write_at(plan: &Plan, addresses: &[String], environment: &Environment) -> anyhow::Result<BenchResult> {
    install(addresses, environment).await?;
    output::progress(format!("sending for {} s", plan.length.as_secs()));
    let load = Load::start(plan, addresses, environment)?;
    environment.sleep(WARM_UP).await;
    let from = environment.clock.now();
    let before = load.counts();
    load.measure(true);
    environment.sleep(plan.length).await;
    load.measure(false);
    let to = environment.clock.now();
    let after = load.counts();
    let (acknowledgements, latencies) = load.stop().await;
    let window = Window { from, to };
    let acknowledged = acknowledgements.count_in(window) as u64;
    let us = (to - from).as_micros().max(1);
    Ok(BenchResult {
        per_second: u64::try_from(u128::from(acknowledged) * 1_000_000 / us).unwrap_or(u64::MAX),
        p50_us: latencies.quantile_us(0.5),
        p99_us: latencies.quantile_us(0.99),
        p999_us: latencies.quantile_us(0.999),
        longest_gap_ms: (acknowledgements.longest_gap(window).as_secs_f64() * 10_000.0).round() / 10.0,
        errors: after.errors - before.errors,
        acknowledged,
        retried: after.retried - before.retried,
        in_flight: plan.in_flight,
        connections: plan.connections,
        batch: plan.batch,
        bytes: plan.bytes,
        seconds: (to - from).as_secs_f64(),
    })
}

async fn install(addresses: &[String], environment: &Environment) -> anyhow::Result<()> {
    let package = Package::embedded(
        include_str!("../../../../../../apps/bench-1/manifest.toml"),
        include_bytes!("../../../../../../apps/bench-1/bench.wasm"),
    )?;
    let admin = admin_at(addresses, environment)?;
    let list = admin.apps().await.map_err(explain)?;
    let name = &package.manifest.application;
    if list.apps.iter().any(|app| app.name == *name && app.in_force.is_some()) {
        return Ok(());
    }
    let change = package.plan(&admin, &PlanOptions::FINALIZE).await?;
    Watch::new(OutputMode::Nothing, environment)
        .until(&admin, change, |change| change.switch_index.is_some())
        .await?;
    Ok(())
}

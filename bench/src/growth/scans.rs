//! Short scans and timers. Both seek in the storage engine, so they slow down as its number of sorted runs grows.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::Context;

use super::comparison::{Figures, compare, on_cluster};
use super::{Arguments, CONNECTIONS, REST, WAIT_MAX, fill, throughput};
use crate::load::{Load, Work, key};
use crate::processes::until_within;
use crate::report::grouped;
use crate::systems::{Cluster, Connection, seachange};
use crate::usage::Usage;

const MANIFEST: &str = r#"
application = "bench"
version = 1
module = "scans.wasm"
commands = [{ name = "put" }, { name = "scan" }, { name = "fired" }, { name = "schedule" }]
tables = [{ name = "values" }]
"#;

/// The options of the scan and timer benchmarks.
#[derive(Debug, clap::Args)]
pub struct Scans {
    /// scans: number of rows in the table
    #[arg(long, default_value_t = 2_000_000, value_parser = clap::value_parser!(u64).range(1..))]
    scan_rows: u64,
    /// timers: number of timers that become due together
    #[arg(long, default_value_t = 500_000, value_parser = clap::value_parser!(u64).range(1..))]
    timers: u64,
}

pub async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let rows = arguments.scans.scan_rows;
    let title = format!("Scans of ten rows: {} rows", grouped(rows as f64));
    compare_on_one_node(arguments, &title, async |cluster| {
        let connections = cluster.connect(CONNECTIONS, true).await?;
        fill::all_documents(&connections, 1, rows, arguments.bytes).await?;
        // A load in key order leaves files that do not overlap, which is the best case for a scan.
        fill::scattered(&connections, 0..rows / 2, rows, arguments.bytes).await?;
        tokio::time::sleep(REST).await;
        let load = Load {
            work: Work::Scan,
            ..arguments.load(rows)
        };
        throughput::measure(arguments, cluster, load, &connections).await
    })
    .await
}

pub async fn run_timers(arguments: &Arguments) -> anyhow::Result<()> {
    let count = arguments.scans.timers;
    let title = format!("Timers: {} due together", grouped(count as f64));
    compare_on_one_node(arguments, &title, async |cluster| measure_timers(cluster, count).await).await
}

async fn compare_on_one_node(
    arguments: &Arguments,
    title: &str,
    measure: impl AsyncFn(&mut Cluster) -> anyhow::Result<Figures>,
) -> anyhow::Result<()> {
    let package = tempfile::tempdir_in(&arguments.place)?;
    std::fs::write(package.path().join("manifest.toml"), MANIFEST)?;
    std::fs::write(
        package.path().join("scans.wasm"),
        wat::parse_str(include_str!("scans.wat"))?,
    )?;
    compare(arguments, title, async |binary| {
        on_cluster(arguments, &binary.programs(package.path()), 1, &measure).await
    })
    .await
}

async fn measure_timers(cluster: &Cluster, count: u64) -> anyhow::Result<Figures> {
    let connections = cluster.connect(CONNECTIONS, true).await?;
    let admin = seachange::admin(cluster.addresses())?;
    // The first pass shows how long scheduling takes, so that the second ends before the timers are due.
    let scheduling = schedule(&connections, count, SystemTime::now() + WAIT_MAX).await?;
    let due = SystemTime::now() + scheduling * 4 + REST;
    let rescheduling = schedule(&connections, count, due).await?;
    let left = due.duration_since(SystemTime::now());
    tokio::time::sleep(left.context("the timers became due before all were scheduled")?).await;
    let before = Usage::read(cluster).await?;
    let last = format!("/v1/apps/bench/tables/values/rows/{}", key(count - 1));
    let read = async || Ok(admin.http().get_json::<serde_json::Value>(&last).await?);
    until_within("waiting for the last timer", WAIT_MAX, read).await?;
    let mut figures = Figures::default();
    figures.add("timers fired per second", count as f64 / due.elapsed()?.as_secs_f64());
    figures.add_cost(&before.cost(cluster, count).await?);
    figures.add("timers scheduled per second", count as f64 / scheduling.as_secs_f64());
    figures.add("timers replaced per second", count as f64 / rescheduling.as_secs_f64());
    Ok(figures)
}

/// Schedules the timers, and returns the time that this took. The last one is due a millisecond after the others.
async fn schedule(connections: &[Connection], count: u64, due: SystemTime) -> anyhow::Result<Duration> {
    let (began, due_ms) = (Instant::now(), due.duration_since(UNIX_EPOCH)?.as_millis());
    let one = move |connection: Connection, number| async move {
        let (key, at_ms) = (key(number), due_ms + u128::from(number == count - 1));
        let payload = format!(r#"{key}{{"at_ms":{at_ms},"command":"fired","payload":"{key}"}}"#);
        connection.seachange()?.apply("bench", "schedule", payload).await
    };
    fill::numbered(connections, count, fill::IN_FLIGHT, one).await?;
    Ok(began.elapsed())
}

//! Measures the cost of an encrypted continuous backup to a local directory, the loss when all nodes are killed, and
//! the time of a restore.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use client::{Client, Options};
use environment::{Environment, timeout};
use futures::{StreamExt, TryStreamExt};
use serde::Serialize;
use serde_json::Value;
use tempfile::TempDir;

use super::{NODES, install, write_at};
use crate::cli::connection::admin_at;
use crate::cli::{output, secret_file};
use crate::commands::demo::load::Random;
use crate::commands::demo::local_cluster::LocalCluster;

/// The size of the rows that fill the cluster before a restore.
const ROW_BYTES: usize = 16 << 10;
const FILL_IN_FLIGHT: usize = 64;
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1800);

/// The parameters of a benchmark run.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The load under which the throughput and the loss are measured.
    pub load: super::Plan,
    /// The number of measurements of the throughput and the loss.
    pub rounds: u32,
    /// The amounts of data to restore, in bytes.
    pub restore_bytes: Vec<u64>,
}

/// The results of a benchmark run.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Report {
    /// The throughput with the backup in each round, divided by the throughput without it, in ascending order.
    pub throughput_ratios: Vec<f64>,
    /// The time between the last restorable entry and the loss of all nodes in each round, in ascending order.
    pub lost_ms: Vec<u64>,
    /// The amount of data in bytes, and the duration of its restore in seconds.
    pub restores: Vec<(u64, f64)>,
}

impl Report {
    /// Formats the results as human-readable text.
    #[must_use]
    pub fn text(&self) -> String {
        let ratios = self
            .throughput_ratios
            .iter()
            .map(|ratio| format!("{:.0}%", ratio * 100.0));
        let lost = self.lost_ms.iter().map(|ms| format!("{ms} ms"));
        let mut lines = vec![
            format!("throughput with the backup: {}", ratios.collect::<Vec<_>>().join(", ")),
            format!(
                "lost when all nodes are killed: {}",
                lost.collect::<Vec<_>>().join(", ")
            ),
        ];
        let restore =
            |(bytes, seconds): &(u64, f64)| format!("restore of {} bytes: {seconds:.1} s", output::grouped(*bytes));
        lines.extend(self.restores.iter().map(restore));
        lines.join("\n")
    }
}

/// A temporary backup destination with its key.
struct Destination {
    directory: TempDir,
    program: PathBuf,
    url: String,
    key: String,
}

impl Destination {
    fn new(program: &Path) -> anyhow::Result<Destination> {
        let directory = tempfile::tempdir().context("cannot create a temporary directory")?;
        let key = directory.path().join("key");
        secret_file::write(&key, &objects::generate_key())?;
        Ok(Destination {
            program: program.to_owned(),
            url: objects::Location::directory(&directory.path().join("backup"))?.to_string(),
            key: key.display().to_string(),
            directory,
        })
    }

    async fn start(&self, nodes: usize, environment: &Environment) -> anyhow::Result<LocalCluster> {
        let flags = ["--backup-url", &self.url, "--backup-key-file", &self.key];
        LocalCluster::start_with(&self.program, nodes, &flags, environment.clone()).await
    }

    /// Restores the last entry, and returns the command's result.
    fn restore(&self) -> anyhow::Result<Value> {
        let mut command = Command::new(&self.program);
        command.args(["restore", "--json", "--from", &self.url, "--backup-key-file", &self.key]);
        let result = command
            .arg("--data")
            .arg(self.directory.path().join("restored"))
            .output()?;
        ensure!(result.status.success(), "{}", String::from_utf8_lossy(&result.stderr));
        Ok(json::parse(&result.stdout)?)
    }
}

/// Runs the benchmark on temporary clusters.
///
/// # Errors
/// A cluster did not start, or a restore failed.
pub async fn run(plan: &Plan, environment: &Environment) -> anyhow::Result<Report> {
    let program = std::env::current_exe().context("cannot find the path of this program")?;
    let mut report = Report::default();
    for round in 0..plan.rounds {
        let without = async || anyhow::Ok(super::write(&plan.load, &[], environment).await?.per_second);
        let with = async || measure_with_backup(&program, &plan.load, environment).await;
        // The order alternates, so that a drift in the machine's speed favors neither.
        let (without, (with, lost_ms)) = if round % 2 == 0 {
            (without().await?, with().await?)
        } else {
            let with = with().await?;
            (without().await?, with)
        };
        report.throughput_ratios.push(with as f64 / without.max(1) as f64);
        report.lost_ms.push(lost_ms);
    }
    report.throughput_ratios.sort_by(f64::total_cmp);
    report.lost_ms.sort_unstable();
    for bytes in &plan.restore_bytes {
        report
            .restores
            .push((*bytes, measure_restore(&program, *bytes, environment).await?));
    }
    Ok(report)
}

/// Returns the commands per second, and the milliseconds of commands that are lost when the nodes are then killed.
async fn measure_with_backup(
    program: &Path,
    load: &super::Plan,
    environment: &Environment,
) -> anyhow::Result<(u64, u64)> {
    let destination = Destination::new(program)?;
    let mut cluster = destination.start(NODES, environment).await?;
    let per_second = write_at(load, None, &cluster.addresses(), environment)
        .await?
        .per_second;
    // The load has ended only just now.
    let killed_ms = environment.clock.wall_ms();
    (0..NODES).try_for_each(|node| cluster.kill(node))?;
    let restored_ms = destination.restore()?["time_ms"]
        .as_u64()
        .context("the restore printed no time")?;
    Ok((per_second, killed_ms.saturating_sub(restored_ms)))
}

/// Fills one node with incompressible rows, and returns the seconds that a restore of its last entry takes.
async fn measure_restore(program: &Path, bytes: u64, environment: &Environment) -> anyhow::Result<f64> {
    output::progress(format!("writing {} bytes", output::grouped(bytes)));
    let destination = Destination::new(program)?;
    let cluster = destination.start(1, environment).await?;
    install(&cluster.addresses(), environment).await?;
    let client = Client::connect(
        environment.clone(),
        Options::new(cluster.addresses()).deadline(CATCH_UP_TIMEOUT),
    )?;
    let mut random = Random::of(0);
    let padding: Vec<u8> = (0..ROW_BYTES - 16).map(|_| random.below(256) as u8).collect();
    let put = |key: u64| client.submit("bench", "put", 1, [format!("{key:016x}").as_bytes(), &padding].concat());
    let rows = futures::stream::iter(0..bytes / ROW_BYTES as u64).map(put);
    rows.buffered(FILL_IN_FLIGHT).map_ok(drop).try_collect::<()>().await?;
    let admin = admin_at(&cluster.addresses(), environment)?;
    let committed = admin.status().await?.committed;
    let caught_up = async {
        while admin.health().await?.overview.backup.and_then(|backup| backup.index) < Some(committed) {
            environment.sleep(POLL_INTERVAL).await;
        }
        anyhow::Ok(())
    };
    timeout(environment, CATCH_UP_TIMEOUT, caught_up)
        .await
        .ok()
        .context("the backup did not catch up")??;
    cluster.stop().await;
    output::progress("restoring");
    let started = environment.clock.now();
    destination.restore()?;
    Ok((environment.clock.now() - started).as_secs_f64())
}

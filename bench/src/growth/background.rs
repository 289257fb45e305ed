//! The rates of a table move and of an index backfill, and their effect on the throughput of clients.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use client::Admin;
use client::wire::ConversionRequest;

use super::comparison::{Figures, compare, on_cluster};
use super::{Arguments, CONNECTIONS, NODES, REST, fill, ms, without_errors};
use crate::load::{self, Load, Work};
use crate::processes::{Process, START_MAX, until};
use crate::report::grouped;
use crate::systems::{Cluster, Connection, Programs, seachange};

const APPLICATION: &str = "resources";
/// The number of rows that one command imports.
const IMPORT_ROWS: u64 = 100;
/// The number of import commands in flight.
const IMPORTS_IN_FLIGHT: usize = 32;
/// The interval at which the progress is read.
const POLL: Duration = Duration::from_millis(50);
/// The index that is appended to the manifest of apps/resources-1, which ends with its only table.
const INDEX: &str = "\n[[tables.indexes]]\nname = \"zone\"\nfields = [\"properties/zone\"]\n";

/// The options of the background work benchmark.
#[derive(Debug, clap::Args)]
pub struct Background {
    /// background: number of rows that are moved or indexed
    #[arg(long, default_value_t = 500_000, value_parser = clap::value_parser!(u64).range(1..))]
    background_rows: u64,
    /// background: rate limit in rows per second, as in `seachange app convert`; the default is the highest possible
    #[arg(long, default_value_t = 1_000_000)]
    background_rate: u64,
    /// background: jobs to measure
    #[arg(long, value_delimiter = ',', default_value = "move,backfill")]
    background_jobs: Vec<Job>,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Job {
    /// The upgrade to apps/resources-2, which splits the table in two
    Move,
    /// An upgrade that only adds an index
    Backfill,
}

pub async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let rows = grouped(arguments.background.background_rows as f64);
    for &job in &arguments.background.background_jobs {
        let name = match job {
            Job::Move => "Table move",
            Job::Backfill => "Index backfill",
        };
        compare(arguments, &format!("{name}: {rows} rows"), async |binary| {
            let programs = binary.programs(&arguments.apps.join("resources-1"));
            let mut figures = Figures::default();
            on_cluster(arguments, &programs, 1, async |cluster| {
                import(arguments, cluster).await?;
                let upgrade = Upgrade::start_paused(arguments, &programs, cluster, job).await?;
                figures.add("rows per second, one idle node", upgrade.finish().await?);
                Ok(())
            })
            .await?;
            on_cluster(arguments, &programs, NODES, async |cluster| {
                under_load(arguments, &programs, cluster, job, &mut figures).await
            })
            .await?;
            Ok(figures)
        })
        .await?;
    }
    Ok(())
}

async fn under_load(
    arguments: &Arguments,
    programs: &Programs,
    cluster: &Cluster,
    job: Job,
    figures: &mut Figures,
) -> anyhow::Result<()> {
    let connections = import(arguments, cluster).await?;
    let load = Load {
        work: Work::SetProperty,
        ..arguments.load(arguments.background.background_rows)
    };
    let without = load::run(load, arguments.length(), &connections, async || ()).await?;
    without_errors(&without)?;
    let upgrade = Upgrade::start_paused(arguments, programs, cluster, job).await?;
    let mut rows_per_second = Ok(0.0);
    let during = load::run(load, Duration::ZERO, &connections, async || {
        rows_per_second = upgrade.finish().await;
    })
    .await?;
    figures.add("rows per second, three nodes under load", rows_per_second?);
    without_errors(&during)?;
    figures.add("commands per second before", without.per_second);
    figures.add("commands per second during", during.per_second);
    figures.add("during relative to before", during.per_second / without.per_second);
    figures.add("longest gap during, ms", ms(during.longest_gap));
    Ok(())
}

/// Imports the rows, and returns the connections that it used.
async fn import(arguments: &Arguments, cluster: &Cluster) -> anyhow::Result<Vec<Connection>> {
    let rows = arguments.background.background_rows;
    let connections = cluster.connect(CONNECTIONS, true).await?;
    let import = move |connection: Connection, batch: u64| async move {
        let first = batch * IMPORT_ROWS;
        connection
            .seachange()?
            .import_resources(first..rows.min(first + IMPORT_ROWS))
            .await
    };
    fill::numbered(&connections, rows.div_ceil(IMPORT_ROWS), IMPORTS_IN_FLIGHT, import).await?;
    tokio::time::sleep(REST).await;
    Ok(connections)
}

/// An upgrade whose background job is paused.
struct Upgrade {
    admin: Admin,
    /// The number of rows that the job has not processed yet.
    rows_left: u64,
    _command: Process,
}

impl Upgrade {
    /// Starts the upgrade, and pauses its job at once, so that the measurement excludes compiling the module.
    async fn start_paused(
        arguments: &Arguments,
        programs: &Programs,
        cluster: &Cluster,
        job: Job,
    ) -> anyhow::Result<Upgrade> {
        let package = match job {
            Job::Move => arguments.apps.join("resources-2"),
            Job::Backfill => indexed_package(&programs.application, cluster.place())?,
        };
        let mut command = Command::new(&programs.seachange);
        command.args(["app", "upgrade", APPLICATION]).arg(package);
        command.args(["--at", &cluster.addresses()[0]]);
        let command = Process::start(command, &cluster.place().join("upgrade.log"))?;
        let admin = seachange::admin(cluster.addresses())?;
        let pause = ConversionRequest {
            paused: Some(true),
            rows_per_second: Some(arguments.background.background_rate),
        };
        // The cluster rejects the request until the job exists.
        let paused = until("pausing the job", async || {
            Ok(admin.control_conversion(APPLICATION, &pause).await?)
        })
        .await;
        paused.with_context(|| command.log_end())?;
        let processed = progress(&admin).await?;
        let processed = processed.context("the job ended before it was paused: increase --background-rows")?;
        Ok(Upgrade {
            admin,
            rows_left: arguments.background.background_rows.saturating_sub(processed),
            _command: command,
        })
    }

    /// Resumes the job and waits until it has processed all rows. Returns the rows per second.
    async fn finish(&self) -> anyhow::Result<f64> {
        let resume = ConversionRequest {
            paused: Some(false),
            rows_per_second: None,
        };
        let began = Instant::now();
        self.admin.control_conversion(APPLICATION, &resume).await?;
        let (mut last, mut advanced) = (0, began);
        while let Some(processed) = progress(&self.admin).await? {
            // The count starts again for each move.
            if processed != last {
                (last, advanced) = (processed, Instant::now());
            }
            ensure!(
                advanced.elapsed() < START_MAX,
                "the job is stuck after {processed} rows"
            );
            tokio::time::sleep(POLL).await;
        }
        Ok(self.rows_left as f64 / began.elapsed().as_secs_f64())
    }
}

/// Returns the number of rows that the job has processed, or `None` if it is complete.
async fn progress(admin: &Admin) -> anyhow::Result<Option<u64>> {
    let application = admin.app(APPLICATION).await?;
    let moves = application.moves.iter().map(|job| (job.looked, job.done_ms));
    let indexes = application.indexes.iter().map(|job| (job.looked, job.done_ms));
    let jobs: Vec<_> = moves.chain(indexes).collect();
    ensure!(!jobs.is_empty(), "the upgrade has neither a move nor an index");
    Ok(jobs
        .iter()
        .find(|(_, done_ms)| done_ms.is_none())
        .map(|(rows, _)| *rows))
}

/// Writes version 2 of the package under `place`, with the same module and an index.
fn indexed_package(package: &Path, place: &Path) -> anyhow::Result<PathBuf> {
    let manifest = std::fs::read_to_string(package.join("manifest.toml"))?;
    let copy = place.join("indexed");
    std::fs::create_dir(&copy)?;
    std::fs::write(
        copy.join("manifest.toml"),
        manifest.replacen("version = 1", "version = 2", 1) + INDEX,
    )?;
    std::fs::copy(package.join("resources.wasm"), copy.join("resources.wasm"))?;
    Ok(copy)
}

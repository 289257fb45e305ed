//! Throughput, snapshot writes and memory with a large table, for blind writes and for read-modify-write commands.

use std::time::{Duration, Instant};

use super::comparison::{Figures, compare, on_cluster};
use super::snapshots::Snapshots;
use super::{Arguments, CONNECTIONS, FULL_LOAD, REST, fill, mib, ms, restart, without_errors};
use crate::binaries::CURRENT;
use crate::load::{self, Load, Measured, Work, key};
use crate::report::grouped;
use crate::systems::{Cluster, Connection};

/// The flag that sets the memory budget for the last measurement. Release 0.2.0 does not have it.
const BUDGET: [&str; 2] = ["--memory-bytes", "512MiB"];

/// The options of the large state benchmark.
#[derive(Debug, clap::Args)]
pub struct LargeState {
    /// large-state: number of rows in the large state
    #[arg(long, default_value_t = 10_000_000, value_parser = clap::value_parser!(u64).range(2..))]
    large_rows: u64,
    /// large-state: number of rows in the small state
    #[arg(long, default_value_t = load::KEYS, value_parser = clap::value_parser!(u64).range(2..))]
    small_rows: u64,
    /// large-state: minimum duration of each load in seconds
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..))]
    large_seconds: u64,
    /// large-state: the load on the large state continues until two snapshots have begun, for at most this many seconds
    #[arg(long, default_value_t = 600)]
    large_seconds_max: u64,
    /// large-state: workloads to measure
    #[arg(long, value_delimiter = ',', default_value = "blind,ledger")]
    large_works: Vec<Workload>,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Workload {
    /// Writes that do not read the row
    Blind,
    /// Transfers, which read and write two accounts and emit an event
    Ledger,
}

pub async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let options = &arguments.large_state;
    for &workload in &options.large_works {
        let (name, package) = match workload {
            Workload::Blind => ("blind writes", arguments.application.clone()),
            Workload::Ledger => ("ledger transfers", arguments.apps.join("ledger-1")),
        };
        let (nodes, small, large) = (arguments.with_nodes, options.small_rows, options.large_rows);
        let title = format!(
            "Large state: {name}, {} and {} rows, nodes: {nodes}",
            grouped(small as f64),
            grouped(large as f64)
        );
        compare(arguments, &title, async |binary| {
            let programs = binary.programs(&package);
            let small = async |cluster: &mut Cluster| measure_small(arguments, workload, cluster).await;
            let small = on_cluster(arguments, &programs, nodes, small).await?;
            let has_budget = programs.serve_flags.iter().any(|flag| flag.starts_with(BUDGET[0]));
            let large = async |cluster: &mut Cluster| {
                let mut figures = measure_large(arguments, workload, cluster, &small).await?;
                if binary.name == CURRENT && !has_budget {
                    measure_with_budget(arguments, workload, cluster, &mut figures).await?;
                }
                Ok(figures)
            };
            on_cluster(arguments, &programs, nodes, large).await
        })
        .await?;
    }
    Ok(())
}

async fn measure_small(arguments: &Arguments, workload: Workload, cluster: &Cluster) -> anyhow::Result<Measured> {
    let options = &arguments.large_state;
    let connections = cluster.connect(CONNECTIONS, true).await?;
    workload.fill(arguments, &connections, options.small_rows).await?;
    let (load, length) = (
        workload.load(arguments, options.small_rows),
        Duration::from_secs(options.large_seconds),
    );
    let measured = load::run(load, length, &connections, async || ()).await?;
    without_errors(&measured)?;
    Ok(measured)
}

async fn measure_large(
    arguments: &Arguments,
    workload: Workload,
    cluster: &Cluster,
    small: &Measured,
) -> anyhow::Result<Figures> {
    let options = &arguments.large_state;
    let connections = cluster.connect(CONNECTIONS, true).await?;
    let mut snapshots = Snapshots::of_first_node(cluster)?;
    tokio::select! {
        filled = workload.fill(arguments, &connections, options.large_rows) => filled?,
        watched = snapshots.watch_until(|_| false) => watched?,
    }
    let (before, began) = (snapshots.begun(), Instant::now() + load::WARM_UP);
    let is_done = |begun| {
        let seconds = began.elapsed().as_secs();
        seconds >= options.large_seconds && (begun >= before + 2 || seconds >= options.large_seconds_max)
    };
    // The watch includes the warm-up, or a snapshot that begins in it would be noticed late.
    let (stop, stopped) = tokio::sync::oneshot::channel();
    let watch = async {
        let watched = snapshots.watch_until(is_done).await;
        let _ = stop.send(());
        watched.map(|()| began.elapsed())
    };
    let load = workload.load(arguments, options.large_rows);
    let until_stopped = async || stopped.await.unwrap_or_default();
    let (measured, length) = tokio::join!(load::run(load, Duration::ZERO, &connections, until_stopped), watch);
    let (measured, length) = (measured?, length?);
    without_errors(&measured)?;

    let mut figures = Figures::default();
    figures.add("commands per second, small state", small.per_second);
    figures.add("commands per second, large state", measured.per_second);
    figures.add("large state relative to small", measured.per_second / small.per_second);
    figures.add("longest gap, large state, ms", ms(measured.longest_gap));
    figures.add("peak resident memory per node, MiB", mib(cluster.peak_memory()) as f64);
    figures.add("duration of the load on the large state, s", length.as_secs_f64());
    figures.add("snapshots begun during that load", (snapshots.begun() - before) as f64);
    snapshots.add_figures(&mut figures).await?;
    Ok(figures)
}

/// Restarts the nodes with a memory budget, and measures them under full load. The peak memory includes their start.
async fn measure_with_budget(
    arguments: &Arguments,
    workload: Workload,
    cluster: &mut Cluster,
    figures: &mut Figures,
) -> anyhow::Result<()> {
    let options = &arguments.large_state;
    for node in &mut cluster.nodes {
        node.add_arguments(&BUDGET);
        restart::again(node)?;
    }
    for address in cluster.addresses() {
        restart::said_ready(address).await?;
    }
    let connections = cluster.connect(CONNECTIONS, true).await?;
    let load = Load {
        in_flight: FULL_LOAD,
        ..workload.load(arguments, options.large_rows)
    };
    let length = Duration::from_secs(options.large_seconds);
    let measured = load::run(load, length, &connections, async || ()).await?;
    without_errors(&measured)?;
    let name = |figure: &str| format!("budget of {}, full load: {figure}", BUDGET[1]);
    figures.add(name("commands per second"), measured.per_second);
    figures.add(name("longest gap, ms"), ms(measured.longest_gap));
    figures.add(name("peak resident memory, MiB"), mib(cluster.peak_memory()) as f64);
    Ok(())
}

impl Workload {
    async fn fill(self, arguments: &Arguments, connections: &[Connection], rows: u64) -> anyhow::Result<()> {
        match self {
            Workload::Blind => fill::all_documents(connections, 1, rows, arguments.bytes).await?,
            Workload::Ledger => {
                let open = |connection: Connection, number| async move {
                    connection.seachange()?.open_account(&key(number)).await
                };
                fill::numbered(connections, rows, fill::IN_FLIGHT, open).await?;
            }
        }
        tokio::time::sleep(REST).await;
        Ok(())
    }

    fn load(self, arguments: &Arguments, rows: u64) -> Load {
        let load = arguments.load(rows);
        match self {
            Workload::Blind => load,
            Workload::Ledger => Load {
                work: Work::Transfer,
                ..load
            },
        }
    }
}

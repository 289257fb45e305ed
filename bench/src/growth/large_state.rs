//! Throughput, cost and memory with a large table, for blind writes and for read-modify-write commands.

use std::time::{Duration, Instant};

use super::comparison::{Figures, compare, on_cluster};
use super::{Arguments, CONNECTIONS, FULL_LOAD, REST, fill, mib, ms, restart, without_errors};
use crate::binaries::CURRENT;
use crate::load::{self, Load, Measured, Work};
use crate::report::grouped;
use crate::systems::Cluster;
use crate::usage;

/// The flag that sets the memory budget for the last measurement. Release 0.2.0 does not have it.
const BUDGET: [&str; 2] = ["--memory-bytes", "512MiB"];
/// The longest duration of the loads on the small state and with the budget.
const SHORT_SECONDS: u64 = 30;

/// The options of the large state benchmark.
#[derive(Debug, clap::Args)]
pub struct LargeState {
    /// large-state: number of rows in the large state
    #[arg(long, default_value_t = 10_000_000, value_parser = clap::value_parser!(u64).range(2..))]
    large_rows: u64,
    /// large-state: number of rows in the small state
    #[arg(long, default_value_t = load::KEYS, value_parser = clap::value_parser!(u64).range(2..))]
    small_rows: u64,
    /// large-state: minimum duration of the load on the large state in seconds
    #[arg(long, default_value_t = 120, value_parser = clap::value_parser!(u64).range(1..))]
    large_seconds: u64,
    /// large-state: the load on the large state continues until two snapshots are complete, for at most this many seconds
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
    workload.fill(arguments, cluster, options.small_rows).await?;
    let (load, length) = (
        workload.load(arguments, options.small_rows),
        Duration::from_secs(options.large_seconds.min(SHORT_SECONDS)),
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
    workload.fill(arguments, cluster, options.large_rows).await?;
    let wait = async || {
        let (enough, began) = (cluster.snapshots().await?.map(|before| before + 2.0), Instant::now());
        tokio::time::sleep(Duration::from_secs(options.large_seconds)).await;
        while began.elapsed().as_secs() < options.large_seconds_max && cluster.snapshots().await? < enough {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        Ok(())
    };
    let load = workload.load(arguments, options.large_rows);
    let (measured, cost) = usage::measure_during(cluster, load, &connections, wait).await?;
    without_errors(&measured)?;

    let mut figures = Figures::default();
    figures.add("commands per second, small state", small.per_second);
    figures.add("commands per second, large state", measured.per_second);
    figures.add_cost(&cost);
    figures.add("large state relative to small", measured.per_second / small.per_second);
    figures.add("longest gap, large state, ms", ms(measured.longest_gap));
    figures.add("peak resident memory per node, MiB", mib(cluster.peak_memory()) as f64);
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
    let length = Duration::from_secs(options.large_seconds.min(SHORT_SECONDS));
    let measured = load::run(load, length, &connections, async || ()).await?;
    without_errors(&measured)?;
    let name = |figure: &str| format!("budget of {}, full load: {figure}", BUDGET[1]);
    figures.add(name("commands per second"), measured.per_second);
    figures.add(name("longest gap, ms"), ms(measured.longest_gap));
    figures.add(name("peak resident memory, MiB"), mib(cluster.peak_memory()) as f64);
    Ok(())
}

impl Workload {
    async fn fill(self, arguments: &Arguments, cluster: &Cluster, rows: u64) -> anyhow::Result<()> {
        match self {
            Workload::Blind => {
                fill::all_documents(&cluster.connect(CONNECTIONS, true).await?, 1, rows, arguments.bytes).await?
            }
            Workload::Ledger => fill::accounts(cluster, rows).await?,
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

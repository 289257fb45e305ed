//! `cargo xtask growth`: measures Seachange without its peers, beside a baseline binary if there is one. Each variant of
//! [`Benchmark`] has its own module.

mod applications;
mod background;
mod backup;
mod capacity;
mod cold_reads;
mod comparison;
mod distance;
mod documents;
mod failover;
pub mod fill;
mod large_state;
mod learner;
mod log;
pub mod loopback;
mod neighbour;
mod network;
mod queue;
mod restart;
mod scans;
mod scrub;
mod space;
mod stages;
mod streams;
mod tail;
mod throughput;
mod typescript;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::bail;
use clap::{Args, ValueEnum};

use crate::binaries::BinaryFlags;
use crate::load::{self, Load, Measured, Work};
use crate::systems::{Cluster, Connection};

/// The number of connections that write.
const CONNECTIONS: usize = 4;
/// The pause between loading the data and measuring, which lets compaction finish.
const REST: Duration = Duration::from_secs(3);
/// The size of a cluster in the benchmarks that need replication.
const NODES: usize = 3;
/// The number of commands in flight that saturates a cluster.
const FULL_LOAD: usize = 1024;
/// The size of a value in [`writes`], which is the same as in the comparison with the peers.
const WRITE_BYTES: usize = 256;
/// The time that one operation on a large state may take, such as a snapshot or a catch-up.
const WAIT_MAX: Duration = Duration::from_secs(1800);

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Benchmark {
    /// Cost by the number of nodes and of documents
    Documents,
    /// Cost by the number of applications
    Applications,
    /// Cost by the length of the log
    Log,
    /// Cost of reading the first row after many deletions
    Queue,
    /// Many consumers that read a stream from its start
    Streams,
    /// The pause after the leader is killed, and elections under load
    Failover,
    /// Throughput, cost and memory with a large table
    LargeState,
    /// Tail latency and gaps at half of the baseline's peak load
    Tail,
    /// A table move and an index backfill, with and without clients
    Background,
    /// A new learner's catch-up, beside a plain copy
    Learner,
    /// CPU time per command of the leader's threads
    Stages,
    /// Latency and throughput with a delay between nodes; needs root and vde-wirefilter
    Network,
    /// Writes and reads beside etcd, with a relay that delays the links between nodes
    Distance,
    /// Kafka producers and transactions with 200 ms between nodes
    DistantKafka,
    /// One application's commands beside another one's long queries and endless commands
    Neighbour,
    /// Transfers of rows that are not cached, with slow disk reads; needs cc
    ColdReads,
    /// The ledger in Rust, in TypeScript and with Zod; needs npm
    Typescript,
    /// Sustained writes of 256 bytes, 1 in flight
    #[value(name = "writes-1")]
    Writes1,
    /// Sustained writes of 256 bytes, 64 in flight
    #[value(name = "writes-64")]
    Writes64,
    /// Sustained writes of 256 bytes, 1,024 in flight
    #[value(name = "writes-1024")]
    Writes1024,
    /// Sustained writes of 4 KiB, 256 in flight
    LargeValues,
    /// Single HTTP commands on one node
    Http,
    /// Scans of ten rows from random keys
    Scans,
    /// The rate at which due timers fire
    Timers,
    /// Writes while the node verifies its data
    Scrub,
    /// Disk use after ten overwrites of each row
    Space,
    /// The size of a backup snapshot after changing 1% of the rows
    Backup,
    /// Loading, a restart, a snapshot and a learner with 100 million rows in a memory budget
    Capacity,
}

/// The options of the benchmarks.
#[derive(Debug, Args)]
pub struct Arguments {
    #[command(flatten)]
    binaries: BinaryFlags,
    /// Benchmarks to run (default: all except backup and capacity, which need tens of gigabytes)
    #[arg(long, value_delimiter = ',')]
    only: Vec<Benchmark>,
    /// Number of rounds of the benchmarks from failover onwards; the report shows the medians
    #[arg(long, default_value_t = 1)]
    rounds: usize,
    /// Package directory of the application that receives the writes
    #[arg(long, default_value = "apps/bench-1")]
    application: PathBuf,
    /// Package directory of an application that emits one event per command
    #[arg(long, default_value = "apps/counter-wat")]
    counter: PathBuf,
    /// Directory that contains the packages ledger-1, resources-1 and resources-2
    #[arg(long, default_value = "apps")]
    apps: PathBuf,
    /// Directory for the nodes' data, on the disk to be measured
    #[arg(long)]
    place: PathBuf,
    /// Node counts to measure, each with 100,000 documents; 0 skips this benchmark
    #[arg(long, value_delimiter = ',', default_value = "1,3,5")]
    nodes: Vec<usize>,
    /// Document counts to measure; 0 skips this benchmark
    #[arg(long, value_delimiter = ',', default_value = "1000,100000,1000000,10000000")]
    documents: Vec<u64>,
    /// Application counts to measure; the applications share the in-flight commands and 100,000 documents; 0 skips this
    /// benchmark
    #[arg(long, value_delimiter = ',', default_value = "1,4,16,64")]
    applications: Vec<usize>,
    /// Log lengths to measure, in commands written to 100,000 documents; 0 skips this benchmark
    // The default goes up to ten million, because the first snapshot purges the log at about two million commands.
    #[arg(long, value_delimiter = ',', default_value = "100000,1000000,10000000")]
    log: Vec<u64>,
    /// Number of nodes for the document, application, log, queue and large-state benchmarks
    #[arg(long, default_value_t = 1)]
    with_nodes: usize,
    /// Number of events that each consumer reads; 0 skips the stream benchmark
    #[arg(long, default_value_t = 1_000_000)]
    events: u64,
    /// Number of consumers of the stream
    #[arg(long, default_value_t = 8)]
    consumers: usize,
    #[command(flatten)]
    queue: queue::Queue,
    /// Size of a document in bytes
    #[arg(long, default_value_t = 100)]
    bytes: usize,
    /// Number of commands in flight during a measurement
    #[arg(long, default_value_t = 256)]
    in_flight: usize,
    /// Duration of each measurement in seconds (default: 60 from writes-1 onwards, and otherwise 5)
    #[arg(long)]
    seconds: Option<f64>,
    #[command(flatten)]
    failover: failover::Failover,
    #[command(flatten)]
    large_state: large_state::LargeState,
    #[command(flatten)]
    tail: tail::Tail,
    #[command(flatten)]
    background: background::Background,
    #[command(flatten)]
    learner: learner::Learner,
    #[command(flatten)]
    network: network::Network,
    #[command(flatten)]
    distance: distance::Distance,
    #[command(flatten)]
    scans: scans::Scans,
    #[command(flatten)]
    scrub: scrub::Scrub,
    #[command(flatten)]
    space: space::Space,
    #[command(flatten)]
    backup: backup::Backup,
    #[command(flatten)]
    capacity: capacity::Capacity,
}

/// Runs the selected benchmarks, and prints each row as soon as it is measured.
pub async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    std::fs::create_dir_all(&arguments.place)?;
    if arguments.network.in_namespace {
        return network::run_in_namespace(arguments).await;
    }
    for benchmark in arguments.selected()? {
        match benchmark {
            Benchmark::Documents => documents::run(arguments).await?,
            Benchmark::Applications => applications::run(arguments).await?,
            Benchmark::Log => log::run(arguments).await?,
            Benchmark::Queue => queue::run(arguments).await?,
            Benchmark::Streams => streams::run(arguments).await?,
            Benchmark::Failover => failover::run(arguments).await?,
            Benchmark::LargeState => large_state::run(arguments).await?,
            Benchmark::Tail => tail::run(arguments).await?,
            Benchmark::Background => background::run(arguments).await?,
            Benchmark::Learner => learner::run(arguments).await?,
            Benchmark::Stages => stages::run(arguments).await?,
            Benchmark::Network => network::run()?,
            Benchmark::Distance => distance::run(arguments).await?,
            Benchmark::DistantKafka => distance::run_kafka(arguments).await?,
            Benchmark::Neighbour => neighbour::run(arguments).await?,
            Benchmark::ColdReads => cold_reads::run(arguments).await?,
            Benchmark::Typescript => typescript::run(arguments).await?,
            Benchmark::Writes1 => throughput::run(arguments, WRITE_BYTES, 1).await?,
            Benchmark::Writes64 => throughput::run(arguments, WRITE_BYTES, 64).await?,
            Benchmark::Writes1024 => throughput::run(arguments, WRITE_BYTES, 1024).await?,
            Benchmark::LargeValues => throughput::run(arguments, 4096, 256).await?,
            Benchmark::Http => throughput::run_http(arguments).await?,
            Benchmark::Timers => scans::run_timers(arguments).await?,
            Benchmark::Scans => scans::run(arguments).await?,
            Benchmark::Scrub => scrub::run(arguments).await?,
            Benchmark::Space => space::run(arguments).await?,
            Benchmark::Backup => backup::run(arguments).await?,
            Benchmark::Capacity => capacity::run(arguments).await?,
        }
    }
    Ok(())
}

impl Arguments {
    /// Returns the benchmarks to run. A missing prerequisite is an error if the benchmark was requested by name, and a
    /// reported skip otherwise.
    fn selected(&self) -> anyhow::Result<Vec<Benchmark>> {
        if self.only.contains(&Benchmark::Network) {
            network::check_prerequisites()?;
        }
        if !self.only.is_empty() {
            return Ok(self.only.clone());
        }
        let mut all = Benchmark::value_variants().to_vec();
        all.retain(|benchmark| !matches!(benchmark, Benchmark::Backup | Benchmark::Capacity));
        if let Err(error) = network::check_prerequisites() {
            println!("SKIPPED network: {error:#}");
            all.retain(|&benchmark| benchmark != Benchmark::Network);
        }
        Ok(all)
    }

    /// Returns a load that writes to random keys.
    fn load(&self, keys: u64) -> Load {
        Load {
            work: Work::Write {
                bytes: self.bytes,
                batch: 1,
            },
            in_flight: self.in_flight,
            keys,
        }
    }

    fn length(&self) -> Duration {
        Duration::from_secs_f64(self.seconds.unwrap_or(5.0))
    }

    /// Returns the duration of a measurement that should include compactions and snapshots.
    fn sustained_length(&self) -> Duration {
        Duration::from_secs_f64(self.seconds.unwrap_or(60.0))
    }
}

/// Returns the write load of the comparison with the peers.
fn writes(in_flight: usize) -> Load {
    Load {
        work: Work::Write {
            bytes: WRITE_BYTES,
            batch: 1,
        },
        in_flight,
        keys: load::KEYS,
    }
}

fn ms(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

/// The latency columns, which all tables share.
const LATENCIES: &str = "p50 ms | p99 ms | longest gap ms";

fn latencies(measured: &Measured) -> String {
    format!(
        "{:.2} | {:.2} | {:.1}",
        ms(measured.quantile(0.5)),
        ms(measured.quantile(0.99)),
        ms(measured.longest_gap)
    )
}

/// Prints the header for [`comparison::print_rows`] if the table will have any rows.
fn head(asked: bool, columns: &str) {
    if asked {
        let columns = format!("system | {columns} | Seachange is");
        println!("\n| {columns} |\n{}|", "|--:".repeat(columns.split(" | ").count()));
    }
}

/// Fails if the load had errors, which would make its results meaningless.
fn without_errors(measured: &Measured) -> anyhow::Result<()> {
    match &measured.first_error {
        Some(error) => bail!("{} errors, {error}", measured.errors),
        None => Ok(()),
    }
}

/// Writes to `keys` keys for the configured duration. Returns the results, and the CPU seconds that all nodes used per
/// million commands.
async fn loaded(
    arguments: &Arguments,
    cluster: &Cluster,
    connections: &[Connection],
    keys: u64,
) -> anyhow::Result<(Measured, f64)> {
    let (before, began) = (cluster.processor_seconds(), Instant::now());
    let measured = load::run(arguments.load(keys), arguments.length(), connections, async || ()).await?;
    let commands = measured.per_second * began.elapsed().as_secs_f64();
    let cost = processor_per_million(cluster, before, commands);
    without_errors(&measured)?;
    Ok((measured, cost))
}

/// Returns the CPU seconds that all nodes have used since the reading `before`, per million commands.
fn processor_per_million(cluster: &Cluster, before: f64, commands: f64) -> f64 {
    (cluster.processor_seconds() - before) * 1e6 / commands.max(1.0)
}

fn mib(bytes: u64) -> u64 {
    bytes >> 20
}

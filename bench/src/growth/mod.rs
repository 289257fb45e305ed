//! `cargo xtask growth`: measures how command cost, restart time and memory use scale with the number of nodes,
//! documents and applications, the length of the log, and deleted rows. It also measures how fast many consumers can
//! read a stream from its start.

mod applications;
mod documents;
mod fill;
mod log;
pub mod loopback;
mod queue;
mod restart;
mod streams;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::bail;
use clap::Args;

use crate::load::{self, Load, Measured, Work};
use crate::systems::{Cluster, Connection, Programs};

/// The number of connections that write.
const CONNECTIONS: usize = 4;
/// The pause between loading the data and measuring, which lets compaction finish.
const REST: Duration = Duration::from_secs(3);

/// The options of the scaling benchmark.
#[derive(Debug, Args)]
pub struct Arguments {
    /// Path of the Seachange binary
    #[arg(long)]
    seachange: PathBuf,
    /// Package directory of the application that receives the writes
    #[arg(long)]
    application: PathBuf,
    /// Package directory of an application that emits one event per command: apps/counter-wat
    #[arg(long)]
    counter: PathBuf,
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
    /// Number of nodes for the document, application and log benchmarks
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
    /// Duration of each measurement in seconds
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
}

/// Runs the selected benchmarks, and prints each row as soon as it is measured.
pub async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    std::fs::create_dir_all(&arguments.place)?;
    documents::run(arguments).await?;
    applications::run(arguments).await?;
    log::run(arguments).await?;
    queue::run(arguments).await?;
    if arguments.events > 0 {
        streams::run(arguments).await?;
    }
    Ok(())
}

impl Arguments {
    fn programs(&self, application: &Path) -> Programs {
        Programs {
            seachange: self.seachange.clone(),
            application: application.to_path_buf(),
            etcd: PathBuf::new(),
            nats: PathBuf::new(),
            server_cores: String::new(),
        }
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
        Duration::from_secs_f64(self.seconds)
    }
}

/// The latency columns, which all tables share.
const LATENCIES: &str = "p50 ms | p99 ms | longest gap ms";

fn latencies(measured: &Measured) -> String {
    let ms = |time: Duration| time.as_secs_f64() * 1e3;
    format!(
        "{:.2} | {:.2} | {:.1}",
        ms(measured.quantile(0.5)),
        ms(measured.quantile(0.99)),
        ms(measured.longest_gap)
    )
}

/// Prints a table's header if the table will have any rows.
fn head(asked: bool, columns: &str) {
    if asked {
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

fn bytes_under(directory: &Path) -> anyhow::Result<u64> {
    let mut bytes = 0;
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        bytes += match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => bytes_under(&entry.path())?,
            Ok(metadata) => metadata.len(),
            // Compaction has removed the file in the meantime.
            Err(_) => 0,
        };
    }
    Ok(bytes)
}

//! `seachange bench`.

use std::path::PathBuf;
use std::time::Duration;

use environment::Environment;

use crate::cli::connection::address;
use crate::cli::credentials::Credentials;
use crate::cli::interrupt::unless_interrupted;
use crate::cli::output;
use crate::cli::quantity::{self, seconds_within};
use crate::commands::demo::bench::{self, Plan, backup, calls, migration};

/// The subcommands of `bench`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Measure command throughput, latency, and the longest time without an acknowledgement
    Write(WriteArguments),
    /// Measure the copy rate and the pause at the cutover of a migration between two clusters on this machine
    Migration(MigrationArguments),
    /// Measure the cost of a continuous backup, the loss when all nodes are killed, and the time of a restore
    Backup(BackupArguments),
    /// Measure the rate of calls from an application to a receiver on this machine
    Calls(CallsArguments),
}

/// Flags of `bench write`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange bench write --seconds 5")]
pub struct WriteArguments {
    /// HTTP addresses of the cluster to measure [default: start three nodes on this machine]
    #[arg(long, value_name = "HOST:PORT[,…]", value_delimiter = ',', value_parser = address)]
    pub at: Vec<String>,
    /// Number of concurrent commands
    #[arg(long, default_value_t = 256, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=65536))]
    pub in_flight: u32,
    /// Number of connections, each with its own session
    #[arg(long, default_value_t = 4, value_name = "C", value_parser = clap::value_parser!(u32).range(1..=1024))]
    pub connections: u32,
    /// Number of commands that are sent in one write and awaited together
    #[arg(long, default_value_t = 1, value_name = "K", value_parser = clap::value_parser!(u32).range(1..=1024))]
    pub batch: u32,
    /// Maximum number of commands per second [default: no limit]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(100..))]
    pub rate: Option<u32>,
    /// Size of each command in bytes
    #[arg(long, default_value_t = 256, value_name = "B", value_parser = clap::value_parser!(u32).range(16..=1_000_000))]
    pub bytes: u32,
    /// Duration of the measurement, after a warm-up of one second
    #[arg(long, default_value_t = 10, value_name = "S", value_parser = seconds_within::<1, 3600>)]
    pub seconds: u32,
    /// Use TLS between the started nodes and with the clients
    #[arg(long, conflicts_with = "at")]
    pub tls: bool,
    /// Print the result as one JSON object
    #[arg(long)]
    pub json: bool,
}

/// Flags of `bench migration`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange bench migration --rows 10000 --baseline ./seachange-0.2.0")]
pub struct MigrationArguments {
    /// Table sizes to measure
    #[arg(long, default_value = "10000,1000000", value_name = "N[,…]", value_delimiter = ',', value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    pub rows: Vec<u32>,
    /// Number of clients that each send one command at a time during the cutovers
    #[arg(long, default_value_t = 64, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub clients: u16,
    /// Number of nodes in each cluster
    #[arg(long, default_value_t = 3, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=7))]
    pub nodes: u8,
    /// Another Seachange binary to measure for comparison, of release 0.2.0 or later
    #[arg(long, value_name = "FILE")]
    pub baseline: Option<PathBuf>,
    /// Print the result as one JSON object
    #[arg(long)]
    pub json: bool,
}

/// Flags of `bench backup`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange bench backup --rounds 3 --restore 1GB

The nodes and the encrypted backup are in a temporary directory (TMPDIR), which needs six times the size of --restore.")]
pub struct BackupArguments {
    /// Number of measurements of the throughput and the loss
    #[arg(long, default_value_t = 5, value_name = "N", value_parser = clap::value_parser!(u32).range(0..=100))]
    pub rounds: u32,
    /// Duration of each measurement
    #[arg(long, default_value_t = 10, value_name = "S", value_parser = seconds_within::<1, 3600>)]
    pub seconds: u32,
    /// Amounts of data to write and then restore
    #[arg(long, value_name = "SIZE[,…]", value_delimiter = ',', value_parser = quantity::bytes)]
    pub restore: Vec<u64>,
    /// Print the result as one JSON object
    #[arg(long)]
    pub json: bool,
}

/// Flags of `bench calls`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange bench calls --seconds 5")]
pub struct CallsArguments {
    /// Number of nodes
    #[arg(long, default_value_t = 3, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=7))]
    pub nodes: u8,
    /// Number of concurrent requests to the receiver
    #[arg(long, default_value_t = 32, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub concurrency: u16,
    /// Duration for which calls are requested
    #[arg(long, default_value_t = 10, value_name = "S", value_parser = seconds_within::<1, 3600>)]
    pub seconds: u32,
    /// Print the result as one JSON object
    #[arg(long)]
    pub json: bool,
}

impl Command {
    /// Runs the subcommand.
    ///
    /// # Errors
    /// Fails if the benchmark cannot run.
    pub async fn run(self, credentials: &Credentials, environment: Environment) -> anyhow::Result<()> {
        match self {
            Command::Write(arguments) => {
                // The user's credentials do not apply to nodes that the benchmark starts.
                let environment = if arguments.at.is_empty() {
                    environment
                } else {
                    credentials.apply_to(environment)?
                };
                unless_interrupted(arguments.run(&environment)).await
            }
            Command::Migration(arguments) => unless_interrupted(arguments.run(&environment)).await,
            Command::Backup(arguments) => unless_interrupted(arguments.run(&environment)).await,
            Command::Calls(arguments) => unless_interrupted(arguments.run(&environment)).await,
        }
    }
}

impl CallsArguments {
    async fn run(self, environment: &Environment) -> anyhow::Result<()> {
        let plan = calls::Plan {
            nodes: self.nodes.into(),
            concurrency: self.concurrency,
            length: Duration::from_secs(self.seconds.into()),
        };
        let report = calls::run(plan, environment).await?;
        output::json_or_line(self.json, &report, report.text())
    }
}

impl BackupArguments {
    async fn run(self, environment: &Environment) -> anyhow::Result<()> {
        let plan = backup::Plan {
            load: Plan {
                in_flight: 256,
                connections: 4,
                batch: 1,
                bytes: 256,
                length: Duration::from_secs(self.seconds.into()),
                tls: false,
            },
            rounds: self.rounds,
            restore_bytes: self.restore,
        };
        let report = backup::run(&plan, environment).await?;
        output::json_or_line(self.json, &report, report.text())
    }
}

impl MigrationArguments {
    async fn run(self, environment: &Environment) -> anyhow::Result<()> {
        let plan = migration::Plan {
            rows: self.rows,
            clients: self.clients.into(),
            nodes: self.nodes.into(),
            baseline: self.baseline,
        };
        let report = migration::run(&plan, environment).await?;
        output::json_or_line(self.json, &report, report.table())
    }
}

impl WriteArguments {
    async fn run(self, environment: &Environment) -> anyhow::Result<()> {
        let plan = Plan {
            in_flight: self.in_flight,
            connections: self.connections,
            batch: self.batch,
            bytes: self.bytes,
            length: Duration::from_secs(self.seconds.into()),
            tls: self.tls,
        };
        let measured = bench::write_paced(&plan, self.rate, &self.at, environment).await?;
        output::json_or_line(self.json, &measured, measured.text())
    }
}

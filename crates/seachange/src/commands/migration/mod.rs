//! `seachange migrate`: copies data from another cluster, and takes over its clients.

pub(super) mod collections;
mod compare;
mod compat;
mod control;
mod dry_run;
mod estimate;
pub(super) mod export;
mod gaps;
mod kafka;
mod mapping;
mod remainders;
mod remote;
mod request_keys;
mod revert;
mod show;
pub(super) mod source;
mod start;
mod switch;
mod topics;

use std::time::Duration;

use client::Admin;
use environment::Environment;
use machine::limits;

use self::mapping::MappingArgs;
use self::remote::{EtcdFlags, Remote, RemoteFlags};
use crate::cli::connection::{ClusterFlags, explained};
use crate::cli::credentials::Credentials;
use crate::cli::quantity;

/// The interval at which a migration's progress is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The subcommands of `migrate`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Copy an application's rows from another cluster while that cluster keeps serving
    Start(Box<StartArguments>),
    /// Show migrations and their progress
    #[command(after_help = "Example:\n  seachange migrate show")]
    Show {
        /// Id of the migration [default: all]
        id: Option<u64>,
        #[command(flatten)]
        cluster: ClusterFlags,
    },
    /// Pause a migration
    #[command(after_help = "Example:\n  seachange migrate pause 12")]
    Pause(OneArguments),
    /// Resume a migration, and retry any row that could not be imported
    #[command(after_help = "Examples:\n  seachange migrate resume 12 --skip\n  seachange migrate resume 12 --resync")]
    Resume(ResumeArguments),
    /// Stop a migration permanently; the copied data is kept
    #[command(after_help = "Example:\n  seachange migrate stop 12")]
    Stop(BothArguments),
    /// Compare a migration's tables in both clusters, and list the rows that differ
    #[command(after_help = "Example:\n  seachange migrate compare 12")]
    Compare(BothArguments),
    /// Export rows as newline-delimited JSON
    Export(export::ExportArguments),
    /// Take over from another cluster, with all its clients
    Switch(switch::SwitchArguments),
    /// Hand back to the other cluster, with all writes made since the switch
    #[command(after_help = "Example:\n  seachange migrate revert")]
    Revert(revert::RevertArguments),
    /// Make the cutover permanent, so that it can no longer be reverted
    #[command(after_help = "Example:\n  seachange migrate finalize")]
    Finalize(revert::FinalizeArguments),
    /// Make a cluster serve again after it handed over to a cluster that is now lost
    Reopen(revert::ReopenArguments),
    /// Forget a cluster that is gone, and stop recording changes for it
    Forget(revert::ForgetArguments),
}

/// Flags of `migrate start`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
\
Examples:
  seachange migrate start --from source:7070 --app ledger --follow
  seachange migrate start --from source:7070 --app ledger --follow --filter 'accounts=.document.balance > 0'
  seachange migrate start --from source:7070 --app ledger --table accounts --as-command import
  seachange migrate start --from source:7070 --topics --follow
  seachange migrate start --from kafka://broker:9092 --dry-run
  seachange migrate start --from accounts.csv --app ledger --table accounts --key id
  seachange migrate start --from etcd://127.0.0.1:2379/accounts/ --app ledger --table accounts

--at specifies the target cluster. The application must be installed in both clusters; document collections are created automatically.
A repeated migration writes only the rows that have changed. After Ctrl-C the migration continues: see `seachange migrate show`.")]
pub struct StartArguments {
    /// Source: HTTP addresses of another cluster's nodes, a file of rows, kafka://HOST:PORT, or etcd://HOST:PORT/PREFIX
    #[arg(long, required = true, value_delimiter = ',', value_name = "HOST:PORT[,…]")]
    pub from: Vec<String>,
    /// Name of the application; required unless topics are copied
    #[arg(long, default_value = "", hide_default_value = true)]
    pub app: String,
    /// Field that contains the key, for a file with one document per line
    #[arg(long, value_name = "FIELD")]
    pub key: Option<String>,
    /// Source table, optionally with a different target name; can be repeated, and tables are copied in this order
    /// [default: all]
    #[arg(long = "table", value_name = "TABLE[=TABLE]")]
    pub tables: Vec<String>,
    /// jq program that builds each document from {"key", "document"}; a result of null omits the row
    #[arg(long, value_name = "JQ")]
    pub transform: Option<String>,
    /// jq program that reverses --transform, for replicating writes back after a switch
    #[arg(long, value_name = "JQ", requires = "transform", alias = "undo")]
    pub reverse_transform: Option<String>,
    /// Import each row with this command of the application; the payload is {"key", "document"}, or the result of
    /// --transform
    #[arg(long, value_name = "COMMAND", requires = "tables")]
    pub as_command: Option<String>,
    /// Keep copying changes from the source until the migration is stopped
    #[arg(long)]
    pub follow: bool,
    /// Do not copy streams (copied by default when all tables are followed)
    #[arg(long, requires = "follow")]
    pub no_events: bool,
    /// Copy at most this many rows per second
    #[arg(long, value_name = "N")]
    pub rows_per_second: Option<u64>,
    /// Stop the migration if the rows are not all copied within this time, such as 30m; the copied data is kept
    #[arg(long, value_name = "TIME", value_parser = quantity::seconds, alias = "within")]
    pub time_limit: Option<u64>,
    /// Count the rows that would be copied from the other cluster, without copying them
    #[arg(long)]
    pub estimate: bool,
    /// Number of tables to copy at the same time [default: 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=limits::MANIFEST_ITEMS_MAX as u64))]
    pub concurrency: Option<u64>,
    /// Maximum number of rows to read and write at once [default: automatic]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=limits::MIGRATION_PAGE_ROWS_MAX as u64))]
    pub page_size: Option<u64>,
    /// Replace rows that this cluster wrote or changed, instead of stopping at the first one
    #[arg(long)]
    pub overwrite: bool,
    /// Continue from a source that was restored or recovered since an earlier migration; rows that it lost are deleted
    /// here too
    #[arg(long)]
    pub accept_restored_source: bool,
    #[command(flatten)]
    pub mapping: MappingArgs,
    #[command(flatten)]
    pub topics: topics::TopicFlags,
    #[command(flatten)]
    pub kafka: kafka::KafkaFlags,
    #[command(flatten)]
    pub remote: RemoteFlags,
    #[command(flatten)]
    pub import: source::ImportFlags,
    #[command(flatten)]
    pub etcd: EtcdFlags,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags of commands that act on one migration.
#[derive(Debug, clap::Args)]
pub struct OneArguments {
    /// Id of the migration
    pub id: u64,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags of commands that act on one migration and connect to both clusters.
#[derive(Debug, clap::Args)]
pub struct BothArguments {
    /// Id of the migration
    pub id: u64,
    #[command(flatten)]
    pub remote: RemoteFlags,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags of `migrate resume`.
#[derive(Debug, clap::Args)]
pub struct ResumeArguments {
    /// Id of the migration
    pub id: u64,
    /// Skip the row that could not be imported
    #[arg(long, conflicts_with_all = ["resync", "overwrite", "accept_restored_source"])]
    pub skip: bool,
    /// Scan the source again, and repair the rows that differ
    #[arg(long)]
    pub resync: bool,
    /// Like --resync, and from now on replace rows that this cluster wrote or changed
    #[arg(long)]
    pub overwrite: bool,
    /// Like --resync, although the source was restored or recovered; rows that it lost are deleted here too
    #[arg(long)]
    pub accept_restored_source: bool,
    /// Change the maximum number of rows per second
    #[arg(long, value_name = "N")]
    pub rows_per_second: Option<u64>,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

impl Command {
    /// Runs the subcommand.
    ///
    /// # Errors
    /// Fails if a cluster rejects the request or does not respond.
    pub async fn run(self, credentials: &Credentials, environment: Environment) -> anyhow::Result<()> {
        let remote = Remote::new(environment.clone(), credentials, self.remote_flags());
        let result = self.dispatch(&remote, credentials.apply_to(environment)?).await;
        result.map_err(|error| remote.advise(explained(error)))
    }

    fn remote_flags(&self) -> Option<&RemoteFlags> {
        match self {
            Command::Start(arguments) => Some(&arguments.remote),
            Command::Stop(arguments) | Command::Compare(arguments) => Some(&arguments.remote),
            Command::Switch(arguments) => Some(&arguments.remote),
            Command::Revert(arguments) => Some(&arguments.remote),
            Command::Finalize(arguments) => Some(&arguments.remote),
            Command::Show { .. }
            | Command::Pause(_)
            | Command::Resume(_)
            | Command::Export(_)
            | Command::Reopen(_)
            | Command::Forget(_) => None,
        }
    }

    /// Runs the command. `environment` has the credentials for `--at`, and must not be used for any other server.
    async fn dispatch(self, remote: &Remote, environment: Environment) -> anyhow::Result<()> {
        match self {
            Command::Start(arguments) => arguments.run(remote, environment).await,
            Command::Show { id, cluster } => show::run(&cluster.admin(&environment)?.here(), id, &cluster).await,
            Command::Pause(arguments) => control::pause(arguments, &environment).await,
            Command::Resume(arguments) => control::resume(arguments, &environment).await,
            Command::Stop(arguments) => control::stop(arguments, remote, &environment).await,
            Command::Compare(BothArguments { id, cluster, .. }) => {
                let admin = cluster.admin(&environment)?.here();
                let migration = show::fetch(&admin, id).await?;
                compare::run(&admin, &migration, &cluster, remote, &environment).await
            }
            Command::Export(arguments) => arguments.run(environment).await,
            Command::Switch(arguments) => arguments.run(remote, environment).await,
            Command::Revert(arguments) => arguments.run(remote, environment).await,
            Command::Finalize(arguments) => arguments.finalize(remote, environment).await,
            Command::Reopen(arguments) => arguments.run(environment).await,
            Command::Forget(arguments) => arguments.run(environment).await,
        }
    }
}

/// Returns the tables that the user specified, or else all tables of the application.
async fn tables_or_all(admin: &Admin, application: &str, specified: &[String]) -> anyhow::Result<Vec<String>> {
    if !specified.is_empty() {
        return Ok(specified.to_vec());
    }
    let all = admin.tables(application).await?.tables;
    Ok(all.into_iter().map(|table| table.name).collect())
}

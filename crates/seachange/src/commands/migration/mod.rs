//! `seachange migrate`: copies data from another cluster, and takes over its clients.

mod compare;
mod estimate;
mod etcd;
mod export;
mod remote;
mod source;
mod switch;

use std::time::Duration;

use client::Admin;
use client::wire::{MigrationRecord, MigrationRequest, MigrationStep, MigrationTableRecord, MigrationTableSpec, Stage};
use environment::Environment;

use self::remote::{EtcdFlags, Remote, RemoteFlags};
use super::apps::package::install_transform;
use crate::cli::connection::{ClusterFlags, bare_address, explained};
use crate::cli::credentials::Credentials;
use crate::cli::exit::CliError;
use crate::cli::output::{self, Progress};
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
    #[command(after_help = "Example:\n  seachange migrate resume 12 --skip")]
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
    Revert(switch::RevertArguments),
    /// Make the takeover permanent, so that it can no longer be reverted
    #[command(after_help = "Example:\n  seachange migrate finalize")]
    Finalize(switch::FinalizeArguments),
    /// Make a cluster serve again after it handed over to a cluster that is now lost
    Reopen(switch::ReopenArguments),
}

/// Flags of `migrate start`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
\
Examples:
  seachange migrate start --from blue:7070 --app ledger --follow
  seachange migrate start --from blue:7070 --app ledger --table accounts --as-command import
  seachange migrate start --from accounts.csv --app ledger --table accounts --key id
  seachange migrate start --from etcd://127.0.0.1:2379/accounts/ --app ledger --table accounts

--at specifies the target cluster. The application must be installed in both clusters; document collections are created automatically.
A repeated migration copies nothing twice. After Ctrl-C the migration continues: see `seachange migrate show`.")]
pub struct StartArguments {
    /// Source: HTTP addresses of another cluster's nodes, a file of rows, or etcd as etcd://HOST:PORT/PREFIX
    #[arg(long, required = true, value_delimiter = ',', value_name = "HOST:PORT[,…]")]
    pub from: Vec<String>,
    /// Name of the application
    #[arg(long)]
    pub app: String,
    /// Field that contains the key, for a file with one document per line
    #[arg(long, value_name = "FIELD")]
    pub key: Option<String>,
    /// Source table, optionally with a different target name; can be repeated, and tables are copied in this order
    /// [default: all]
    #[arg(long = "table", value_name = "TABLE[=TABLE]")]
    pub tables: Vec<String>,
    /// jq program that builds each document from {"key", "document"}; a result of null omits the row
    #[arg(long, value_name = "JQ", requires = "tables")]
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
    #[command(flatten)]
    pub remote: RemoteFlags,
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
    #[arg(long)]
    pub skip: bool,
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
            Command::Revert(arguments) => Some(&arguments.remote),
            Command::Finalize(arguments) => Some(&arguments.remote),
            Command::Show { .. }
            | Command::Pause(_)
            | Command::Resume(_)
            | Command::Export(_)
            | Command::Switch(_)
            | Command::Reopen(_) => None,
        }
    }

    /// Runs the command. `environment` has the credentials for `--at`, and must not be used for any other server.
    async fn dispatch(self, remote: &Remote, environment: Environment) -> anyhow::Result<()> {
        match self {
            Command::Start(arguments) => arguments.run(remote, environment).await,
            Command::Show { id, cluster } => {
                let admin = cluster.admin(&environment)?.here();
                if let Some(id) = id {
                    return show(&find_migration(&admin, id).await?, &cluster);
                }
                let all = admin.migrations().await?.migrations;
                if all.is_empty() && !cluster.json {
                    return output::line("There are no migrations.");
                }
                all.iter().try_for_each(|one| show(one, &cluster))
            }
            Command::Pause(arguments) => {
                let step = MigrationStep {
                    paused: Some(true),
                    ..MigrationStep::default()
                };
                control(arguments.id, &step, &arguments.cluster, &environment).await
            }
            Command::Resume(arguments) => {
                let step = MigrationStep {
                    paused: Some(false),
                    rows_per_second: arguments.rows_per_second,
                    skip: arguments.skip,
                };
                control(arguments.id, &step, &arguments.cluster, &environment).await
            }
            Command::Stop(arguments) => {
                let (id, cluster) = (arguments.id, arguments.cluster);
                let admin = cluster.admin(&environment)?.here();
                let stopped = find_migration(&admin, id).await?;
                // An earlier invocation may have aborted the migration in this cluster, but lacked the credentials to
                // notify the other cluster.
                if stopped.stage != Stage::Aborted || arguments.remote.from_token_file.is_none() {
                    admin.abort(id, None).await?;
                }
                switch::withdraw(&admin, &stopped, remote).await?;
                show(&find_migration(&admin, id).await?, &cluster)
            }
            Command::Compare(BothArguments { id, cluster, .. }) => {
                let admin = cluster.admin(&environment)?.here();
                let migration = find_migration(&admin, id).await?;
                compare::run(&admin, &migration, &cluster, remote, &environment).await
            }
            Command::Export(arguments) => arguments.run(environment).await,
            Command::Switch(arguments) => arguments.run(environment).await,
            Command::Revert(arguments) => arguments.run(remote, environment).await,
            Command::Finalize(arguments) => arguments.finalize(remote, environment).await,
            Command::Reopen(arguments) => arguments.run(environment).await,
        }
    }
}

impl StartArguments {
    fn time_limit_ms(&self) -> Option<u64> {
        self.time_limit.map(|seconds| seconds.saturating_mul(1000))
    }

    /// Rejects flags that do not apply to the kind of source. `None` stands for a cluster.
    fn check_flags(&self, source: Option<&source::Source>) -> Result<(), CliError> {
        let (flag, kind) = if self.estimate && source.is_some() {
            ("--estimate", "a cluster")
        } else if self.remote.from_token_file.is_some() && source.is_some() {
            ("--from-token-file", "a cluster")
        } else if self.etcd.are_set() && !matches!(source, Some(source::Source::Etcd { .. })) {
            ("--etcd-ca or --etcd-certificate", "etcd")
        } else {
            return Ok(());
        };
        let what = format!("{flag} applies only if --from names {kind}");
        let remedy = "Omit the flag.";
        Err(CliError::usage(what, remedy))
    }

    async fn run(self, remote: &Remote, environment: Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin(&environment)?.here();
        let source = source::Source::of(&self.from);
        self.check_flags(source.as_ref())?;
        if self.estimate {
            let source_cluster = remote.estimated_cluster(&self.cluster.at, &self.from).await?;
            return estimate::run(&source_cluster, &self).await;
        }
        if let Some(name) = self.from.iter().find(|one| source.is_none() && !one.contains(':')) {
            let remedy = "Specify another cluster as HOST:PORT, and etcd as etcd://HOST:PORT/PREFIX.";
            return Err(CliError::failed(format!("there is no file {name}"), remedy).into());
        }
        if self.transform.is_some() {
            install_transform(&admin).await?;
        }
        if self.reverse_transform.is_some() && source.is_none() {
            install_transform(&remote.cluster_at(&admin, &self.from).await?).await?;
        }
        if let Some(source) = source {
            source::run(source, &self, &admin, remote).await?;
            let all = admin.migrations().await?.migrations;
            return all.last().map_or(Ok(()), |last| show(last, &self.cluster));
        }
        let table = |name: &String| {
            let (from, to) = name.split_once('=').unwrap_or((name, name));
            MigrationTableSpec {
                from: from.to_owned(),
                to: Some(to.to_owned()),
                program: self.transform.clone(),
                undo: self.reverse_transform.clone(),
                command: self.as_command.clone(),
            }
        };
        let request = MigrationRequest {
            from: self.from.iter().map(|one| bare_address(one)).collect(),
            application: self.app.clone(),
            tables: self.tables.iter().map(table).collect(),
            follow: self.follow,
            events: self.no_events.then_some(false),
            rows_per_second: self.rows_per_second,
            within_ms: self.time_limit_ms(),
        };
        let id = admin.plan_migration(&request).await?.change;
        let progress = Progress::new(None, self.cluster.json);
        let ended = loop {
            let found = find_migration(&admin, id).await?;
            let rows: u64 = found.tables.iter().map(|table| table.read).sum();
            progress.show(0, || format!("{} rows so far", output::grouped(rows)));
            let waits = found.tables.iter().any(|table| table.stuck.is_some()) || found.trouble.is_some();
            if found.stage != Stage::Preparing || waits {
                break found;
            }
            environment.sleep(POLL_INTERVAL).await;
        };
        progress.clear();
        show(&ended, &self.cluster)?;
        if ended.stage == Stage::Aborted {
            switch::withdraw(&admin, &ended, remote).await?;
        }
        check_outcome(&ended)
    }
}

/// Returns an error if the migration was stopped or cannot make progress.
fn check_outcome(ended: &MigrationRecord) -> anyhow::Result<()> {
    let id = ended.id;
    let stuck = ended.tables.iter().any(|table| table.stuck.is_some());
    if ended.stage == Stage::Aborted {
        let remedy =
            "The copied rows are kept. If you start the migration again, it writes only the rows that have changed.";
        return Err(CliError::failed("the migration was stopped before all rows were copied", remedy).into());
    }
    match &ended.trouble {
        _ if stuck => {
            let remedy =
                format!("Fix the problem and run `seachange migrate resume {id}`, or skip the row with --skip.");
            Err(CliError::failed("a row cannot be imported, and blocks the following rows", remedy).into())
        }
        Some(problem) => {
            let remedy = format!(
                "The migration keeps retrying: see `seachange migrate show {id}`, or cancel it with `stop {id}`."
            );
            Err(CliError::failed(format!("no rows are being copied: {problem}"), remedy).into())
        }
        None => Ok(()),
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

async fn find_migration(admin: &Admin, id: u64) -> anyhow::Result<MigrationRecord> {
    let all = admin.migrations().await?.migrations;
    let remedy = "`seachange migrate show` lists them.";
    let unknown = || CliError::failed(format!("there is no migration {id}"), remedy).into();
    all.into_iter().find(|one| one.id == id).ok_or_else(unknown)
}

async fn control(
    id: u64,
    step: &MigrationStep,
    cluster: &ClusterFlags,
    environment: &Environment,
) -> anyhow::Result<()> {
    let admin = cluster.admin(environment)?.here();
    admin.control_migration(id, step).await?;
    show(&find_migration(&admin, id).await?, cluster)
}

fn show(one: &MigrationRecord, cluster: &ClusterFlags) -> anyhow::Result<()> {
    if cluster.json {
        return output::json(one);
    }
    let state = match one.stage {
        _ if one.tables.iter().any(|table| table.stuck.is_some()) => "BLOCKED by a row that cannot be imported",
        Stage::Preparing if one.paused => "paused",
        Stage::Preparing => "copying",
        Stage::Ready if one.paused => "paused; changes are pending at the source",
        Stage::Ready => "all rows are copied; following changes",
        Stage::Finalized => "done",
        Stage::Aborted => "stopped",
        Stage::Switched | Stage::Reverted => one.stage.name(),
    };
    let from = if one.from.is_empty() {
        "uploaded rows".to_owned()
    } else {
        format!("cluster {} ({})", one.cluster, one.from.join(", "))
    };
    output::line(format!(
        "migration {}: {} from {from}, {state}",
        one.id, one.application
    ))?;
    if let Some(problem) = &one.trouble {
        output::line(format!("  {}", output::one_line(problem)))?;
    }
    one.tables.iter().try_for_each(|table| output::line(describe(table)))?;
    one.streams.iter().try_for_each(|stream| {
        let taken = output::grouped(stream.taken);
        output::line(format!("  {}: {taken} events", stream.name))
    })
}

fn describe(table: &MigrationTableRecord) -> String {
    let name = if table.from == table.to {
        table.to.clone()
    } else {
        format!("{} to {}", table.from, table.to)
    };
    let counts = [
        ("written", table.written),
        ("deleted", table.deleted),
        ("skipped", table.left_out),
    ];
    let counts = counts.iter().filter(|(_, count)| *count > 0);
    let counts: String = counts
        .map(|(what, count)| format!(", {} {what}", output::grouped(*count)))
        .collect();
    // Uploaded rows have no source index.
    let reached = table.reached.filter(|reached| *reached > 0);
    let reached = reached.map(|index| format!(", as of source entry {index}"));
    let stuck = table.stuck.as_deref().map(output::one_line);
    let stuck = stuck.map(|reason| format!("\n    blocked by a row that cannot be imported: {reason}"));
    format!(
        "  {name}: {} read{counts}{}{}",
        output::grouped(table.read),
        reached.unwrap_or_default(),
        stuck.unwrap_or_default()
    )
}

//! `seachange entry`: skips log entries that crash the server, and lists the skipped ones.

use environment::Environment;

use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::output;
use crate::commands::cluster::status;

/// The subcommands of `entry`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Make every node skip an entry that crashes the server; its commands return an error
    #[command(after_help = SKIP_HELP)]
    Skip(SkipArguments),
    /// List the entries that were skipped
    #[command(after_help = "Example:\n  seachange entry skipped")]
    Skipped(ClusterFlags),
}

const SKIP_HELP: &str = "\
\
Example:
  seachange entry skip 812 --reason 'panics in 0.1.0: issue 96'

Use this for an entry that has crashed the leader twice, so that the leader is parked at it (see seachange status). A majority must be
running. If a newer binary can apply the entry, upgrade instead: no commands are lost that way.";

/// Flags of `entry skip`.
#[derive(Debug, clap::Args)]
pub struct SkipArguments {
    /// Index of the entry
    #[arg(value_name = "INDEX", value_parser = clap::value_parser!(u64).range(1..))]
    pub entry: u64,
    /// Reason for skipping the entry, which is recorded
    #[arg(long, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub reason: String,
    /// Skip the entry even if a member has applied it; that member's changes are discarded, and it is rebuilt from
    /// another member
    #[arg(long)]
    pub even_if_applied: bool,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

impl Command {
    /// Runs the subcommand.
    ///
    /// # Errors
    /// Fails if the cluster rejects the request or does not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        match self {
            Command::Skip(arguments) => skip(arguments, environment).await,
            Command::Skipped(cluster) => skipped(cluster, environment).await,
        }
    }
}

async fn skip(arguments: SkipArguments, environment: Environment) -> anyhow::Result<()> {
    let SkipArguments { entry, reason, .. } = arguments;
    let admin = arguments.cluster.admin(&environment)?;
    let known = admin.skipped_entries().await?.entries;
    let is_decided = known.iter().any(|skipped| skipped.entry == entry);
    if !arguments.even_if_applied
        && !is_decided
        && let Some(member) = status::member_past(&admin, &environment, entry).await?
    {
        let (has, so) = if member.reachable {
            ("has applied", ", so")
        } else {
            ("is unreachable, and may have applied", ". If it has,")
        };
        let what = format!(
            "node {} (binary {}) {has} entry {}{so} its binary does not fail on the entry, and clients may \
                 have received replies to its commands",
            member.name,
            member.binary,
            output::grouped(entry)
        );
        let remedy = "Start the other nodes with that binary. To skip the entry anyway because the leader fails on it, and \
             rebuild that node, add --even-if-applied.";
        return Err(CliError::failed(what, remedy).into());
    }
    let decided = admin.skip_entry(entry, Some(reason)).await?;
    let text = format!(
        "every node skips entry {}, as recorded by entry {}; its commands return entry_skipped",
        output::grouped(entry),
        output::grouped(decided.index)
    );
    arguments.cluster.print(&decided, text)
}

async fn skipped(cluster: ClusterFlags, environment: Environment) -> anyhow::Result<()> {
    let admin = cluster.admin(&environment)?;
    let list = admin.skipped_entries().await?;
    if cluster.json {
        return output::json(&list);
    }
    if list.entries.is_empty() {
        return output::line("No entries have been skipped.");
    }
    let heading = ["entry", "decided by", "commands", "bytes' SHA-256", "reason"];
    let rows = list.entries.iter().map(|skipped| {
        [
            output::grouped(skipped.entry),
            output::grouped(skipped.decided_by),
            skipped.commands.map_or_else(|| "none".to_owned(), output::grouped),
            skipped.digest.chars().take(12).collect(),
            skipped.reason.clone(),
        ]
    });
    output::line(output::table(heading, rows))
}

//! `seachange stream`: lists streams, shows their formats and trims their oldest events.

use client::wire::ConsumerRecord;
use environment::Environment;

use crate::cli::connection::ClusterFlags;
use crate::cli::output;

/// Commands of `stream`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List streams with their start and end offsets, and their size on the responding node
    #[command(after_help = "Example:\n  seachange stream list --json")]
    List(ClusterFlags),
    /// Show the event version and the downcasts of each range of offsets, and the readers that depend on them
    #[command(after_help = "Example:\n  seachange stream formats ledger.transfers")]
    Formats(super::formats::FormatsArguments),
    /// Permanently delete the events before an offset
    #[command(after_help = TRIM_HELP)]
    Trim(TrimArguments),
}

const TRIM_HELP: &str = "\
Example:
  seachange stream trim ledger.transfers --before 100000

Events before the offset can no longer be read on any node. Disk space is reclaimed in whole segment files.
A consumer positioned before the offset misses its unread events; `seachange consumer list` shows how many.
To trim streams automatically, start the nodes with --stream-retain-bytes or --stream-retain-hours.";

/// Flags of `stream trim`.
#[derive(Debug, clap::Args)]
pub struct TrimArguments {
    /// Stream name, such as ledger.transfers
    pub stream: String,
    /// Offset of the first event to keep
    #[arg(long, value_name = "OFFSET")]
    pub before: u64,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

impl Command {
    /// Runs the command.
    ///
    /// # Errors
    /// The cluster rejected the request or did not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        match self {
            Command::List(cluster) => list(cluster, environment).await,
            Command::Formats(arguments) => super::formats::run(arguments, environment).await,
            Command::Trim(arguments) => trim(arguments, environment).await,
        }
    }
}

async fn list(cluster: ClusterFlags, environment: Environment) -> anyhow::Result<()> {
    let admin = cluster.admin(&environment)?;
    let streams = admin.streams().await?.streams;
    let if_empty = "There are no streams. An application declares its streams in its manifest.";
    let heading = ["stream", "start", "end", "events", "bytes", "files"];
    cluster.print_list(&streams, if_empty, heading, |stream| {
        let [start, end, bytes, files] = [stream.start, stream.end, stream.bytes, stream.segments].map(output::grouped);
        let events = output::grouped(stream.end.saturating_sub(stream.start));
        [stream.name.clone(), start, end, events, bytes, files]
    })
}

async fn trim(arguments: TrimArguments, environment: Environment) -> anyhow::Result<()> {
    let admin = arguments.cluster.admin(&environment)?;
    let trimmed = admin.trim_stream(&arguments.stream, arguments.before).await?;
    if arguments.cluster.json {
        return output::json(&trimmed);
    }
    output::line(format!(
        "trimmed stream {} before offset {}, at index {}",
        trimmed.stream,
        output::grouped(trimmed.before),
        trimmed.index
    ))?;
    // The trim has already succeeded, so a failure to list the affected consumers is ignored.
    let consumers = admin.consumers().await.map(|list| list.consumers).unwrap_or_default();
    let overtaken = |consumer: &&ConsumerRecord| consumer.stream == trimmed.stream && consumer.missed > 0;
    for consumer in consumers.iter().filter(overtaken) {
        output::line(format!(
            "consumer {} is at offset {} and has missed {} events: seachange consumer reset {} {} --to start",
            consumer.name,
            output::grouped(consumer.offset),
            output::grouped(consumer.missed),
            consumer.stream,
            consumer.name
        ))?;
    }
    Ok(())
}

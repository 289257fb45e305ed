//! `seachange consumer`: shows and manually changes the offsets of named consumers.

use std::str::FromStr;

use client::wire::{CommitRequest, ConsumerRecord, RecordsParameters};
use environment::Environment;

use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::output;

/// The subcommands of `consumer`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List the consumers, with their offsets and lag
    #[command(after_help = "Example:\n  seachange consumer list --stream ledger.transfers")]
    List(ListArguments),
    /// Show one consumer
    #[command(after_help = "Example:\n  seachange consumer show ledger.transfers audit --json")]
    Show(NamedArguments),
    /// Commit an offset, marking all earlier events as processed; creates the consumer if it does not exist
    #[command(after_help = "Example:\n  seachange consumer commit ledger.transfers audit --offset 120")]
    Commit(CommitArguments),
    /// Move a consumer to any offset; after moving back, it receives those events again
    #[command(
        after_help = "Examples:\n  seachange consumer reset ledger.transfers audit --to start\n  seachange consumer reset ledger.transfers audit --to 100"
    )]
    Reset(ResetArguments),
    /// Pin a consumer to an event version; events of later versions are downcast to it
    #[command(after_help = "Example:\n  seachange consumer pin ledger.transfers audit --event-version 1")]
    Pin {
        #[command(flatten)]
        named: NamedArguments,
        /// Event version that the consumer understands
        #[arg(long, value_name = "VERSION")]
        event_version: u16,
    },
    /// Unpin a consumer, so that it receives events as they were emitted
    #[command(after_help = "Example:\n  seachange consumer unpin ledger.transfers audit")]
    Unpin(NamedArguments),
    /// Delete a consumer
    #[command(after_help = "Example:\n  seachange consumer remove ledger.transfers audit")]
    Remove(NamedArguments),
}

/// Flags of `consumer list`.
#[derive(Debug, clap::Args)]
pub struct ListArguments {
    /// List only the consumers of this stream
    #[arg(long)]
    pub stream: Option<String>,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags that identify one consumer.
#[derive(Debug, clap::Args)]
pub struct NamedArguments {
    /// Name of the stream, such as ledger.transfers
    pub stream: String,
    /// Name of the consumer
    pub name: String,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags of `consumer commit`.
#[derive(Debug, clap::Args)]
pub struct CommitArguments {
    #[command(flatten)]
    pub named: NamedArguments,
    /// Offset of the next event to read: one more than the last processed event
    #[arg(long)]
    pub offset: u64,
    /// Fail unless this is the current offset, which detects two readers that share a name
    #[arg(long, value_name = "OFFSET")]
    pub expected: Option<u64>,
}

/// Flags of `consumer reset`.
#[derive(Debug, clap::Args)]
pub struct ResetArguments {
    #[command(flatten)]
    pub named: NamedArguments,
    /// New position of the consumer
    #[arg(long, value_name = "start|end|OFFSET")]
    pub to: Target,
}

/// A position in a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    /// The first available event.
    Start,
    /// The position after the last event.
    End,
    /// An explicit offset.
    At(u64),
}

impl FromStr for Target {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Target, &'static str> {
        match text {
            "start" => Ok(Target::Start),
            "end" => Ok(Target::End),
            number => number
                .parse()
                .map(Target::At)
                .map_err(|_| "expected start, end or an offset"),
        }
    }
}

impl Command {
    /// Runs the subcommand.
    ///
    /// # Errors
    /// Fails if the cluster rejects the request or does not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        match self {
            Command::List(arguments) => list(arguments, environment).await,
            Command::Show(arguments) => show(arguments, environment).await,
            Command::Commit(arguments) => commit(arguments, environment).await,
            Command::Reset(arguments) => reset(arguments, environment).await,
            Command::Pin { named, event_version } => pin(named, Some(event_version), environment).await,
            Command::Unpin(named) => pin(named, None, environment).await,
            Command::Remove(arguments) => remove(arguments, environment).await,
        }
    }
}

async fn list(arguments: ListArguments, environment: Environment) -> anyhow::Result<()> {
    let admin = arguments.cluster.admin(&environment)?;
    let mut consumers = admin.consumers().await?.consumers;
    if let Some(stream) = &arguments.stream {
        consumers.retain(|consumer| consumer.stream == *stream);
    }
    let if_empty = "There are no consumers: `seachange tail STREAM --consumer NAME` creates one.";
    let heading = ["stream", "consumer", "offset", "lag", "missed", "events", "last commit"];
    arguments.cluster.print_list(&consumers, if_empty, heading, |consumer| {
        [
            consumer.stream.clone(),
            consumer.name.clone(),
            output::grouped(consumer.offset),
            output::grouped(consumer.lag),
            output::grouped(consumer.missed),
            pinned_to(consumer),
            ago(consumer, &environment),
        ]
    })
}

fn pinned_to(consumer: &ConsumerRecord) -> String {
    match consumer.event_version {
        Some(version) => format!("version {version}"),
        None => "as emitted".to_owned(),
    }
}

fn ago(consumer: &ConsumerRecord, environment: &Environment) -> String {
    let seconds = environment.clock.wall_ms().saturating_sub(consumer.committed_ms) / 1000;
    match seconds {
        0..120 => format!("{seconds} s ago"),
        120..7200 => format!("{} min ago", seconds / 60),
        7200..172_800 => format!("{} h ago", seconds / 3600),
        _ => format!("{} days ago", seconds / 86_400),
    }
}

async fn show(arguments: NamedArguments, environment: Environment) -> anyhow::Result<()> {
    let NamedArguments { stream, name, cluster } = arguments;
    let admin = cluster.admin(&environment)?;
    let consumer = admin.consumer(&stream, &name).await?;
    if cluster.json {
        return output::json(&consumer);
    }
    let mut text = format!(
        "consumer {name} of stream {stream} is at offset {}, {} behind the end at {}; last commit {}",
        output::grouped(consumer.offset),
        output::grouped(consumer.lag),
        output::grouped(consumer.end),
        ago(&consumer, &environment)
    );
    if consumer.event_version.is_some() {
        text.push_str(&format!("\nit is pinned to event {}", pinned_to(&consumer)));
    }
    if consumer.missed > 0 {
        text.push_str(&format!(
            "\nit MISSED {} events, which were trimmed before it read them: the stream begins at {}\n  to \
                 continue: seachange consumer reset {stream} {name} --to start",
            output::grouped(consumer.missed),
            output::grouped(consumer.start)
        ));
    }
    output::line(text)
}

async fn commit(arguments: CommitArguments, environment: Environment) -> anyhow::Result<()> {
    let commit = CommitRequest {
        offset: arguments.offset,
        expected: arguments.expected,
        reset: false,
    };
    put(arguments.named, commit, &environment).await
}

async fn reset(arguments: ResetArguments, environment: Environment) -> anyhow::Result<()> {
    let named = arguments.named;
    let offset = match arguments.to {
        Target::At(offset) => offset,
        target @ (Target::Start | Target::End) => {
            let admin = named.cluster.admin(&environment)?;
            let streams = admin.streams().await?.streams;
            let Some(stream) = streams.iter().find(|stream| stream.name == named.stream) else {
                let what = format!("there is no stream {:?}", named.stream);
                return Err(CliError::failed(what, "seachange app show APP lists streams.").into());
            };
            if target == Target::End {
                stream.end
            } else if admin
                .stream_formats(&stream.name)
                .await
                .is_ok_and(|it| it.continues.is_some())
            {
                // The list of streams omits the records of a continued topic.
                admin
                    .stream_records(&stream.name, &RecordsParameters::default())
                    .await?
                    .start
            } else {
                stream.start
            }
        }
    };
    let commit = CommitRequest {
        offset,
        expected: None,
        reset: true,
    };
    put(named, commit, &environment).await
}

async fn put(named: NamedArguments, commit: CommitRequest, environment: &Environment) -> anyhow::Result<()> {
    let NamedArguments { stream, name, cluster } = named;
    let admin = cluster.admin(environment)?;
    let committed = admin.commit_consumer(&stream, &name, &commit).await?;
    let text = format!(
        "consumer {name} of stream {stream} is at offset {}, since index {}",
        committed.offset, committed.index
    );
    cluster.print(&committed, text)
}

async fn pin(named: NamedArguments, event_version: Option<u16>, environment: Environment) -> anyhow::Result<()> {
    let NamedArguments { stream, name, cluster } = named;
    let admin = cluster.admin(&environment)?;
    let pinned = admin.pin_consumer(&stream, &name, event_version).await?;
    if cluster.json {
        return output::json(&pinned);
    }
    let how = match pinned.event_version {
        Some(version) => format!("receives events of later versions as version {version}"),
        None => "receives events as they were emitted".to_owned(),
    };
    let index = pinned.index;
    output::line(format!("consumer {name} of stream {stream} {how}, since index {index}"))
}

async fn remove(arguments: NamedArguments, environment: Environment) -> anyhow::Result<()> {
    let NamedArguments { stream, name, cluster } = arguments;
    let admin = cluster.admin(&environment)?;
    let removed = admin.remove_consumer(&stream, &name).await?;
    let text = format!(
        "consumer {name} of stream {stream} was removed at index {}",
        removed.index
    );
    cluster.print(&removed, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn target_parses_start_end_or_offset() {
        assert_eq!("start".parse(), Ok(Target::Start));
        assert_eq!("end".parse(), Ok(Target::End));
        assert_eq!("17".parse(), Ok(Target::At(17)));
        for text in ["", "-1", "START", "1.5"] {
            assert!(text.parse::<Target>().is_err(), "{text}");
        }
    }
}

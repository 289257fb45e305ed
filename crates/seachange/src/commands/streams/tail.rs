//! `seachange tail`: prints the events of a stream, or the records of a topic's partition.

use client::wire::{Consistency, EventRecord, RecordsParameters};
use client::{Admin, Events};
use environment::{Environment, timeout};
use futures::{FutureExt, select_biased};

use super::bookmark::Bookmark;
use crate::cli::connection::ClusterFlags;
use crate::cli::interrupt::{interrupted, unless_interrupted};
use crate::cli::output;
use crate::commands::kafka::records::PartitionTail;

/// Flags of `tail`.
#[derive(Debug, clap::Args)]
#[command(after_help = AFTER_HELP)]
pub struct Arguments {
    /// Stream name, such as ledger.transfers, or with --partition the name of a plain topic
    pub stream: String,
    /// Read this partition of a plain topic
    #[arg(long, value_name = "NUMBER", conflicts_with_all = ["consumer", "event_version"])]
    pub partition: Option<u32>,
    /// Offset to start at [default: the consumer's position, or else the oldest retained event]
    #[arg(long, value_name = "OFFSET", conflicts_with = "consumer")]
    pub from: Option<u64>,
    /// Start at the first event whose timestamp is at or after this UTC time, such as 2026-12-23T13:00:00Z
    #[arg(long, value_name = "TIME", value_parser = crate::cli::quantity::time_ms, conflicts_with_all = ["from", "consumer"])]
    pub since: Option<u64>,
    /// Read the contacted node's local state, which may be out of date, without confirming with the leader
    #[arg(long, conflicts_with = "consumer")]
    pub stale: bool,
    /// Maximum number of events to print
    #[arg(long)]
    pub limit: Option<u64>,
    /// Keep printing new events as they arrive
    #[arg(long)]
    pub follow: bool,
    /// Resume from this consumer's position; a new consumer starts at the oldest retained event
    #[arg(long, value_name = "NAME")]
    pub consumer: Option<String>,
    /// Downcast newer events to this version [default: the version that the consumer is pinned to]
    #[arg(long, value_name = "VERSION")]
    pub event_version: Option<u16>,
    /// Whether to commit the consumer's position after printing events
    #[arg(long, value_enum, default_value_t = Commit::Auto, requires = "consumer")]
    pub commit: Commit,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

const AFTER_HELP: &str = "\
Examples:
  seachange tail ledger.transfers --from 0 --limit 10
  seachange tail ledger.transfers --follow --consumer audit
  seachange tail ledger.transfers --since 2026-12-23T13:00:00Z
  seachange tail orders --partition 0 --follow

With --consumer, each event is printed at least once. The position is committed after events have been printed and flushed:
every 1,000 events or every second, at the end, and on Ctrl-C. If tail is killed, it repeats the last few events when it
resumes. If its output is closed, as by `head`, it commits nothing further; use --limit instead. To commit an event only
after processing it, read with --commit none and run `seachange consumer commit` yourself.";

/// When to commit a consumer's position.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Commit {
    /// Commit printed events every 1,000 events or every second, at the end, and on Ctrl-C
    Auto,
    /// Never commit; use `seachange consumer commit` instead
    None,
}

impl Arguments {
    /// Prints one event per line: its offset, key and value, or a JSON object with `--json`.
    ///
    /// # Errors
    /// The stream does not exist, the cluster did not respond, or another client moved the consumer.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin(&environment)?;
        if let Some(partition) = self.partition {
            let tail = PartitionTail {
                topic: &self.stream,
                partition,
                start: self.start(),
                limit: self.limit,
                follow: self.follow,
                is_json: self.cluster.json,
            };
            return tail.run(&environment, &admin).await;
        }
        let bookmark = match &self.consumer {
            Some(name) => Some(Bookmark::open(&environment, &admin, &self.stream, name).await?),
            None => None,
        };
        let from = self.first_offset(&admin).await?;
        let from = from.or(bookmark.as_ref().and_then(Bookmark::committed_offset));
        let events = match from {
            Some(from) => admin.events(&self.stream, from, self.follow),
            None => admin.events_from_start(&self.stream, self.follow),
        };
        let pin = bookmark.as_ref().and_then(Bookmark::event_version);
        let events = events
            .in_version(self.event_version.or(pin))
            .with_consistency(self.start().consistency);
        match bookmark.filter(|_| self.commit == Commit::Auto) {
            Some(bookmark) => self.print_and_commit(&environment, events, bookmark).await,
            None => self.print(events).await,
        }
    }

    fn start(&self) -> RecordsParameters {
        let mut start = RecordsParameters::default();
        (start.from, start.since_ms) = (self.from, self.since);
        if self.stale {
            start.consistency = Consistency::Stale;
        }
        start
    }

    /// Returns the offset in the stream that `--from` or `--since` selects.
    async fn first_offset(&self, admin: &Admin) -> anyhow::Result<Option<u64>> {
        if self.since.is_none() {
            return Ok(self.from);
        }
        let mut start = self.start();
        start.limit = Some(1);
        Ok(Some(admin.stream_records(&self.stream, &start).await?.from))
    }

    async fn print(&self, mut events: Events) -> anyhow::Result<()> {
        let mut left = self.limit.unwrap_or(u64::MAX);
        while left > 0
            && let Some(event) = events.next().await?
        {
            left -= 1;
            self.show(&event)?;
        }
        Ok(())
    }

    async fn print_and_commit(
        &self,
        environment: &Environment,
        events: Events,
        mut bookmark: Bookmark,
    ) -> anyhow::Result<()> {
        let end = {
            let work = self.print_with(environment, events, &mut bookmark).fuse();
            let stop = interrupted().fuse();
            futures::pin_mut!(work, stop);
            select_biased! {
                done = work => done,
                // An interrupt is the normal way to end `--follow`.
                stopped = stop => stopped,
            }
        };
        // Events written to a closed pipe may not have been read, so they are not committed.
        if end.as_ref().is_err_and(|error| error.is::<std::io::Error>()) {
            return end;
        }
        let committed = unless_interrupted(bookmark.commit()).await;
        end.and(committed)
    }

    /// Prints events, and commits the position whenever a commit is due.
    async fn print_with(
        &self,
        environment: &Environment,
        mut events: Events,
        bookmark: &mut Bookmark,
    ) -> anyhow::Result<()> {
        let mut left = self.limit.unwrap_or(u64::MAX);
        while left > 0 {
            let next = match bookmark.due_in() {
                None => events.next().await,
                Some(wait) if wait.is_zero() => {
                    bookmark.commit().await?;
                    continue;
                }
                Some(wait) => match timeout(environment, wait, events.next()).await {
                    Ok(next) => next,
                    Err(_) => continue,
                },
            };
            let Some(event) = next? else {
                break;
            };
            left -= 1;
            self.show(&event)?;
            bookmark.mark_processed(event.offset);
        }
        Ok(())
    }

    fn show(&self, event: &EventRecord) -> anyhow::Result<()> {
        if self.cluster.json {
            return output::json(event);
        }
        let key = event.key.as_deref().map(output::text).unwrap_or_default();
        output::line(format!("{}\t{key}\t{}", event.offset, output::text(&event.value)))
    }
}

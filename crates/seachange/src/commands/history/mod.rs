//! `seachange log`: lists an application's past commands, with the rows that they changed.

mod as_of;
mod point;
mod record;
mod source;

use std::collections::VecDeque;

use environment::Environment;
use machine::Index;
use serde_json::json;

pub(crate) use self::as_of::{AsOf, Range};
pub(crate) use self::point::Point;
use self::record::Record;
pub(crate) use self::record::{describe, with_content};
pub(crate) use self::source::{BackupFlags, History};
use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::interrupt::unless_interrupted;
use crate::cli::output;

/// Flags of `log`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  seachange log ledger --row accounts/ada
  seachange log ledger --command transfer --limit 5 --json

The command replays a temporary copy of the leader's log, and requires the permission `backup`. Its output contains payloads.")]
pub struct Arguments {
    /// Name of the application
    app: String,
    /// Start at this log index, or at this time, such as 2027-01-08T14:00:00Z [default: the start of the retained history]
    #[arg(long, value_name = "INDEX|TIME")]
    since: Option<Point>,
    /// End at this log index or time
    #[arg(long, value_name = "INDEX|TIME")]
    until: Option<Point>,
    /// List only the commands with this name
    #[arg(long, value_name = "NAME")]
    command: Option<String>,
    /// List only the commands of this principal
    #[arg(long, value_name = "NAME")]
    principal: Option<String>,
    /// List only the changes of this row
    #[arg(long, value_name = "TABLE/KEY", value_parser = row)]
    row: Option<(String, String)>,
    /// Number of the latest records to list
    #[arg(long, default_value_t = 100, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    /// List all records
    #[arg(long, conflicts_with = "limit")]
    all: bool,
    #[command(flatten)]
    cluster: ClusterFlags,
    #[command(flatten)]
    source: BackupFlags,
}

fn row(text: &str) -> Result<(String, String), &'static str> {
    let (table, key) = text.split_once('/').ok_or("expected TABLE/KEY, as in accounts/ada")?;
    Ok((table.to_owned(), key.to_owned()))
}

impl Arguments {
    /// Prints the range that was searched, and the matching records in log order.
    ///
    /// # Errors
    /// Fails if the history does not reach back to `--since`, or cannot be replayed.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        unless_interrupted(self.list(&environment)).await
    }

    async fn list(&self, environment: &Environment) -> anyhow::Result<()> {
        let after = self.since.map(Point::previous);
        let mut history = History::open(&self.cluster, Some(&self.source), after, environment).await?;
        if let Some(after) = after {
            history.advance_to(after).await?;
        }
        let start = (history.replay.applied(), history.replay.time());
        let (mut found, mut omitted, mut active, mut has_table) = (VecDeque::new(), 0u64, None, false);
        history.replay.observe(&self.app);
        loop {
            match history.replay.catalog().applications.get(&self.app) {
                Some(application) => {
                    active = application.active;
                    has_table |= self
                        .row
                        .as_ref()
                        .is_none_or(|(table, _)| application.tables.contains_key(table));
                }
                // The application has been purged, or is not installed yet.
                None => (found, omitted, has_table) = (VecDeque::new(), 0, false),
            }
            let Some(step) = history.step().await? else { break };
            let writes = std::mem::take(&mut history.replay.observer().writes);
            if self.until.is_none_or(|until| !until.precedes(step.index, step.time)) {
                found.extend(
                    record::records(&step, &self.app, active, writes)
                        .into_iter()
                        .filter(|it| self.matches(it)),
                );
            }
            while !self.all && found.len() > self.limit as usize {
                omitted += u64::from(found.pop_front().is_some());
            }
        }
        if !history.replay.catalog().applications.contains_key(&self.app) {
            return Err(CliError::failed(format!("there is no application {}", self.app), "")
                .with_code("unknown_application")
                .into());
        }
        if let Some((table, _)) = self.row.as_ref().filter(|_| !has_table) {
            return Err(CliError::failed(format!("{} has no table {table}", self.app), "")
                .with_code("unknown_table")
                .into());
        }
        self.print_range(&history, start.0, start.1.0, omitted)?;
        found.iter().try_for_each(|it| {
            if self.cluster.json {
                output::json(&it.json()?)
            } else {
                output::line(it.text())
            }
        })
    }

    fn matches(&self, record: &Record) -> bool {
        let command = record.command.as_ref().map(|(request, _)| &request.command);
        let changes = |(table, key): &(String, String)| {
            record
                .rows()
                .iter()
                .any(|it| it.table == *table && it.key == key.as_bytes())
        };
        self.command.as_ref().is_none_or(|name| command == Some(name))
            && self
                .principal
                .as_deref()
                .is_none_or(|name| record.principal() == Some(name))
            && self.row.as_ref().is_none_or(changes)
    }

    fn print_range(&self, history: &History, start: Index, start_ms: u64, omitted: u64) -> anyhow::Result<()> {
        let (last, last_ms) = (history.replay.applied().0, history.replay.time().0);
        if self.cluster.json {
            return output::json(
                &json!({"what": "range", "after": start.0, "after_ms": start_ms, "last": last, "last_ms": last_ms, "omitted": omitted}),
            );
        }
        let from = match start {
            Index(0) => "the cluster's first entry".to_owned(),
            _ => format!("entry {} (after {})", start.next(), output::date(start_ms)),
        };
        output::progress(format!(
            "The history from {from} to entry {last} ({}) was replayed.",
            output::date(last_ms)
        ));
        if omitted > 0 {
            output::progress(format!(
                "{omitted} earlier records are omitted: raise --limit, or add --all."
            ));
        }
        Ok(())
    }
}

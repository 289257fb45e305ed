//! `seachange watch`: prints the rows of a table, followed by every change to them.

use client::wire::{Code, RowChange, RowChangesParameters};
use client::{Admin, RowChanges};
use environment::Environment;

use super::get::Layout;
use crate::cli::connection::ClusterFlags;
use crate::cli::output;

/// Flags of `watch`.
#[derive(Debug, clap::Args)]
#[command(after_help = AFTER_HELP)]
pub struct Arguments {
    /// Application name
    pub app: String,
    /// Table name
    pub table: String,
    /// Watch only keys with this prefix
    #[arg(long)]
    pub prefix: Option<String>,
    /// Print changes from this log index onwards, without the initial rows
    #[arg(long, value_name = "INDEX", conflicts_with = "cursor")]
    pub from: Option<u64>,
    /// Resume after the record with this cursor (shown by --json)
    #[arg(long)]
    pub cursor: Option<String>,
    /// Exit after the latest change instead of waiting for more
    #[arg(long)]
    pub once: bool,
    /// Disable the table's feed, so that its changes are no longer retained
    #[arg(long, conflicts_with_all = ["prefix", "from", "cursor", "once", "app_version"], alias = "off")]
    pub disable_feed: bool,
    #[command(flatten)]
    pub layout: Layout,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

const AFTER_HELP: &str = "\
Examples:
  seachange watch ledger accounts --prefix a
  seachange watch ledger accounts --from 1200 --once --json

Prints the log index, key and document of each row, and then the same for each change, with the command that made it. A deleted row
has no document. Watching a table for the first time enables its feed. From then on, its changes are retained for as long as stream
events are, and each row write costs slightly more. Use --disable-feed to disable it.";

impl Arguments {
    /// Prints rows and changes until interrupted.
    ///
    /// # Errors
    /// The table does not exist, the requested changes are no longer retained, or the cluster did not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let admin = self.layout.select(self.cluster.admin(&environment)?, &self.app);
        if self.disable_feed {
            let switched = admin.switch_feed(&self.app, &self.table, false).await?;
            let text = format!(
                "Disabled the feed of table {}. Its changes are no longer retained.",
                self.table
            );
            return self.cluster.print(&switched, text);
        }
        let mut changes = self.changes(&admin);
        let mut next = changes.next().await;
        // When resuming, a disabled feed is not enabled automatically, because the user must be told that changes were
        // missed.
        let begins = self.from.is_none() && self.cursor.is_none();
        if begins && next.as_ref().is_err_and(|error| error.code() == Code::FeedOff) {
            admin.switch_feed(&self.app, &self.table, true).await?;
            changes = self.changes(&admin);
            next = changes.next().await;
        }
        while let Some(change) = next? {
            self.print(&change)?;
            next = changes.next().await;
        }
        Ok(())
    }

    fn changes(&self, admin: &Admin) -> RowChanges {
        let parameters = RowChangesParameters {
            from: self.from,
            cursor: self.cursor.clone(),
            prefix: self.prefix.clone(),
            follow: !self.once,
        };
        admin.row_changes(&self.app, &self.table, parameters)
    }

    fn print(&self, change: &RowChange) -> anyhow::Result<()> {
        if self.cluster.json {
            return output::json(change);
        }
        let Some(row) = &change.row else {
            return Ok(());
        };
        let document = row.document.as_ref().map(|(_, document)| output::text(document));
        let command = change.by.as_ref().map(|by| output::one_line(&by.command));
        let command = command.map(|command| format!("\t{command}"));
        output::line(format!(
            "{}\t{}\t{}{}",
            change.index,
            output::text(&row.key),
            document.unwrap_or_default(),
            command.unwrap_or_default()
        ))
    }
}

//! `seachange app remainders`: lists and purges the values that conversions and moves have retained.

use std::time::Duration;

use client::Admin;
use client::wire::{PurgeRemaindersRequest, RemainderParameters, RemainderValue};
use environment::{Environment, timeout};

use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::output;

/// The time that `app show` waits for the summary, which needs a quorum unlike the rest of its output.
const SUMMARY_TIME_MAX: Duration = Duration::from_secs(2);

/// Flags of `app remainders`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  seachange app remainders ledger
  seachange app remainders ledger accounts
  seachange app remainders ledger --purge displaced --permanent")]
pub struct Arguments {
    /// Name of the application
    pub app: String,
    /// Table whose values to list or purge; without it, all tables are summarized or purged
    pub table: Option<String>,
    /// Delete the values of reverted versions, the values that another version has overwritten, or both
    #[arg(long, value_enum, value_name = "VALUES")]
    pub purge: Option<Selection>,
    /// Confirm that the values are to be deleted permanently
    #[arg(long, requires = "purge")]
    pub permanent: bool,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// The values that a purge deletes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Selection {
    Reverted,
    Displaced,
    All,
}

impl Arguments {
    /// Lists or purges the remainders.
    ///
    /// # Errors
    /// Fails if a purge lacks `--permanent`, or if the cluster rejects the request or does not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin(&environment)?;
        match (self.purge, &self.table) {
            (Some(selection), _) => self.purge(&admin, selection, &environment).await,
            (None, Some(table)) => self.print_values(&admin, table).await,
            (None, None) => self.print_summary(&admin).await,
        }
    }

    async fn print_summary(&self, admin: &Admin) -> anyhow::Result<()> {
        let list = admin.remainders(&self.app).await?;
        let if_empty = format!("{} has no remainders.", self.app);
        if admin
            .internal_commands(&self.app)
            .await
            .is_ok_and(|it| it.has_open_steps)
        {
            output::progress(format!(
                "note: an open migration also retains the old tables. To see what finalizing would discard from them, name a \
                 table, or run `seachange change finalize {} --dry-run`.",
                self.app
            ));
        }
        let heading = ["table", "version", "purpose", "count", "bytes", "rewritten"];
        self.cluster
            .print_list(&list.remainders, &if_empty, heading, |summary| {
                [
                    summary.table.clone(),
                    summary.version.map(|version| version.to_string()).unwrap_or_default(),
                    summary.purpose.clone(),
                    output::grouped(summary.count),
                    output::grouped(summary.bytes),
                    output::grouped(summary.rewritten),
                ]
            })
    }

    async fn print_values(&self, admin: &Admin, table: &str) -> anyhow::Result<()> {
        let mut parameters = RemainderParameters::default();
        loop {
            let page = admin.remainder_values(&self.app, table, &parameters).await?;
            for value in &page.values {
                self.cluster.print(value, output::one_line(&describe_value(value)))?;
            }
            if page.next.is_none() {
                return Ok(());
            }
            parameters.cursor = page.next;
        }
    }

    async fn purge(&self, admin: &Admin, selection: Selection, environment: &Environment) -> anyhow::Result<()> {
        let kind = match selection {
            Selection::Reverted => "reverted",
            Selection::Displaced => "displaced",
            Selection::All => "reverted and displaced",
        };
        let values = match &self.table {
            Some(table) => format!("the {kind} values of table {table} of {}", self.app),
            None => format!("the {kind} values of {}", self.app),
        };
        if !self.permanent {
            let what = format!("a purge permanently deletes {values}");
            return Err(CliError::usage(what, "To confirm, add --permanent.").into());
        }
        let mut request = PurgeRemaindersRequest::default();
        request.table = self.table.clone();
        request.reverted = selection != Selection::Displaced;
        request.displaced = selection != Selection::Reverted;
        let purged = admin.purge_remainders(&self.app, &request).await?;
        let remaining = describe_application(admin, &self.app, environment).await;
        let text = format!("{values} were purged at index {}{remaining}", purged.index);
        self.cluster.print(&purged, text)
    }
}

fn describe_value(value: &RemainderValue) -> String {
    let content = value
        .value
        .as_deref()
        .map_or_else(|| "(absent)".to_owned(), output::text);
    let rewritten = if value.is_rewritten { ", row rewritten" } else { "" };
    format!(
        "{}  {}  {content}  ({}, table {} of version {}{rewritten})",
        output::text(&value.key),
        field_name(&value.pointer),
        value.purpose,
        value.table,
        value.version
    )
}

/// Formats a JSON pointer, which is empty for a whole document.
pub(super) fn field_name(pointer: &str) -> &str {
    if pointer.is_empty() { "(whole row)" } else { pointer }
}

/// Returns the line of `app show` that counts the remainders. It is empty if the count is zero or unavailable.
pub(super) async fn describe_application(admin: &Admin, app: &str, environment: &Environment) -> String {
    let summaries = match timeout(environment, SUMMARY_TIME_MAX, admin.remainders(app)).await {
        Ok(Ok(list)) if !list.remainders.is_empty() => list.remainders,
        _ => return String::new(),
    };
    let count = output::grouped(summaries.iter().map(|summary| summary.count).sum());
    let bytes = output::grouped(summaries.iter().map(|summary| summary.bytes).sum());
    format!("\nremainders: {count} ({bytes} bytes); to list them: seachange app remainders {app}")
}

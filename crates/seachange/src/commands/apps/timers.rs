//! `seachange app timers`: lists, retries and cancels failed timers, and ends a hold.

use client::Admin;
use client::wire::{ApplicationUsage, Code, Rows, TimerKeys, TimersParameters};
use environment::Environment;
use machine::TimerAction;
use machine::limits::TIMER_RETRY_BATCH_MAX;

use crate::cli::connection::{ClusterFlags, explain};
use crate::cli::exit::CliError;
use crate::cli::output;

/// Subcommands of `app timers`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List the timers whose command failed, with their payloads and the time of the next retry
    #[command(after_help = "Example:\n  seachange app timers failed ledger")]
    Failed(ListArguments),
    /// Retry failed timers now
    #[command(after_help = "Example:\n  seachange app timers retry ledger dunning/ada")]
    Retry(Selection),
    /// Delete failed timers permanently
    #[command(after_help = "Example:\n  seachange app timers cancel ledger dunning/ada")]
    Cancel(Selection),
    /// Run the timers and calls that are held after a stopped migration or a reopening
    #[command(after_help = "Example:\n  seachange app timers resume-held ledger")]
    ResumeHeld(ListArguments),
    /// Delete the held timers and calls permanently
    #[command(after_help = "Example:\n  seachange app timers cancel-held ledger")]
    CancelHeld(ListArguments),
}

/// Arguments of the subcommands that apply to a whole application.
#[derive(Debug, clap::Args)]
pub struct ListArguments {
    /// Name of the application
    pub app: String,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Arguments of `app timers retry` and `app timers cancel`.
#[derive(Debug, clap::Args)]
pub struct Selection {
    /// Name of the application
    pub app: String,
    /// The key of the failed timer
    #[arg(required_unless_present = "all", conflicts_with = "all")]
    pub key: Option<String>,
    /// Select all failed timers of the application
    #[arg(long)]
    pub all: bool,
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
            Command::Failed(arguments) => arguments.run(&environment).await,
            Command::Retry(selection) => selection.run(TimerAction::Retry, &environment).await,
            Command::Cancel(selection) => selection.run(TimerAction::Cancel, &environment).await,
            Command::ResumeHeld(arguments) => arguments.end_hold(false, &environment).await,
            Command::CancelHeld(arguments) => arguments.end_hold(true, &environment).await,
        }
    }
}

impl ListArguments {
    async fn end_hold(self, cancels: bool, environment: &Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin(environment)?;
        loop {
            let (resolved, verb) = if cancels {
                (admin.cancel_held_timers(&self.app).await?, "cancelled")
            } else {
                (admin.resume_held_timers(&self.app).await?, "resumed")
            };
            if resolved.done {
                let text = format!("the held timers and calls of {} were {verb}", self.app);
                return self.cluster.print(&resolved, text);
            }
        }
    }

    async fn run(self, environment: &Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin(environment)?;
        let page = async |parameters: &TimersParameters| admin.failed_timers(&self.app, parameters).await;
        print_all(self.cluster.json, page).await
    }
}

/// Prints a list of timers, which `page` reads one page at a time.
pub(super) async fn print_all(
    json: bool,
    page: impl AsyncFn(&TimersParameters) -> Result<Rows, client::Error>,
) -> anyhow::Result<()> {
    let mut parameters = TimersParameters::default();
    loop {
        let page = page(&parameters).await?;
        page.rows.iter().try_for_each(|row| output::row(json, row))?;
        if page.next.is_none() {
            return Ok(());
        }
        parameters.cursor = page.next;
    }
}

impl Selection {
    async fn run(self, action: TimerAction, environment: &Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin(environment)?;
        let count = match &self.key {
            Some(key) => {
                if let Err(error) = self.send(&admin, action, &TimerKeys::new([key])).await {
                    return Err(self.explain_failure(&admin, error).await.into());
                }
                1
            }
            None => self.send_all(&admin, action).await?,
        };
        if self.cluster.json {
            let result = serde_json::json!({"application": self.app, "action": action.name(), "timers": count});
            return output::json(&result);
        }
        let done = match action {
            TimerAction::Retry | TimerAction::ResumeHeld => "scheduled for an immediate retry",
            TimerAction::Cancel | TimerAction::CancelHeld => "cancelled",
        };
        output::line(format!("failed timers of {} {done}: {count}", self.app))
    }

    /// Converts a client error to a CLI error. The remedy for `not_found` suggests a newer node, so it is omitted if
    /// this node can list failed timers, in which case the timer's key is unknown.
    async fn explain_failure(&self, admin: &Admin, error: client::Error) -> CliError {
        let parameters = TimersParameters {
            limit: Some(1),
            ..TimersParameters::default()
        };
        let is_unknown_key =
            error.code() == Code::NotFound && admin.failed_timers(&self.app, &parameters).await.is_ok();
        let mut cli_error = explain(error);
        if is_unknown_key {
            cli_error.remedy.clear();
        }
        cli_error
    }

    /// Applies the action to every failed timer, one page at a time, and returns their number.
    async fn send_all(&self, admin: &Admin, action: TimerAction) -> Result<usize, client::Error> {
        let mut parameters = TimersParameters {
            limit: Some(TIMER_RETRY_BATCH_MAX),
            ..TimersParameters::default()
        };
        let mut count = 0;
        loop {
            let page = admin.failed_timers(&self.app, &parameters).await?;
            if !page.rows.is_empty() {
                let keys = TimerKeys::new(page.rows.iter().map(|row| &row.key));
                match self.send(admin, action, &keys).await {
                    Ok(()) => count += page.rows.len(),
                    // These timers have succeeded or been replaced since they were listed.
                    Err(error) if error.code() == Code::NotFound => {}
                    Err(error) => return Err(error),
                }
            }
            if page.next.is_none() {
                return Ok(count);
            }
            parameters.cursor = page.next;
        }
    }

    async fn send(&self, admin: &Admin, action: TimerAction, keys: &TimerKeys) -> Result<(), client::Error> {
        match action {
            TimerAction::Retry | TimerAction::ResumeHeld => admin.retry_timers(&self.app, keys).await.map(drop),
            TimerAction::Cancel | TimerAction::CancelHeld => admin.cancel_timers(&self.app, keys).await.map(drop),
        }
    }
}

/// Returns the section of `app show --usage` that counts pending timers, or an empty string if there are none.
pub(super) fn describe_pending(usage: &ApplicationUsage) -> String {
    if usage.timers.is_empty() {
        return String::new();
    }
    let bound = if usage.timers_truncated { "at least " } else { "" };
    let rows = usage.timers.iter().map(|timers| {
        let pending = format!("{bound}{}", output::grouped(timers.pending));
        [timers.command.clone(), timers.version.to_string(), pending]
    });
    format!("\n\n{}", output::table(["command", "version", "pending timers"], rows))
}

//! `seachange app remove` and `app purge`: take an application out of service, and delete its data or that of a dropped
//! table.

use environment::Environment;

use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::waiter::Waiter;
use crate::cli::{confirmation, output};

/// Flags of `app remove`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange app remove flights --reason 'moved to another cluster'")]
pub struct RemoveArguments {
    /// Name of the application
    pub app: String,
    /// Reason for the removal, which is recorded
    #[arg(long)]
    pub reason: Option<String>,
    /// Do not ask for confirmation on a terminal
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags of `app purge`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  seachange app purge flights --permanent
  seachange app purge flights --table delays --permanent")]
pub struct PurgeArguments {
    /// Name of the application; it must have been removed, unless --table is given
    pub app: String,
    /// Delete only this table's rows; the active version must not declare the table
    #[arg(long, value_name = "TABLE")]
    pub table: Option<String>,
    /// Confirm that the data is to be deleted permanently
    #[arg(long, alias = "for-good")]
    pub permanent: bool,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

impl RemoveArguments {
    /// Removes the application.
    ///
    /// # Errors
    /// Fails if the user does not confirm, or if the cluster rejects the request or does not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let question = format!(
            "{} will stop serving requests, and its data is kept. Remove it?",
            self.app
        );
        if !self.yes && !confirmation::prompt(&question)? {
            return Err(CliError::failed("nothing was removed", "")
                .with_code("not_confirmed")
                .into());
        }
        let admin = self.cluster.admin(&environment)?;
        let removed = admin.remove_app(&self.app, self.reason).await?;
        if self.cluster.json {
            return output::json(&removed);
        }
        let (app, index) = (&self.app, removed.index);
        output::line(format!("{app} is out of service since index {index}; its data is kept"))?;
        output::line(format!(
            "to restore: seachange app install DIRECTORY    to delete the data: seachange app purge {app} \
                 --permanent"
        ))
    }
}

impl PurgeArguments {
    /// Deletes the data in batches until none is left.
    ///
    /// # Errors
    /// Fails without `--permanent`, or if the cluster rejects the request or does not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        if !self.permanent {
            let what = match &self.table {
                Some(table) => format!("a purge permanently deletes all rows of table {table} of {}", self.app),
                None => format!(
                    "a purge permanently deletes all rows, events and consumers of {}",
                    self.app
                ),
            };
            return Err(CliError::usage(what, "To confirm, add --permanent.").into());
        }
        let admin = self.cluster.admin(&environment)?;
        let (accepted, check) = ("the purge has started".to_owned(), "seachange app list".to_owned());
        let waiter = Waiter::start(&admin, &environment, accepted, check).await;
        let mut steps = 0_u64;
        loop {
            steps += 1;
            let purged = match admin.purge_with_warnings(&self.app, self.table.as_deref()).await {
                Err(error) if steps > 1 => return Err(waiter.explain(error)),
                result => result?,
            };
            if !purged.gone {
                continue;
            }
            for warning in purged.warnings.iter().filter(|_| !self.cluster.json) {
                output::progress(format!("warning: {}", output::one_line(warning)));
            }
            if self.cluster.json {
                return output::json(&purged);
            }
            let what = match &self.table {
                Some(table) => format!("table {table} of {}", self.app),
                None => self.app.clone(),
            };
            let plural = if steps == 1 { "" } else { "s" };
            return output::line(format!("{what} was purged in {} step{plural}", output::grouped(steps)));
        }
    }
}

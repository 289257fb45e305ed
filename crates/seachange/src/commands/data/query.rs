//! `seachange query`: runs a read-only query of an application.

use client::wire::QueryOutcome;
use environment::Environment;

use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::output;
use crate::commands::tables::get::Freshness;

/// Flags of `query`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange query ledger total")]
pub struct Arguments {
    /// Name of the application
    pub app: String,
    /// Name of the query
    pub query: String,
    /// Payload of the query, in the format that the application expects
    #[arg(default_value = "")]
    pub payload: String,
    #[command(flatten)]
    pub freshness: Freshness,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

impl Arguments {
    /// Prints the result, or with `--json` the result and its index.
    ///
    /// # Errors
    /// Fails if the application refuses the query, or if the cluster does not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin(&environment)?;
        let consistency = self.freshness.consistency();
        let request = admin.query(&self.app, &self.query, self.payload.into_bytes(), consistency);
        let reply = request.await?;
        if self.cluster.json {
            output::json(&reply)?;
        } else if reply.outcome == QueryOutcome::Answered {
            output::line(output::whole_text(&reply.answer))?;
        }
        match reply.outcome {
            QueryOutcome::Answered => Ok(()),
            QueryOutcome::Refused => {
                let reason = output::text(&reply.answer);
                let what = format!("{} refused the query: {reason}", self.app);
                Err(CliError::failed(what, "").with_code("refused").into())
            }
        }
    }
}

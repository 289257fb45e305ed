//! `seachange verify`: checks all data on a node's disk, and compares the members' digests.

use client::wire::VerifyReport;
use environment::Environment;

use crate::cli::connection::{ClusterFlags, Probe};
use crate::cli::exit::CliError;
use crate::cli::long_request;
use crate::cli::output;

/// Flags of `verify`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange verify --at 127.0.0.1:7072

Nodes also run this check periodically (serve --scrub-interval). A node that finds corruption stops serving and is rebuilt.
After the check, all members compare their data. The exit code is 1 if any member differs.")]
pub struct Arguments {
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

impl Arguments {
    /// Runs the check and prints the result.
    ///
    /// # Errors
    /// The check found a problem, or the node did not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin_with_timeout(&environment, long_request::TIMEOUT)?;
        let at = self.cluster.at.first().map_or("", String::as_str);
        let verified = self.cluster.with_probe(
            Probe::Alive,
            at,
            &environment,
            long_request::post(&admin, &environment, "/v1/verify"),
        );
        let verified: VerifyReport = verified.await?;
        let problems = verified.troubles.join("; ");
        self.cluster.print(&verified, describe(&verified))?;
        let remedy = "See docs/runbooks/diverged-node.md for how to handle diverged nodes.";
        anyhow::ensure!(problems.is_empty(), CliError::failed(problems, remedy));
        Ok(())
    }
}

fn describe(verified: &VerifyReport) -> String {
    let repairs: String = verified.repairs.iter().map(|repair| format!("{repair}\n")).collect();
    format!(
        "{repairs}node {} has {} rows as of entry {}, and all data on its disk passed verification",
        verified.name,
        output::grouped(verified.rows),
        output::grouped(verified.index)
    )
}

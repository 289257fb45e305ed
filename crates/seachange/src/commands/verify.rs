//! `seachange verify`: checks all data on a node's disk, and compares the members' digests.

use std::time::Duration;

use client::wire::VerifyRecord;
use environment::Environment;

use crate::connection::{ClusterFlags, Sign};
use crate::exit::Stopped;
use crate::output;

/// Flags of `verify`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange verify --at 127.0.0.1:7072

A node does so by itself from time to time (serve --scan-seconds). One that finds damage stops serving and is rebuilt.
Then all members say what they hold: the exit code is 1 where one of them differs.")]
pub struct Arguments {
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Timeout for the check, which reads all of the node's data.
const VERIFY_TIME_MAX: Duration = Duration::from_secs(3600);

impl Arguments {
    /// Runs the check and prints the result.
    ///
    /// # Errors
    /// The check found a problem, or the node did not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let admin = self.cluster.patient_admin(&environment, VERIFY_TIME_MAX)?;
        let at = self.cluster.at.first().map_or("", String::as_str);
        let verified = self
            .cluster
            .while_it_shows(Sign::Lives, at, &environment, admin.verify())
            .await?;
        let troubles = verified.troubles.join("; ");
        if self.cluster.json {
            output::json(&verified)?;
        } else {
            output::line(told(&verified))?;
        }
        match troubles.is_empty() {
            true => Ok(()),
            false => Err(Stopped::failed(
                troubles,
                "docs/runbooks/diverged-node.md says what to do about nodes that differ.",
            )
            .into()),
        }
    }
}

fn told(verified: &VerifyRecord) -> String {
    format!(
        "node {} holds {} rows as of entry {}, and everything on its disk is as it should be",
        verified.name,
        output::grouped(verified.rows),
        output::grouped(verified.index)
    )
}

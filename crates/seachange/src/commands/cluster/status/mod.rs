//! `seachange status`: shows the state of the cluster, querying each member directly.

mod text;
mod timers;
mod view;

use client::Admin;
use environment::Environment;

use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::output;
use view::{MemberView, View};

/// Flags of `status`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange status

The last line reports that the cluster is healthy, or lists its problems.")]
pub struct Arguments {
    /// Exit with status 1 if the cluster is unhealthy
    #[arg(long)]
    pub check: bool,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

impl Arguments {
    /// Prints the cluster's state as reported by its members, as text or as one JSON object.
    ///
    /// # Errors
    /// No node responded, or `--check` was given and the cluster is unhealthy.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin(&environment)?;
        let view = View::gather(&admin, &environment).await?;
        if self.cluster.json {
            output::json(&view)?;
        } else {
            output::line(text::describe(&view))?;
        }
        if self.check && !view.ok {
            return Err(CliError::failed(view.wrongs.join("; "), "")
                .with_code("not_well")
                .into());
        }
        Ok(())
    }
}

/// Returns the problems that `status --check` finds, except timer problems.
///
/// # Errors
/// No node responded.
pub async fn problems(admin: &Admin, environment: &Environment) -> anyhow::Result<Vec<String>> {
    Ok(View::gather(admin, environment).await?.obstacles())
}

/// Returns a member that has applied `entry`, or an unreachable voter that may have, if there is one.
///
/// # Errors
/// No node responded.
pub(crate) async fn member_past(
    admin: &Admin,
    environment: &Environment,
    entry: u64,
) -> anyhow::Result<Option<MemberView>> {
    let members = View::gather(admin, environment).await?.members.into_iter();
    let past = |member: &MemberView| member.applied.map_or(member.voter, |applied| applied >= entry);
    Ok(members.into_iter().find(past))
}

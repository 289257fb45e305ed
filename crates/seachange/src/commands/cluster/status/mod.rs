//! `seachange status`: shows the state and health of the cluster.

mod text;
mod topology;
mod view;

use environment::Environment;
pub use server::operator::health::{member_past, problems};

use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use view::View;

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
        self.cluster.print(&view, text::describe(&view))?;
        if self.check && !view.ok {
            return Err(CliError::failed(view.problems.join("; "), "")
                .with_code("not_well")
                .into());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use client::wire::{FailedTimers, HealthCode, NodeProblem, TimerBacklog};
    use server::operator::health::blocks_restart;

    use crate::commands::cluster::health::tests::{report, stop};

    #[test]
    fn timers_and_notices_do_not_block_restarts() {
        let report = report(|it| {
            stop(it, 1);
            it.timer_backlog = TimerBacklog::new(1, u64::MAX);
            it.failed_timers = Some(vec![FailedTimers::new("alarm".into(), 1, false)]);
            it.first.log_ahead_ms = 3_600_000;
        });
        let blocking: Vec<bool> = report.findings.iter().map(blocks_restart).collect();
        assert_eq!(blocking, [true, false, false, false]);
    }

    #[test]
    fn expiring_credentials_do_not_block_restarts() {
        for code in [
            HealthCode::CertificateExpiring,
            HealthCode::CaExpiring,
            HealthCode::TokenExpiring,
        ] {
            let report = report(|it| {
                it.members[0].status.as_mut().unwrap().notices = vec![NodeProblem::new(code, "soon".into())]
            });
            assert!(!report.ok && !blocks_restart(&report.findings[0]), "{code:?}");
        }
    }
}

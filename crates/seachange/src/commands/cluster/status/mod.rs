//! `seachange status`: shows the state and health of the cluster.

mod text;
mod view;

use client::Admin;
use client::wire::{HealthCode, HealthFinding, HealthReport, HealthSeverity, MemberHealth};
use environment::Environment;

use super::health;
use crate::cli::connection::{ClusterFlags, explain};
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

/// Applies the health rules to responses that this machine collects. `roll` and `entry skip` act on individual members,
/// so they must not rely on another node's ability to reach them.
async fn direct_report(admin: &Admin, environment: &Environment) -> anyhow::Result<HealthReport> {
    let first = admin.node_status().await.map_err(explain)?;
    Ok(view::check_directly(admin, environment, first).await?.0)
}

/// Returns the problems that make it unsafe to stop a node.
///
/// # Errors
/// No node responded.
pub async fn problems(admin: &Admin, environment: &Environment) -> anyhow::Result<Vec<String>> {
    let findings = direct_report(admin, environment).await?.findings;
    let blocking = findings.iter().filter(|it| blocks_restart(it));
    Ok(blocking.map(health::summary).collect())
}

/// Returns whether a finding makes it unsafe to stop a node. Problems with timers, calls, credentials and the backup do not,
/// because a rolling restart may be how the operator fixes them.
fn blocks_restart(finding: &HealthFinding) -> bool {
    use HealthCode as C;
    let is_timers = matches!(finding.code, C::TimersLate | C::TimersFailed | C::TimersUncounted);
    let is_expiry = matches!(finding.code, C::CertificateExpiring | C::CaExpiring | C::TokenExpiring);
    let is_backup = matches!(
        finding.code,
        C::BackupLagging | C::BackupGap | C::BackupSnapshotOverdue | C::BackupLoss | C::TieringDamaged
    );
    let is_calls = matches!(finding.code, C::CallsFailed | C::CallsDelayed);
    // Unreadable rows are the same on every node, so stopping one changes nothing.
    let is_rows = finding.code == C::RowsUnreadable;
    finding.severity != HealthSeverity::Info && !is_timers && !is_rows && !is_calls && !is_expiry && !is_backup
}

/// Returns a member that has applied `entry`, or an unreachable voter that may have, if there is one.
///
/// # Errors
/// No node responded.
pub(crate) async fn member_past(
    admin: &Admin,
    environment: &Environment,
    entry: u64,
) -> anyhow::Result<Option<MemberHealth>> {
    let members = direct_report(admin, environment).await?.overview.members.into_iter();
    let past = |member: &MemberHealth| member.applied.map_or(member.voter, |applied| applied >= entry);
    Ok(members.into_iter().find(past))
}

#[cfg(test)]
mod tests {
    use client::wire::{FailedTimers, NodeProblem, TimerBacklog};

    use super::*;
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

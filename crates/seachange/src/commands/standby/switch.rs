//! `seachange standby switch`

use client::wire::{Stage, SwitchoverRequest};
use environment::Environment;

use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::output;
use crate::commands::members::{fault_tolerance, wait_for_change};

/// Flags of `standby switch`.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Zone of the standbys; with it, repeating the command cannot switch back
    #[arg(long)]
    zone: Option<String>,
    /// Show the voters and the fault tolerance before, during and after the switchover, without making it
    #[arg(long)]
    dry_run: bool,
    /// Proceed without the standbys that cannot take over, even if that lowers fault tolerance
    #[arg(long)]
    allow_degraded: bool,
    /// Reason to record in the change's history
    #[arg(long)]
    reason: Option<String>,
    #[command(flatten)]
    cluster: ClusterFlags,
}

impl Arguments {
    pub(super) async fn run(self, environment: &Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin(environment)?.here();
        let mut request = SwitchoverRequest::default();
        request.zone = self.zone;
        request.allow_degraded = self.allow_degraded;
        request.reason = self.reason.unwrap_or_default();
        let preview = admin.dry_run_switchover(&request).await?;
        if self.dry_run {
            return fault_tolerance::show(&preview, self.cluster.json);
        }
        let id = admin.switch_over(&request).await?.change;
        let mut change = wait_for_change(&admin, environment, id).await?;
        while !change.stage.is_final() {
            for blocker in &change.blockers {
                output::progress(format!("waiting: {}", blocker.what));
            }
            change = wait_for_change(&admin, environment, id).await?;
        }
        if change.stage == Stage::Aborted {
            let what = format!("the switchover, change {id}, was aborted");
            return Err(CliError::failed(what, format!("seachange change show {id} shows why.")).into());
        }
        let [before, after] = [preview.steps.first(), preview.steps.last()].map(|step| {
            let voters = step.and_then(|step| step.voters.first());
            voters.map(|names| names.join(", ")).unwrap_or_default()
        });
        let text = format!("change {id}: the voters are {after}, and the standbys are {before}");
        self.cluster.print(&change, text)
    }
}

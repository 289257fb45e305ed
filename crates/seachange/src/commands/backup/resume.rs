//! `seachange resume`: ends the pause of a restored cluster.

use environment::Environment;

use crate::cli::connection::ClusterFlags;

/// Flags of `resume`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange resume

A cluster that was restored from a continuous backup serves reads, but accepts no commands and no new members until it is
resumed. Overdue timers then fire, rows expire, and stream retention resumes. A cluster cannot be paused again.")]
pub struct Arguments {
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

impl Arguments {
    /// Resumes the cluster.
    ///
    /// # Errors
    /// No node responded, or the caller lacks the right `operate`.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin(&environment)?;
        let resumed = admin.resume().await?;
        let text = if resumed.was_paused {
            "the cluster is resumed"
        } else {
            "the cluster is not paused"
        };
        // The cluster is already resumed, so a failure to read the state of calls must not fail the command.
        if admin.call_summary().await.is_ok_and(|calls| calls.paused) {
            let hint = "Calls to other systems remain paused: `seachange call resume` resumes them.";
            return self.cluster.print(&resumed, format!("{text}\n{hint}"));
        }
        self.cluster.print(&resumed, text)
    }
}

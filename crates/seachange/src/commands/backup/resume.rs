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
        let resumed = self.cluster.admin(&environment)?.resume().await?;
        let text = if resumed.was_paused {
            "the cluster is resumed"
        } else {
            "the cluster is not paused"
        };
        self.cluster.print(&resumed, text)
    }
}

//! `seachange standby`: shows the standbys, and makes them the voters.

mod lost;
mod promote;
pub mod status;
mod switch;

use environment::Environment;

use crate::cli::connection::ClusterFlags;

/// The subcommands of `standby`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Show each standby's lag, and whether it could take over; this needs no leader
    #[command(after_help = "Example:\n  seachange standby status")]
    Status(ClusterFlags),
    /// Exchange the voters and the standbys, without losing anything; the same command switches back
    #[command(
        alias = "switchover",
        after_help = "Example:\n  seachange standby switch --zone west"
    )]
    Switch(switch::Arguments),
    /// Make the standbys the voters after the voters have been lost
    #[command(after_help = "Example:\n  seachange standby promote --at west-1:7070 --dry-run\n  \
        seachange standby promote --at west-1:7070 --destroyed east")]
    Promote(promote::Arguments),
    /// Export the commands of a stopped node that a promotion or a recovery has lost
    Lost(lost::Arguments),
}

impl Command {
    /// Runs the subcommand.
    ///
    /// # Errors
    /// Fails if the cluster rejects the request or does not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        match self {
            Command::Status(cluster) => status::run(&cluster, &environment).await,
            Command::Switch(arguments) => arguments.run(&environment).await,
            Command::Promote(arguments) => arguments.run(&environment).await,
            Command::Lost(arguments) => arguments.run(environment).await,
        }
    }
}

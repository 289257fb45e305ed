//! `seachange backup`, `restore` and `resume`.

mod jobs;
mod list;
mod progress;
pub mod restore;
pub mod resume;
pub(crate) mod source;
mod take;
mod tiering;
mod verify;

use std::path::PathBuf;

use environment::Environment;
use machine::BackupJob;

use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::{home, output, secret_file};

/// Flags of `backup`.
#[derive(Debug, clap::Args)]
#[command(
    subcommand_negates_reqs = true,
    args_conflicts_with_subcommands = true,
    after_help = "\
Example:
  seachange backup --to ./backup

The backup includes every command that was acknowledged before it began. Use seachange restore to create a new cluster from it.
For a continuous backup, start the nodes with --backup-url."
)]
pub struct Arguments {
    #[command(subcommand)]
    pub command: Option<Command>,
    /// Directory for the backup; it must be new or empty
    #[arg(long, value_name = "DIRECTORY", value_parser = home::path(), required = true)]
    pub to: Option<PathBuf>,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// The subcommands of `backup`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List the clusters in a backup, and the entries and times that can be restored
    List(list::Arguments),
    /// Read a whole backup, and check its checksums and digests
    Verify(verify::Arguments),
    /// Upload a snapshot that shares no object with an earlier one, and wait for it
    #[command(after_help = "Example:\n  seachange backup snapshot")]
    Snapshot(jobs::Arguments),
    /// Have the leader reread the whole backup and all offloaded objects now, and repair what it can
    #[command(
        after_help = "Example:\n  seachange backup scrub\n\nThe exit code is 1 if an object could not be repaired."
    )]
    Scrub(jobs::Arguments),
    /// Accept that the backup has vanished, or let retention delete the entries that a recovery has left behind
    #[command(after_help = "Example:\n  seachange backup accept-loss\n\nseachange status lists the losses.")]
    AcceptLoss(jobs::Arguments),
    /// Create a key that encrypts continuous backups, in the post-quantum format of age 1.3
    #[command(after_help = "Example:\n  seachange backup key --out ./backup.key")]
    Key {
        /// New file for the key [default: standard output]
        #[arg(long, value_name = "FILE", value_parser = home::path())]
        out: Option<PathBuf>,
    },
}

impl Arguments {
    /// Takes a backup, or runs a subcommand.
    ///
    /// # Errors
    /// The backup cannot be written or read.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        match (self.command, self.to) {
            (Some(Command::List(arguments)), _) => arguments.run(&environment).await,
            (Some(Command::Verify(arguments)), _) => arguments.run(&environment).await,
            (Some(Command::Snapshot(arguments)), _) => arguments.run(BackupJob::Snapshot, &environment).await,
            (Some(Command::Scrub(arguments)), _) => arguments.run(BackupJob::Scrub, &environment).await,
            (Some(Command::AcceptLoss(arguments)), _) => arguments.run(BackupJob::AcceptLoss, &environment).await,
            (Some(Command::Key { out: None }), _) => output::bytes(objects::generate_key().as_bytes()),
            (Some(Command::Key { out: Some(path) }), _) => {
                secret_file::check(Some(&path))?;
                secret_file::write(&path, objects::generate_key().trim_end())?;
                let path = path.display();
                output::progress(format!(
                    "wrote the key to {path}; store a copy outside the cluster, because a restore needs it"
                ));
                Ok(())
            }
            (None, Some(to)) => take::run(&to, &self.cluster, &environment).await,
            (None, None) => Err(CliError::usage("specify --to or a subcommand", "").into()),
        }
    }
}

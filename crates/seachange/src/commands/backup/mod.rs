//! `seachange backup`, `restore` and `resume`.

mod list;
pub mod restore;
pub mod resume;
pub(crate) mod source;
mod take;
mod verify;

use std::path::PathBuf;

use environment::Environment;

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

/// The subcommands of `backup`. None of them needs a running cluster.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List the clusters in a backup, and the entries and times that can be restored
    List(list::Arguments),
    /// Read a whole backup, and check its checksums and digests
    Verify(verify::Arguments),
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

//! `seachange completions`: generates shell completion scripts.

use clap::CommandFactory;
use clap_complete::Shell;

use crate::cli::output;

/// Flags of `completions`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange completions bash > ~/.local/share/bash-completion/completions/seachange")]
pub struct Arguments {
    /// Shell to generate completions for
    pub shell: Shell,
}

impl Arguments {
    /// Prints the script.
    ///
    /// # Errors
    /// Fails if standard output is closed.
    pub fn run(self) -> anyhow::Result<()> {
        let mut script = Vec::new();
        let mut command = super::Arguments::command();
        clap_complete::generate(self.shell, &mut command, "seachange", &mut script);
        output::unescaped_line(String::from_utf8_lossy(&script).trim_end())
    }
}

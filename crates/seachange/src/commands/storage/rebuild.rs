//! `seachange rebuild`: makes a stopped node rebuild its data from the other members at its next start.

use std::path::PathBuf;

use environment::Environment;
use serde_json::json;

use crate::cli::exit::CliError;
use crate::cli::{home, output};

/// Flags of `rebuild`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
\
Example:
  seachange rebuild --data ./b

Use this to discard the data of a diverged or conflicting node. A node repairs damaged files automatically.")]
pub struct Arguments {
    /// Data directory of the node, which must be stopped
    #[arg(long, value_name = "DIRECTORY", value_parser = home::path())]
    pub data: PathBuf,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

impl Arguments {
    /// Marks the data directory for a rebuild.
    ///
    /// # Errors
    /// Fails if the node is running or knows no other member, or if a disk operation fails.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        node::request_rebuild(&environment.disk, &self.data, "an operator asked for it")
            .map_err(|error| CliError::failed(error.to_string(), ""))?;
        let text = format!(
            "the node in {} will rebuild its data from the other members at its next start",
            self.data.display()
        );
        output::json_or_line(
            self.json,
            &json!({"data": self.data.display().to_string(), "rebuild": true}),
            text,
        )
    }
}

//! `seachange rebuild`: makes a stopped node rebuild its data from the other members at its next start.

use std::path::PathBuf;

use environment::Environment;
use serde_json::json;

use crate::cli::exit::CliError;
use crate::cli::{home, output};
use crate::commands::members::recover::backend;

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
    /// Keep the node's data, and give up only the events of damaged stream segments that no other member has
    #[arg(long)]
    pub accept_lost_events: bool,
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
        if self.accept_lost_events {
            return self.accept_loss(&environment).await;
        }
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

    async fn accept_loss(&self, environment: &Environment) -> anyhow::Result<()> {
        let lost = node::repair_offline(environment, backend, &self.data, true).await;
        let lost = lost.map_err(|error| CliError::failed(error.to_string(), ""))?;
        let data = self.data.display().to_string();
        let mut lines = Vec::from_iter(lost.iter().map(|range| format!("{range} are lost")));
        lines.extend(lost.is_empty().then(|| "no event is lost".to_owned()));
        lines.extend((!lost.is_empty()).then(|| "other members and backups were not checked for a copy".to_owned()));
        lines.push(format!("start the node in {data}"));
        let lost = lost
            .iter()
            .map(|it| json!({"stream": it.stream, "first": it.first.0, "last": it.end.0 - 1}));
        let result = json!({"data": data, "rebuild": false, "lost_events": Vec::from_iter(lost)});
        output::json_or_line(self.json, &result, lines.join("\n"))
    }
}

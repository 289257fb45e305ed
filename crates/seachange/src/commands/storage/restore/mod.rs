//! `seachange restore`: creates a new cluster from a backup or from a stopped node's data directory.

mod security;
mod staging;
mod survivor;

use std::path::PathBuf;

use anyhow::Context;
use environment::Environment;
use node::RestoreOptions;
use serde_json::json;

use self::staging::Staging;
use crate::cli::exit::CliError;
use crate::cli::{home, output};
use crate::commands::members::recover::{backend, warnings};

/// Flags of `restore`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange restore --from ./backup --data ./restored

Then start the first node with: seachange serve --data ./restored

The restored cluster has a new id, so nodes of the old cluster cannot mix with it. Add more nodes in the usual way:
seachange serve --join HOST:PORT.

The old cluster's tokens are not accepted. Run seachange access bootstrap to create an administrator token. Roles are restored, and
certificates are still accepted.

The settings of seachange tls require, trust and distrust are restored, unless you pass --reset-tls.
Security settings that would be dropped are listed first.")]
pub struct Arguments {
    /// Backup directory, or the data directory of a stopped node
    #[arg(long, value_name = "DIRECTORY", value_parser = home::path())]
    pub from: PathBuf,
    /// Data directory for the first node of the new cluster; must be new or empty
    #[arg(long, value_name = "DIRECTORY", value_parser = home::path())]
    pub data: PathBuf,
    /// Accept the old cluster's tokens in the new cluster
    #[arg(long)]
    pub keep_tokens: bool,
    /// Drop the settings of `tls require`, `tls trust` and `tls distrust`
    #[arg(long)]
    pub reset_tls: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

impl Arguments {
    /// Restores the cluster, verifying every row and segment.
    ///
    /// # Errors
    /// The backup is damaged, the directory is not empty, or the disk failed.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let options = RestoreOptions {
            name: "restored",
            keep_tokens: self.keep_tokens,
            reset_tls: self.reset_tls,
        };
        let failed = |error| CliError::failed(format!("cannot restore: {error}"), "");
        let stage = || Staging::create(&*environment.disk, &self.from, &self.data);
        Staging::require_empty(&self.data)?;
        // A node's settings are known only after a temporary copy of it has applied its log.
        let (staging, from) = if survivor::is_data_directory(&self.from) {
            let staging = stage()?;
            let backup = survivor::backup(&environment, &self.from, staging.path()).await?;
            (Some(staging), backup)
        } else {
            (None, self.from.clone())
        };
        let old = node::backup_catalog(&environment, &from).map_err(failed)?;
        let security_warnings = security::warnings(&old, options);
        for warning in &security_warnings {
            output::progress(format!("warning: {warning}"));
        }
        let staging = staging.map_or_else(stage, Ok)?;
        let restored = node::restore(&environment, backend, &from, &self.data, options).await;
        let restored = restored.map_err(failed)?;
        drop(staging);
        store::durable::sync_ancestors(&*environment.disk, &self.data)
            .with_context(|| format!("cannot sync the path to {}", self.data.display()))?;
        output::progress(warnings::lost_entries(restored.index.0));
        if let Some(warning) = warnings::reused_ids(restored.level) {
            output::progress(warning);
        }
        if let Some(notice) = security::inherited_tls(&old, options) {
            output::progress(notice);
        }
        let [cluster, from] = [restored.cluster, restored.from].map(|id| format!("{:016x}", id.0));
        if self.json {
            return output::json(&json!({
                "cluster": cluster,
                "from": from,
                "index": restored.index.0,
                "digest": restored.digest.to_string(),
                "rows": restored.rows,
                "data": self.data,
                "security_warnings": security_warnings,
            }));
        }
        output::line(format!(
            "restored {} rows as of entry {} of cluster {from}, digest {}\nthe new cluster is {cluster}: seachange serve \
             --data {}",
            output::grouped(restored.rows),
            output::grouped(restored.index.0),
            restored.digest,
            self.data.display()
        ))
    }
}

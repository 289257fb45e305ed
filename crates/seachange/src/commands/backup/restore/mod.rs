//! `seachange restore`: creates a new cluster from a backup or from a stopped node's data directory.

mod point_in_time;
mod security;
mod staging;
mod survivor;
mod tiering;

use std::path::PathBuf;

use anyhow::Context;
use environment::Environment;
use machine::Catalog;
use node::backup::restore::Target;
use node::{RestoreOptions, Restored};
use serde_json::{Value, json};

use self::point_in_time::TargetFlags;
use self::staging::Staging;
use self::tiering::TieringFlags;
use super::source::{self, BucketFlags};
use crate::cli::exit::CliError;
use crate::cli::{home, output};
use crate::commands::members::recover::{backend, warnings};

/// Flags of `restore`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  seachange restore --from ./backup --data ./restored
  seachange restore --from s3://backups/ledger --to-time 2026-11-25T14:03:00Z --data ./restored

Then start the first node with: seachange serve --data ./restored
A cluster that is restored from a continuous backup starts paused, until you run seachange resume.

The restored cluster has a new id, so nodes of the old cluster cannot mix with it. Add more nodes in the usual way:
seachange serve --join HOST:PORT.

The old cluster's tokens are not accepted. Run seachange access bootstrap to create an administrator token. Roles are restored, and
certificates are still accepted.

The settings of seachange tls require, trust and distrust are restored, unless you pass --reset-tls.
Security settings that would be dropped are listed first.")]
pub struct Arguments {
    /// URL of a continuous backup, a backup directory, or the data directory of a stopped node
    #[arg(long, value_name = "SOURCE", value_parser = home::path())]
    pub from: PathBuf,
    /// Data directory for the first node of the new cluster; must be new or empty
    #[arg(long, value_name = "DIRECTORY", value_parser = home::path())]
    pub data: PathBuf,
    /// If the source is a data directory with a damaged log, restore its readable entries
    #[arg(long)]
    pub accept_damaged_log: bool,
    /// Accept the old cluster's tokens in the new cluster
    #[arg(long)]
    pub keep_tokens: bool,
    /// Drop the settings of `tls require`, `tls trust` and `tls distrust`
    #[arg(long)]
    pub reset_tls: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub target: TargetFlags,
    #[command(flatten)]
    pub bucket: BucketFlags,
    /// Continue if the replay produces a different digest than production recorded
    #[arg(long)]
    pub ignore_digests: bool,
    #[command(flatten)]
    pub tiering: TieringFlags,
}

impl Arguments {
    /// Restores the cluster, verifying every row and segment.
    ///
    /// # Errors
    /// The backup is damaged, the directory is not empty, or the disk failed.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let transfer = self.tiering.open(&self.from)?;
        let options = RestoreOptions {
            tiering: transfer.as_ref(),
            ..self.options()
        };
        let failed = |error| CliError::failed(format!("cannot restore: {error}"), "");
        let stage = || Staging::create(&*environment.disk, &self.from, &self.data);
        Staging::require_empty(&self.data)?;
        if source::is_continuous(&self.from) {
            return point_in_time::run(&self, options, &environment).await;
        }
        if self.target.target() != Target::Latest || self.bucket.cluster_id.is_some() || self.bucket.epoch.is_some() {
            let what = format!(
                "{} is not a continuous backup, so it has only one state",
                self.from.display()
            );
            return Err(CliError::usage(what, "Omit the flags that select a state.").into());
        }
        // A node's settings are known only after a temporary copy of it has applied its log.
        let (staging, from) = if survivor::is_data_directory(&self.from) {
            let staging = stage()?;
            let backup = survivor::backup(&environment, &self.from, staging.path(), self.accept_damaged_log).await?;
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
        if self.from.join(node::backup::PAUSE_FILE).exists() {
            let paused = node::backup::begin_pause(&*environment.disk, &self.data);
            paused.context("cannot pause the restored cluster")?;
            output::progress("The source is paused, so the new cluster also waits for `seachange resume`.");
        }
        let restored = node::restore(&environment, backend, &from, &self.data, options).await;
        let restored = restored.map_err(failed).inspect_err(|_| staging.discard_data())?;
        drop(staging);
        self.finish(
            &environment,
            &restored,
            &old,
            (security_warnings, json!({}), String::new()),
        )
    }

    fn options(&self) -> RestoreOptions<'static> {
        RestoreOptions {
            name: "restored",
            keep_tokens: self.keep_tokens,
            reset_tls: self.reset_tls,
            tiering: None,
        }
    }

    /// Makes the new directory durable, and prints the result. `details` and `note` extend its JSON and text forms.
    fn finish(
        &self,
        environment: &Environment,
        restored: &Restored,
        old: &Catalog,
        (security_warnings, details, note): (Vec<String>, Value, String),
    ) -> anyhow::Result<()> {
        store::durable::sync_ancestors(&*environment.disk, &self.data)
            .with_context(|| format!("cannot sync the path to {}", self.data.display()))?;
        output::progress(warnings::lost_entries(restored.index.0));
        if let Some(warning) = warnings::reused_ids(restored.level) {
            output::progress(warning);
        }
        if let Some(notice) = security::inherited_tls(old, self.options()) {
            output::progress(notice);
        }
        let [cluster, from] = [restored.cluster, restored.from].map(|id| format!("{:016x}", id.0));
        if self.json {
            let mut result = json!({
                "cluster": cluster,
                "from": from,
                "index": restored.index.0,
                "digest": restored.digest.to_string(),
                "rows": restored.rows,
                "data": self.data,
                "security_warnings": security_warnings,
            });
            for (name, value) in details.as_object().into_iter().flatten() {
                result[name] = value.clone();
            }
            return output::json(&result);
        }
        output::line(format!(
            "restored {} rows as of entry {} of cluster {from}, digest {}\nthe new cluster is {cluster}: seachange serve \
             --data {}{note}",
            output::grouped(restored.rows),
            output::grouped(restored.index.0),
            restored.digest,
            self.data.display()
        ))
    }
}

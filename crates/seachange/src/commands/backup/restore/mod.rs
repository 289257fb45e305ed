//! `seachange restore`: creates a new cluster from a backup or from a stopped node's data directory.

mod dry_run;
pub(crate) mod point_in_time;
mod security;
mod staging;
mod survivor;

use std::path::{Path, PathBuf};

use anyhow::Context;
use environment::Environment;
use machine::{Catalog, Level};
use node::backup::restore::Target;
use node::{RestoreError, RestoreOptions, Restored};
use serde_json::{Value, json};

use self::point_in_time::TargetFlags;
use self::staging::Staging;
use super::progress::Reporter;
use super::source::{self, BucketFlags};
use super::tiering::TieringFlags;
use crate::cli::exit::CliError;
use crate::cli::{home, output};
use crate::commands::members::recover::{backend, warnings};

/// The lowest level at which every release can read the records of lost events.
const LOST_EVENTS_LEVEL: Level = Level(4);

/// Flags of `restore`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  seachange restore --from ./backup --data ./restored
  seachange restore --from s3://backups/ledger --to-time 2026-11-25T14:03:00Z --data ./restored

If a restore fails or is interrupted, run it again: it keeps the work that it has finished.

Start the first node with: seachange serve --data ./restored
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
    /// Restore into a temporary directory (TMPDIR) and check the free space, without writing to --data or to a bucket
    #[arg(long)]
    pub dry_run: bool,
    /// Continue without the events whose objects are missing or damaged; their readers get an error
    #[arg(long)]
    pub accept_lost_events: bool,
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

/// The result of a restore.
struct Done {
    restored: Restored,
    /// The old cluster's catalog.
    old: Catalog,
    /// The warnings that have not been printed yet.
    warnings: Vec<String>,
    /// The fields that extend the JSON output.
    details: Value,
    /// The lines that extend the text output.
    note: String,
}

impl Done {
    fn extend(&mut self, fields: Value) {
        for (name, value) in fields.as_object().into_iter().flatten() {
            self.details[name] = value.clone();
        }
    }

    fn summary(&self) -> String {
        let Restored {
            rows,
            index,
            from,
            digest,
            ..
        } = &self.restored;
        format!(
            "{} rows as of entry {} of cluster {}, digest {digest}",
            output::grouped(*rows),
            output::grouped(index.0),
            from.name()
        )
    }
}

impl Arguments {
    /// Restores the cluster, verifying every row and segment.
    ///
    /// # Errors
    /// The backup is damaged, the directory is not empty, or the disk failed.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        if self.dry_run {
            return dry_run::run(&self, &environment).await;
        }
        let mut done = self.restore_into(&self.data, &environment).await?;
        store::durable::sync_ancestors(&*environment.disk, &self.data)
            .with_context(|| format!("cannot sync the path to {}", self.data.display()))?;
        let (cluster, data) = (done.restored.cluster.name(), self.data.display());
        let text = format!(
            "restored {}\nthe new cluster is {cluster}: seachange serve --data {data}{}",
            done.summary(),
            done.note
        );
        done.extend(json!({"cluster": cluster}));
        self.print(done, text)
    }

    async fn restore_into(&self, data: &Path, environment: &Environment) -> anyhow::Result<Done> {
        let transfer = self.tiering.open(&self.from, self.bucket.retry(), self.dry_run)?;
        let reporter = Reporter::new(environment, self.json);
        let options = RestoreOptions {
            tiering: transfer.as_ref(),
            on_event: &|event| reporter.report(event),
            ..self.options()
        };
        Staging::require_empty(data)?;
        if source::is_continuous(&self.from) {
            point_in_time::run(self, data, options, environment).await
        } else {
            self.restore_directory(data, options, environment).await
        }
    }

    async fn restore_directory(
        &self,
        data: &Path,
        options: RestoreOptions<'_>,
        environment: &Environment,
    ) -> anyhow::Result<Done> {
        let stage = || Staging::create(&*environment.disk, &self.from, data).inspect(Staging::discard_data);
        if self.target.target() != Target::Latest || self.bucket.cluster_id.is_some() || self.bucket.epoch.is_some() {
            let what = format!(
                "{} is not a continuous backup, so it has only one state",
                self.from.display()
            );
            return Err(CliError::usage(what, "Omit the flags that select a state.").into());
        }
        // A node's settings are known only after a temporary copy of it has applied its log.
        let (staging, (from, lost)) = if survivor::is_data_directory(&self.from) {
            let staging = stage()?;
            let backup = survivor::backup(
                environment,
                &self.from,
                staging.path(),
                self.accept_damaged_log,
                self.accept_lost_events,
            )
            .await?;
            (Some(staging), backup)
        } else {
            (None, (self.from.clone(), Vec::new()))
        };
        let old = node::backup_catalog(environment, &from).map_err(explain)?;
        let security_warnings = security::warnings(&old, options);
        for warning in &security_warnings {
            output::progress(format!("warning: {warning}"));
        }
        let staging = staging.map_or_else(stage, Ok)?;
        if self.from.join(node::backup::PAUSE_FILE).exists() {
            let paused = node::backup::begin_pause(&*environment.disk, data);
            paused.context("cannot pause the restored cluster")?;
            output::progress("The source is paused, so the new cluster also waits for `seachange resume`.");
        }
        let restored = node::restore(environment, backend, &from, data, options).await;
        // Only the copies of offloaded segments are worth keeping.
        let mut restored = restored.map_err(|error| self.failed(staging, options.tiering.is_some(), error))?;
        restored.lost.extend(lost);
        Ok(Done {
            restored,
            old,
            warnings: Vec::new(),
            details: json!({"security_warnings": security_warnings}),
            note: String::new(),
        })
    }

    fn failed(&self, staging: Staging, is_resumable: bool, error: RestoreError) -> CliError {
        let mut error = match (&error, self.tiering.absent_source()) {
            (RestoreError::LostEvents(_), Some(source)) => CliError::failed(
                format!("cannot restore: events are missing, and the directory {source} does not exist"),
                "Mount it or correct --source-tiering-url. If it is permanently lost, omit that flag.",
            ),
            _ => explain(error),
        };
        if staging.fail(is_resumable && !self.dry_run) {
            let kept = format!(
                "The finished work is kept in {}: run the command again to continue.",
                self.data.display()
            );
            error.remedy = format!("{} {kept}", error.remedy).trim_start().to_owned();
        }
        error
    }

    fn options(&self) -> RestoreOptions<'static> {
        RestoreOptions {
            name: "restored",
            keep_tokens: self.keep_tokens,
            reset_tls: self.reset_tls,
            tiering: None,
            accepts_lost_events: self.accept_lost_events && self.tiering.absent_source().is_none(),
            on_event: &drop,
        }
    }

    fn print(&self, mut done: Done, text: String) -> anyhow::Result<()> {
        let Done {
            restored,
            old,
            warnings,
            ..
        } = &done;
        warnings
            .iter()
            .for_each(|warning| output::progress(format!("warning: {warning}")));
        restored
            .lost
            .iter()
            .for_each(|range| output::progress(format!("warning: {range} are lost")));
        if !restored.lost.is_empty() && restored.level < LOST_EVENTS_LEVEL {
            output::progress(
                "warning: earlier releases take lost events for damage, so trim those ranges before a rollback",
            );
        }
        if restored.is_level_held {
            output::progress(format!(
                "As in the old cluster, level {} is held until you run `seachange level release`.",
                restored.level
            ));
        }
        output::progress(warnings::lost_entries(restored.index.0));
        if let Some(warning) = warnings::reused_ids(restored.level) {
            output::progress(warning);
        }
        if let Some(notice) = security::inherited_tls(old, self.options()) {
            output::progress(notice);
        }
        let lost = restored
            .lost
            .iter()
            .map(|it| json!({"stream": it.stream, "first": it.first.0, "last": it.end.0 - 1}));
        let fields = json!({
            "from": restored.from.name(),
            "index": restored.index.0,
            "digest": restored.digest.to_string(),
            "rows": restored.rows,
            "data": self.data.to_string_lossy(),
            "level_held": restored.is_level_held,
            "lost_events": Vec::from_iter(lost),
        });
        done.extend(fields);
        output::json_or_line(self.json, &done.details, text)
    }
}

fn explain(error: RestoreError) -> CliError {
    let what = format!("cannot restore: {error}");
    match error {
        RestoreError::Backup(error) => source::explain(error),
        RestoreError::LostEvents(ranges) => {
            let ranges = Vec::from_iter(ranges.iter().map(ToString::to_string)).join(", ");
            let remedy = "If they were offloaded to another bucket, give it with --source-tiering-url. To restore everything \
                          else, pass --accept-lost-events.";
            CliError::failed(format!("{what}: {ranges}"), remedy).with_code("events_lost")
        }
        RestoreError::Storage(_) | RestoreError::Rejected(_) => CliError::failed(what, ""),
    }
}

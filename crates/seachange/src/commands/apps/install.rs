//! `seachange app install` and `app upgrade`: upload the module, plan the change, and wait until the version is active.

use std::path::{Path, PathBuf};
use std::time::Duration;

use client::Admin;
use client::wire::DowncastReplacement;
use client::wire::{ChangeRecord, Stage};
use environment::Environment;

use super::already_deployed::{self, AlreadyDeployed};
use super::change::report_discards;
use super::change_progress::Watch;
use super::package::{Package, PackagedCode, PlanOptions};
use super::rehearsal::{RehearsalFlags, is_trial};
use super::{dry_run, repeated, trial};
use crate::cli::connection::ClusterFlags;
use crate::cli::exit::{CliError, Exit};
use crate::cli::output;
use crate::cli::waiter::Waiter;

/// Flags of `app install`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange app install apps/ledger-1")]
pub struct InstallArguments {
    /// Directory that contains manifest.toml and the module that it names
    pub directory: PathBuf,
    /// Use code that is linked into the nodes' binary; the directory then contains only the manifest
    #[arg(long)]
    pub native: bool,
    /// Let a new stream permanently continue a Kafka topic of one partition, with its offsets and consumer groups; the
    /// default topic has the stream's name (repeatable)
    #[arg(long, value_name = "STREAM[=TOPIC]", value_parser = continued_topic)]
    pub continue_topic: Vec<(String, String)>,
    /// Show the checks, the steps and how to undo them, without changing anything (exit code 5: warnings, 6: would be
    /// rejected)
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags of `app upgrade`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange app upgrade ledger apps/ledger-2 --rehearse 2s --confirm-within 1h")]
pub struct UpgradeArguments {
    /// Name of the application
    pub app: String,
    /// Directory that contains the next version's manifest.toml and the module that it names
    pub directory: PathBuf,
    /// Use code that is linked into the nodes' binary; the directory then contains only the manifest
    #[arg(long)]
    pub native: bool,
    /// Finalize as soon as the new version is active, so that the upgrade cannot be reverted
    #[arg(long, alias = "no-way-back")]
    pub finalize: bool,
    /// Replace the new version of the open change with this one, which must have the same tables, shapes and moves; the
    /// change keeps its revert target and its safeguards
    #[arg(long, conflicts_with_all = ["finalize", "confirm_within", "no_revert_on_trap", "refusals_max"])]
    pub replace: bool,
    /// Revert automatically unless `change confirm` or `change finalize` is run within this time after the switch, such
    /// as 90s, 10m or 2h
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration, conflicts_with = "finalize")]
    pub confirm_within: Option<Duration>,
    /// Do not revert automatically when the new version traps on a command and the old one does not
    #[arg(long, alias = "stay-on-trap", conflicts_with = "finalize")]
    pub no_revert_on_trap: bool,
    /// Revert automatically if the new version refuses more than N commands that the old one would have applied
    #[arg(long, value_name = "N", conflicts_with = "finalize")]
    pub refusals_max: Option<u64>,
    /// Allow dropping commands that clients may still send, or merging tables that share a field, for the given reason
    #[arg(long, value_name = "REASON")]
    pub allow_breaking: Option<String>,
    /// First convert every stored row to the new shape and back on non-leader nodes, and switch only if all rows
    /// succeed
    #[arg(long)]
    pub verify_data: bool,
    /// Switch without first checking that the new version can read every stored row
    #[arg(long, conflicts_with = "verify_data")]
    pub skip_scan: bool,
    /// Permanently replace the downcasts of stored events with those of this manifest, in the whole stream or in the range
    /// that contains the offset (repeatable)
    #[arg(long, value_name = "STREAM[@OFFSET]", value_parser = replaced_range)]
    pub replace_downcasts: Vec<DowncastReplacement>,
    /// Let a new stream permanently continue a Kafka topic of one partition, with its offsets and consumer groups; the
    /// default topic has the stream's name (repeatable)
    #[arg(long, value_name = "STREAM[=TOPIC]", value_parser = continued_topic)]
    pub continue_topic: Vec<(String, String)>,
    #[command(flatten)]
    pub rehearsal: RehearsalFlags,
    /// Abort the upgrade after the rehearsal instead of switching (exit code 5: some commands had different results)
    #[arg(long, requires = "rehearse")]
    pub only_rehearse: bool,
    /// Show the checks, the steps and how to undo them, without changing anything (exit code 5: warnings, 6: would be
    /// rejected)
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

fn continued_topic(text: &str) -> Result<(String, String), std::convert::Infallible> {
    let (stream, topic) = text.split_once('=').unwrap_or((text, text));
    Ok((stream.to_owned(), topic.to_owned()))
}

fn replaced_range(text: &str) -> Result<DowncastReplacement, std::num::ParseIntError> {
    Ok(match text.split_once('@') {
        Some((stream, offset)) => DowncastReplacement::new(stream, Some(offset.parse()?)),
        None => DowncastReplacement::new(text, None),
    })
}

impl InstallArguments {
    /// Installs the application.
    ///
    /// # Errors
    /// Fails if the package is invalid, or if the cluster rejects the request or does not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let package = Package::read(&self.directory, self.native)?;
        let admin = self.cluster.admin(&environment)?;
        let name = package.manifest.application.clone();
        let options = PlanOptions {
            continue_topics: self.continue_topic,
            ..PlanOptions::default()
        };
        let list = admin.apps().await?;
        if let Some(app) = list.apps.iter().find(|app| app.name == name) {
            if let Some(again) = already_deployed::find(&admin, app, &package).await? {
                resume_existing(again, &admin, &package, None, &self.cluster, &environment).await?;
                return super::repeated::require_stream_options(&admin, &package, &options).await;
            }
            if let Some(version) = app.in_force {
                return Err(already_installed_error(version, &package, &self.directory).into());
            }
        }
        if self.dry_run {
            return dry_run::run(&admin, &package, &options, &self.cluster, &environment).await;
        }
        run(&admin, &package, &options, &self.cluster, &environment).await
    }
}

impl UpgradeArguments {
    /// Upgrades the application.
    ///
    /// # Errors
    /// Fails if the package is invalid, or if the cluster rejects the request or does not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let package = Package::read(&self.directory, self.native)?;
        if package.manifest.application != self.app {
            let what = format!(
                "{} contains a version of {}, not of {}",
                self.directory.display(),
                package.manifest.application,
                self.app
            );
            return Err(CliError::usage(what, "Specify a directory that belongs to this application.").into());
        }
        let admin = self.cluster.admin(&environment)?;
        let list = admin.apps().await?;
        let app = list.apps.iter().find(|app| app.name == self.app);
        let options = PlanOptions {
            finalize: self.finalize,
            confirm_within: self.confirm_within,
            no_revert_on_trap: self.no_revert_on_trap,
            refusals_max: self.refusals_max,
            allow_breaking: self.allow_breaking,
            rehearse: self.rehearsal.into_request(),
            verify_data: self.verify_data,
            replace: self.replace,
            skip_scan: self.skip_scan,
            replace_downcasts: self.replace_downcasts,
            continue_topics: self.continue_topic,
        };
        if let Some(app) = app
            && let Some(again) = already_deployed::find(&admin, app, &package).await?
        {
            if self.only_rehearse
                && let AlreadyDeployed::InProgress(change) = &again
            {
                let what = format!(
                    "cannot start a rehearsal: change {} to this version is in progress",
                    change.id
                );
                let remedy = format!("Run `seachange change abort {}`, and try again.", change.id);
                return Err(CliError::new(Exit::Blocked, what, remedy).into());
            }
            resume_existing(again, &admin, &package, Some(&options), &self.cluster, &environment).await?;
            return super::repeated::require_stream_options(&admin, &package, &options).await;
        }
        if app.and_then(|app| app.in_force).is_none() {
            let remedy = format!("To install it: seachange app install {}", self.directory.display());
            return Err(CliError::new(Exit::Blocked, format!("{} is not installed", self.app), remedy).into());
        }
        if self.dry_run {
            return dry_run::run(&admin, &package, &options, &self.cluster, &environment).await;
        }
        if self.only_rehearse {
            return trial::run(&admin, &package, options, &self.cluster, &environment).await;
        }
        run(&admin, &package, &options, &self.cluster, &environment).await
    }
}

/// Handles a version that was already submitted, without planning it again. If its change is still in progress, waits
/// for it. `options` are those of an upgrade, which the change must satisfy.
async fn resume_existing(
    again: AlreadyDeployed,
    admin: &Admin,
    package: &Package,
    options: Option<&PlanOptions>,
    flags: &ClusterFlags,
    environment: &Environment,
) -> anyhow::Result<()> {
    let change = match again {
        AlreadyDeployed::Active(Some(change)) => {
            if let Some(options) = options {
                repeated::require_options(admin, &change, options).await?;
            }
            if flags.json {
                output::json(&change)?;
            }
            *change
        }
        AlreadyDeployed::Active(None) => {
            let (name, version) = (&package.manifest.application, package.manifest.version);
            let result = serde_json::json!({ "application": name, "version": version, "in_force": true });
            let text = format!("{name} version {version} is already active: there is nothing to do");
            return flags.print(&result, text);
        }
        AlreadyDeployed::InProgress(change) if is_trial(&change) => {
            let id = change.id;
            let what = format!("change {id} is a trial of this version, which never switches");
            let remedy = format!("Run `seachange apply` to complete the deployment, or `seachange change abort {id}`.");
            return Err(CliError::new(Exit::Blocked, what, remedy).into());
        }
        AlreadyDeployed::InProgress(change) => {
            if let Some(options) = options {
                repeated::require_options(admin, &change, options).await?;
            }
            let id = change.id;
            if !flags.json {
                output::line(format!("change {id} to this version is already in progress"))?;
            }
            let watch = Watch::deployment(flags.json, environment);
            let change = watch
                .until(admin, id, |change| is_done(change, change.finalize))
                .await?;
            if let Some(options) = options {
                // A change's record shows its deadline and its verification only once they have taken effect.
                repeated::require_options(admin, &change, options).await?;
                if options.verify_data && change.verified.is_empty() {
                    return Err(repeated::conflict(&change, &["--verify-data"]).into());
                }
            }
            change
        }
    };
    conclude(admin, &change, options.is_some_and(|it| it.replace), flags, environment).await
}

/// Returns the error for installing an application that already has an active version.
fn already_installed_error(in_force: u32, package: &Package, directory: &Path) -> CliError {
    let (name, version) = (&package.manifest.application, package.manifest.version);
    let what = format!("{name} is already installed, at version {in_force}");
    let upgrade = format!("seachange app upgrade {name} {}", directory.display());
    let remedy = if version > in_force {
        format!("To upgrade it: {upgrade}")
    } else {
        format!(
            "This is a different build with version {version}. To upgrade to it, set its manifest's version \
                 above {in_force}, then run: {upgrade}"
        )
    };
    CliError::new(Exit::Blocked, what, remedy)
}

async fn run(
    admin: &Admin,
    package: &Package,
    options: &PlanOptions,
    flags: &ClusterFlags,
    environment: &Environment,
) -> anyhow::Result<()> {
    dry_run::require(admin, package, options, environment).await?;
    if let PackagedCode::Module(module) = &package.code
        && !flags.json
    {
        let bytes = output::grouped(module.len() as u64);
        output::line(format!("uploading the module, {bytes} bytes"))?;
    }
    let id = package.plan(admin, options).await?;
    let watch = Watch::deployment(flags.json, environment);
    let change = watch.until(admin, id, |change| is_done(change, options.finalize));
    conclude(admin, &change.await?, options.replace, flags, environment).await
}

/// Returns whether the new version is active and, if `finalize` is set, the change is finalized.
fn is_done(change: &ChangeRecord, finalize: bool) -> bool {
    match change.stage {
        Stage::Switched => !finalize,
        Stage::Finalized => true,
        Stage::Preparing | Stage::Ready | Stage::Aborted | Stage::Reverted => false,
    }
}

async fn conclude(
    admin: &Admin,
    change: &ChangeRecord,
    is_replacement: bool,
    flags: &ClusterFlags,
    environment: &Environment,
) -> anyhow::Result<()> {
    report_discards(admin, change, flags.json, environment).await?;
    if flags.json {
        return Ok(());
    }
    // The switch index of an open change is that of the version that was replaced.
    let at = change
        .switch_index
        .filter(|_| !is_replacement || change.stage.is_final())
        .map_or_else(String::new, |index| format!(", since index {index}"));
    output::line(format!("{} version {} is active{at}", change.application, change.to))?;
    let mut open = None;
    if is_replacement {
        let waiter = Waiter::change(admin, environment, change.id).await;
        if let Some(id) = waiter.read(|| admin.app(&change.application)).await?.reversible {
            open = Some(waiter.read(|| admin.change(id)).await?);
        }
    }
    let change = open.as_ref().unwrap_or(change);
    if change.stage == Stage::Switched && change.from.is_some() {
        let id = change.id;
        output::line(format!(
            "to revert: seachange change revert {id}    to make permanent: seachange change finalize {id}"
        ))?;
        if let Some(by) = change.confirm_by_ms {
            let left = output::time_left(by, environment.clock.wall_ms());
            output::line(format!(
                "the upgrade will be reverted automatically in {left}, unless you confirm it: seachange change \
                     confirm {id}"
            ))?;
        }
    }
    Ok(())
}

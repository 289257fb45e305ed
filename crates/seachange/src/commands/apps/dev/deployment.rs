//! Deploys each build as the application's next version.

use std::path::Path;

use client::Admin;
use client::wire::{AppManifest, ChangeRecord, Stage};
use environment::Environment;

use crate::cli::exit::{CliError, Exit};
use crate::commands::apps::change::{self, warn_of_discards};
use crate::commands::apps::change_progress::Watch;
use crate::commands::apps::package::{Package, PlanOptions};

/// The file in the project that names the open change of the last build.
const CHANGE_FILE: &str = ".seachange-dev";

/// A project, and the cluster to which its builds are deployed.
pub(super) struct Deployment<'a> {
    pub(super) directory: &'a Path,
    pub(super) admin: &'a Admin,
    pub(super) environment: &'a Environment,
    pub(super) json: bool,
}

impl Deployment<'_> {
    /// Returns the build with the application's next version number, and aborts the change of an earlier build.
    pub(super) async fn prepare(&self, built: &Package) -> anyhow::Result<Package> {
        let mut package = built.clone();
        let list = self.admin.apps().await?;
        if let Some(app) = list.apps.iter().find(|app| app.name == built.manifest.application) {
            let highest = app.history.iter().map(|switch| switch.version).max().unwrap_or(0);
            package.manifest.version = package.manifest.version.max(highest + 1);
            self.refuse_open_cutover().await?;
            if let Some(change) = app.change {
                self.abort_own(change).await?;
            }
        }
        Ok(package)
    }

    /// Makes a prepared package the active version, permanently.
    pub(super) async fn activate(&self, package: &Package) -> anyhow::Result<()> {
        let options = PlanOptions {
            allow_breaking: Some("seachange app dev".to_owned()),
            ..PlanOptions::FINALIZE
        };
        let change = package.plan(self.admin, &options).await?;
        // Without the file, the next build is only refused while this change is open.
        std::fs::write(self.directory.join(CHANGE_FILE), change_id(self.admin, change).await?).ok();
        let watch = Watch::deployment(self.json, self.environment);
        let is_done = |change: &ChangeRecord| change.stage == Stage::Finalized;
        let change = watch.until(self.admin, change, is_done).await?;
        std::fs::remove_file(self.directory.join(CHANGE_FILE)).ok();
        warn_of_discards(self.admin, &change, self.environment).await
    }

    /// Fails if a cutover to this cluster can still be reverted, which a permanent upgrade would prevent.
    async fn refuse_open_cutover(&self) -> anyhow::Result<()> {
        let changes = change::all(self.admin).await?;
        let Some(cutover) = changes
            .iter()
            .find(|it| it.kind == "takeover" && it.stage == Stage::Switched)
        else {
            return Ok(());
        };
        let what = format!(
            "this build was not deployed, because it would block the revert of the cutover in change {}",
            cutover.id
        );
        let remedy = "Check that this is a development cluster, and run `seachange migrate finalize`.";
        Err(CliError::new(Exit::Blocked, what, remedy).into())
    }

    /// Aborts the change of an earlier build, which would block the next one. Fails if any other change is open.
    async fn abort_own(&self, change: u64) -> anyhow::Result<()> {
        let admin = self.admin;
        let record = admin.change(change).await?;
        let is_own =
            std::fs::read_to_string(self.directory.join(CHANGE_FILE)).ok() == Some(change_id(admin, change).await?);
        match record.stage {
            Stage::Finalized | Stage::Aborted | Stage::Reverted => {}
            Stage::Preparing | Stage::Ready if is_own => {
                admin.abort(change, Some("seachange app dev".to_owned())).await?;
            }
            Stage::Preparing | Stage::Ready | Stage::Switched => {
                let what = format!(
                    "this build was not deployed, because change {change} of {} is open, and this project did not start it",
                    record.application
                );
                let remedy = format!(
                    "Check that this is a development cluster, and end the change: `seachange change show {change}`."
                );
                return Err(CliError::new(Exit::Blocked, what, remedy).into());
            }
        }
        Ok(())
    }
}

/// Fails if a build adds a migration, whose author has probably not finished it.
pub(super) fn refuse_new_migration(first: &AppManifest, built: &Package) -> Result<(), CliError> {
    let is_known = |name: &String| first.migrations.iter().flatten().any(|it| it.name == *name);
    let mut names = built.manifest.migrations.iter().flatten().map(|it| &it.name);
    let Some(name) = names.find(|name| !is_known(name)) else {
        return Ok(());
    };
    let what = format!("this build was not deployed, because the new migration {name} can run only once");
    Err(CliError::new(
        Exit::Blocked,
        what,
        "When it is complete, restart `seachange app dev`.",
    ))
}

/// Returns a name for a change that is unique across clusters.
async fn change_id(admin: &Admin, change: u64) -> anyhow::Result<String> {
    Ok(format!("{} {change}\n", admin.status().await?.cluster))
}

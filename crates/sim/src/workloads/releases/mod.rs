//! A client upgrades and reverts several small applications, each of which checks one guarantee.
//!
//! A delayed request can repeat an upgrade at any time. The applications therefore check their own tables, and each
//! reply names the version that ran the command.

mod checks;
mod discards;
mod fields;
mod held;
mod hotfix;
mod repeats;
pub(super) mod steps;
mod unchecked;
mod unconverted;
mod variants;

use client::Client;
use client::wire::{AppManifest, ChangeRecord, Code, CommandOutcome, Stage};
use host::NativeApplication;
use server::operator::package::{Package, PackagedCode, PlanOptions};

pub use self::held::endpoints;
use super::context::{Context, ensure};
use crate::oracles::watch::Finding;
use crate::world::Host;

/// The machine of this workload.
pub const HOST: Host = Host(88);

pub(super) async fn run(context: &Context) -> Result<(), Finding> {
    let client = context.connect()?;
    // Ends the set-up, so that the steps that run only once are also exposed to faults.
    context.complete();
    held::run(context, &client).await?;
    unchecked::run(context, &client).await?;
    unconverted::run(context, &client).await?;
    repeats::run(context, &client).await?;
    discards::run(context, &client).await?;
    loop {
        checks::run(context, &client).await?;
        variants::run(context, &client).await?;
        fields::run(context, &client).await?;
        hotfix::run(context, &client).await?;
        if context.should_stop() {
            return Ok(());
        }
    }
}

pub(super) fn versions() -> Vec<NativeApplication> {
    let mut all = Vec::new();
    all.extend(checks::versions());
    all.extend(discards::versions());
    all.extend(fields::versions());
    all.extend(hotfix::versions());
    all.extend(held::versions());
    all.extend(repeats::versions());
    all.extend(unchecked::versions());
    all.extend(unconverted::versions());
    all.extend(variants::versions());
    all
}

/// Deploys the versions of one application. Odd versions are finalized, and even versions can be reverted.
struct Deployer<'a> {
    context: &'a Context,
    client: &'a Client,
    application: &'static str,
    /// The invariant that is violated if the application does not apply a command.
    invariant: &'static str,
    /// Returns a version's manifest, without its name and number. It must declare the command `write`.
    manifest: fn(u32) -> String,
    skip_scan: bool,
}

impl Deployer<'_> {
    async fn install(&self) {
        while !self
            .context
            .admin
            .app(self.application)
            .await
            .is_ok_and(|app| app.in_force.is_some())
        {
            self.request(1).await;
        }
    }

    /// Sends a command, and returns the version that applied it.
    async fn send(&self, command: &str) -> Result<u32, Finding> {
        let submit = || async {
            match self.client.submit(self.application, command, 1, "null").await {
                Err(error) if error.code() == Code::MigrationFailed => Ok(Err((self.invariant, error.to_string()))),
                other => other.map(Ok),
            }
        };
        let reply = self.context.retry(submit).await?;
        ensure(reply.outcome == CommandOutcome::Applied, self.invariant, || {
            format!("entry {}: {}", reply.index, String::from_utf8_lossy(&reply.reply))
        })?;
        serde_json::from_slice(&reply.reply).map_err(|error| (self.invariant, error.to_string()))
    }

    /// Upgrades or reverts until `version` has applied the command `write`.
    async fn activate(&self, version: u32) -> Result<(), Finding> {
        while self.send("write").await? != version {
            self.request(version).await;
        }
        Ok(())
    }

    /// Requests the next step toward `version`, and pauses.
    async fn request(&self, version: u32) {
        if let Err(error) = self.try_request(version).await {
            self.context.record_error(error);
        }
        self.context.pause().await;
    }

    async fn try_request(&self, version: u32) -> anyhow::Result<()> {
        if let Some(change) = self.open_change().await? {
            if change.to != version && change.stage == Stage::Switched {
                self.context.admin.revert(change.id, None).await?;
            }
            return Ok(());
        }
        let (application, declarations) = (self.application, (self.manifest)(version));
        let manifest = format!("application = '{application}'\nversion = {version}\n{declarations}");
        let package = Package::new(AppManifest::from_toml(&manifest)?, PackagedCode::Native);
        let options = PlanOptions {
            finalize: version % 2 == 1,
            skip_scan: self.skip_scan,
            ..PlanOptions::default()
        };
        package.plan(&self.context.admin, &options).await.map(drop)
    }

    async fn has_unfit_rows(&self) -> bool {
        let change = self.context.retry(|| self.open_change()).await;
        change.is_some_and(|it| it.blockers.iter().any(|blocker| blocker.code == "unfit_rows"))
    }

    async fn open_change(&self) -> Result<Option<ChangeRecord>, client::Error> {
        let mut changes = self.context.admin.changes().await?.changes.into_iter();
        Ok(changes.find(|it| it.application == self.application && !it.stage.is_final()))
    }
}

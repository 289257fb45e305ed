//! Installations and upgrades of the witness application.

use std::time::Duration;

use anyhow::Context as _;
use client::wire::{ChangeRecord, Code, RehearsalRequest, ServedBy, Stage};
use machine::Feature;
use server::operator::package::{Package, PackagedCode, PlanOptions};

use super::Witness;
use super::application::{APPLICATION, VERSION_MAX, manifest};
use super::audit::Loss;
use super::clusters::Side;

impl Witness<'_> {
    pub(super) async fn is_installed(&self, side: Side) -> Result<bool, client::Error> {
        match self.clusters.sides[side].app(APPLICATION).await {
            Err(error) if error.code() == Code::UnknownApplication => Ok(false),
            application => Ok(application?.in_force.is_some()),
        }
    }

    pub(super) async fn install(&self, side: Side, version: u32) {
        while !self.is_installed(side).await.unwrap_or(false) {
            self.try_install(side, version).await;
        }
    }

    pub(super) async fn try_install(&self, side: Side, version: u32) {
        // A removed application can have rows of a reverted version, which only that version converts.
        for version in version..=VERSION_MAX {
            let Err(error) = self.plan(side, version, &PlanOptions::FINALIZE).await else {
                break;
            };
            self.context.record_error(&error);
            if error.to_string().contains("app purge") {
                self.clusters.sides[side].purge_app(APPLICATION).await.ok();
            }
            if !error.to_string().contains("shape_not_converted") {
                break;
            }
        }
        self.context.pause().await;
    }

    async fn plan(&self, side: Side, version: u32, options: &PlanOptions) -> anyhow::Result<()> {
        let package = Package::new(manifest(version, self.engine)?, PackagedCode::Native);
        package.plan(&self.clusters.sides[side], options).await.map(drop)
    }

    async fn active_version(&self, side: Side) -> anyhow::Result<u32> {
        let application = self.clusters.sides[side].app(APPLICATION).await?;
        application.in_force.context("not installed")
    }

    pub(super) async fn upgrade(&self, serving: Side) -> anyhow::Result<()> {
        let sides = match self.context.below(4) {
            0 => vec![serving],
            1 => vec![1 - serving],
            _ => vec![serving, 1 - serving],
        };
        for side in sides {
            let version = VERSION_MAX.min(self.active_version(side).await? + 1);
            let mut options = PlanOptions::default();
            match self.context.below(6) {
                0 | 1 => options.confirm_within = Some(Duration::from_secs(2 + self.context.below(10))),
                2 if side == serving => {
                    options.rehearse = Some(RehearsalRequest {
                        commands: Some(2),
                        expected: vec!["rows:orders".to_owned()],
                        ..RehearsalRequest::default()
                    });
                }
                2 => options.finalize = true,
                3 => options.replace = version == VERSION_MAX,
                _ => {}
            }
            if side != serving && self.misses_late_values(side).await? {
                self.model.lock().report_for_ever(Loss::Values);
            }
            self.plan(side, version, &options).await?;
        }
        Ok(())
    }

    /// Returns whether a cluster has handed over, and cannot detect the rows that arrive after its own upgrade.
    async fn misses_late_values(&self, side: Side) -> Result<bool, client::Error> {
        let admin = &self.clusters.sides[side];
        Ok(admin.level().await?.level < Feature::SourceObservations.level().0
            && admin.handover().await?.served_by == ServedBy::Another)
    }

    async fn open_change(&self, side: Side) -> anyhow::Result<ChangeRecord> {
        let mut changes = self.clusters.sides[side].changes().await?.changes.into_iter();
        let is_open = |it: &ChangeRecord| it.application == APPLICATION && it.from.is_some() && !it.stage.is_final();
        changes.find(is_open).context("no upgrade is open")
    }

    pub(super) async fn revert(&self, side: Side) -> anyhow::Result<()> {
        let (admin, change) = (&self.clusters.sides[side], self.open_change(side).await?);
        if change.stage == Stage::Switched {
            admin.revert(change.id, None).await?;
        } else {
            admin.abort(change.id, None).await?;
        }
        Ok(())
    }

    pub(super) async fn finalize(&self, side: Side) -> anyhow::Result<()> {
        let change = self.open_change(side).await?;
        self.model.lock().report_for_ever(Loss::Values);
        self.clusters.sides[side].finalize(change.id, None).await?;
        Ok(())
    }
}

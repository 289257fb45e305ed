//! Installations and upgrades of the witness application.

use std::time::Duration;

use anyhow::Context as _;
use client::wire::{ChangeRecord, Code, ConversionRequest, RehearsalRequest, ServedBy, Stage};
use machine::Feature;
use server::operator::package::{Package, PackagedCode, PlanOptions};

use super::Witness;
use super::application::{APPLICATION, RELEASES, VERSION_MAX, manifest};
use super::audit::Loss;
use super::clusters::Side;

impl Witness<'_> {
    pub(super) async fn is_installed(&self, side: Side) -> Result<bool, client::Error> {
        match self.clusters.sides[side].app(APPLICATION).await {
            Err(error) if error.code() == Code::UnknownApplication => Ok(false),
            application => Ok(application?.in_force.is_some()),
        }
    }

    pub(super) async fn install(&self, side: Side, release: u32) {
        while !self.is_installed(side).await.unwrap_or(false) {
            self.try_install(side, release).await;
        }
    }

    pub(super) async fn try_install(&self, side: Side, release: u32) {
        // A removed application can have rows of a reverted version, which only that version converts.
        let later = (release / RELEASES + 1..=VERSION_MAX).map(|version| version * RELEASES);
        for release in std::iter::once(release).chain(later) {
            let Err(error) = self.plan(side, release, &PlanOptions::FINALIZE).await else {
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

    async fn plan(&self, side: Side, release: u32, options: &PlanOptions) -> anyhow::Result<()> {
        let mut manifest = manifest(release, self.engine)?;
        self.model.lock().formats.declare(&mut manifest);
        let package = Package::new(manifest, PackagedCode::Native);
        package.plan(&self.clusters.sides[side], options).await.map(drop)
    }

    /// Returns the active release, and the highest one that has never been active.
    async fn releases(&self, side: Side) -> anyhow::Result<(u32, Option<u32>)> {
        let application = self.clusters.sides[side].app(APPLICATION).await?;
        let stored = application.versions.iter().map(|it| it.manifest.version);
        let upcoming = stored.filter(|release| application.history.iter().all(|it| it.version != *release));
        Ok((application.in_force.context("not installed")?, upcoming.max()))
    }

    fn choose_sides(&self, serving: Side) -> Vec<Side> {
        match self.context.below(4) {
            0 => vec![serving],
            1 => vec![1 - serving],
            _ => vec![serving, 1 - serving],
        }
    }

    pub(super) async fn release(&self, serving: Side) -> anyhow::Result<()> {
        let sides = self.choose_sides(serving);
        for _ in 0..=self.context.below(3) {
            for side in &sides {
                let release = self.releases(*side).await?.0 + 1;
                anyhow::ensure!(release % RELEASES > 0, "the version has no further release");
                self.plan(*side, release, &PlanOptions::default()).await?;
            }
            self.context.pause().await;
        }
        Ok(())
    }

    pub(super) async fn hotfix(&self, side: Side) -> anyhow::Result<()> {
        let admin = &self.clusters.sides[side];
        let set_paused = async |is_paused| {
            let request = ConversionRequest {
                paused: Some(is_paused),
                rows_per_second: None,
            };
            admin.control_conversion(APPLICATION, &request).await
        };
        let active = self.releases(side).await?.0;
        let (hotfix, migration) = (active + 1, (active / RELEASES + 1) * RELEASES);
        anyhow::ensure!(
            hotfix < migration && migration <= VERSION_MAX * RELEASES,
            "no versions are left"
        );
        let deploy = async {
            for release in [migration, hotfix, migration + 1] {
                self.plan(side, release, &PlanOptions::default()).await?;
                set_paused(true).await?;
                self.context.environment.sleep(Duration::from_secs(1)).await;
            }
            Ok(())
        };
        let deployed = deploy.await;
        set_paused(false).await?;
        deployed
    }

    pub(super) async fn upgrade(&self, serving: Side) -> anyhow::Result<()> {
        for side in self.choose_sides(serving) {
            let (active, upcoming) = self.releases(side).await?;
            let version = VERSION_MAX.min(active / RELEASES + 1);
            // After a hotfix, a later release takes the backfill over.
            let passed = upcoming.filter(|release| active % RELEASES > 0 && (release + 1) / RELEASES == version);
            let release = passed.map_or(version * RELEASES, |release| release + 1);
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
            self.plan(side, release, &options).await?;
        }
        Ok(())
    }

    /// Returns whether a cluster has handed over, and cannot detect the rows that arrive after its own upgrade.
    async fn misses_late_values(&self, side: Side) -> Result<bool, client::Error> {
        let admin = &self.clusters.sides[side];
        Ok(admin.level().await?.level < Feature::SourceObservations.level().0
            && admin.handover().await?.served_by == ServedBy::Another)
    }

    /// Returns the oldest open upgrade, or else any of them.
    async fn open_change(&self, side: Side, is_oldest: bool) -> anyhow::Result<ChangeRecord> {
        let mut open = self.clusters.sides[side].changes().await?.changes;
        open.retain(|it| it.application == APPLICATION && it.from.is_some() && !it.stage.is_final());
        let is_choice = open.len() > 1 && !is_oldest;
        let position = if is_choice {
            self.context.below(open.len() as u64)
        } else {
            0
        };
        open.into_iter()
            .nth(usize::try_from(position)?)
            .context("no upgrade is open")
    }

    pub(super) async fn revert(&self, side: Side, is_oldest: bool) -> anyhow::Result<()> {
        let (admin, change) = (&self.clusters.sides[side], self.open_change(side, is_oldest).await?);
        if change.stage == Stage::Switched {
            admin.revert(change.id, None).await?;
        } else {
            admin.abort(change.id, None).await?;
        }
        Ok(())
    }

    pub(super) async fn finalize(&self, side: Side) -> anyhow::Result<()> {
        let change = self.open_change(side, false).await?;
        self.model.lock().report_for_ever(Loss::Values);
        self.clusters.sides[side].finalize(change.id, None).await?;
        Ok(())
    }
}

//! The operator of the migration workload, which performs the steps of a script through the public API.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use client::wire::{
    Consistency, ExtendedMigrationRequest, FinalizeRequest, MigrationRecord, MigrationRequest, MigrationStep,
    MigrationVerdictState, Planned, RevertRequest, Stage, TOPICS_APPLICATION, TakeoverRequest, TopicMigrationRequest,
};
use client::{Admin, Error, HttpRequest};
use machine::migration::model::journal::journal_of;
use seachange::commands::apps::package::PlanOptions;

use super::application::{self, APPLICATION};
use super::clusters::Clusters;
use crate::oracles::watch::Finding;
use crate::workloads::context::ensure;

/// Everything that has to be migrated. Each name has at least one migration.
const SUBJECTS: [&str; 5] = [APPLICATION, "documents", "ledger", "bench", TOPICS_APPLICATION];
/// The time for which the migrations are paused before the journals are trimmed.
const PAUSE: Duration = Duration::from_secs(1);
/// The time for which a switch that must not succeed is left running.
const DOOMED_SWITCH: Duration = Duration::from_secs(3);
/// The row that [`Step::Diverge`] changes. The `bench` application takes keys of 16 bytes.
const DIVERGENT_KEY: &str = "divergent-row-00";

const NEVER_STUCK: &str = "a migration accepts every source row";
const NEVER_DIFFERS: &str = "a copy differs only if its journal was trimmed";
const VERIFIED: &str = "a switch rejects a copy that differs";

/// A step of a migration. It is repeated until it succeeds, and the clients then compare the data with their models.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Installs the next version of `records` in the second cluster. It must be the first step.
    InstallNext,
    /// Copies everything once, without following.
    Copy,
    /// Copies everything, and keeps following.
    Follow,
    /// Trims changes from the journals that the following cluster has not read.
    TrimJournal,
    /// Changes a copied row in the following cluster, attempts a switch, and then overwrites the row.
    Diverge,
    /// Makes the following cluster take over.
    Switch,
    /// Asks the serving cluster to revert its takeover.
    Revert,
    /// Finalizes the last takeover. It must be the last step.
    Finalize,
}

impl Step {
    /// Every step.
    pub const ALL: [Step; 8] = [
        Step::InstallNext,
        Step::Copy,
        Step::Follow,
        Step::TrimJournal,
        Step::Diverge,
        Step::Switch,
        Step::Revert,
        Step::Finalize,
    ];

    /// Returns the keyword used in scripts.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Step::InstallNext => "install-next",
            Step::Copy => "copy",
            Step::Follow => "follow",
            Step::TrimJournal => "trim-journal",
            Step::Diverge => "diverge",
            Step::Switch => "switch",
            Step::Revert => "revert",
            Step::Finalize => "finalize",
        }
    }
}

/// Succeeds once a version of `records` is active; until then, plans the installation of `version`.
pub(super) async fn install(admin: &Admin, version: u32) -> anyhow::Result<()> {
    if admin.app(APPLICATION).await.is_ok_and(|app| app.in_force.is_some()) {
        return Ok(());
    }
    let change = application::package(version)?
        .plan(admin, &PlanOptions::FINALIZE)
        .await?;
    anyhow::bail!("change {change} has not switched yet")
}

pub(super) struct Operator<'c> {
    clusters: &'c Clusters<'c>,
    /// The position of the cluster that served when the current step began.
    serving: usize,
    /// The migrations that a step has given a reason to differ from their source, by cluster and id.
    excused: BTreeSet<(usize, u64)>,
}

impl<'c> Operator<'c> {
    pub fn new(clusters: &'c Clusters<'c>) -> Self {
        Operator {
            clusters,
            serving: 0,
            excused: BTreeSet::new(),
        }
    }

    fn source(&self) -> &'c Admin {
        &self.clusters.sides[self.serving]
    }

    fn target(&self) -> &'c Admin {
        &self.clusters.sides[1 - self.serving]
    }

    pub async fn perform(&mut self, step: Step) -> Result<(), Finding> {
        let (context, second) = (self.clusters.context, &self.clusters.sides[1]);
        let version = if step == Step::InstallNext { 2 } else { 1 };
        context.retry(|| install(second, version)).await;
        self.serving = self.clusters.serving().await;
        match step {
            Step::InstallNext => {}
            Step::Copy => self.copy().await?,
            Step::Follow => self.follow().await?,
            Step::TrimJournal => self.trim_journals().await?,
            Step::Diverge => self.diverge().await?,
            Step::Switch | Step::Revert => self.hand_over(step).await?,
            Step::Finalize => self.finalize().await?,
        }
        self.check_verdicts().await
    }

    /// Returns the target's migrations, and fails if one has stopped at a row.
    async fn migrations(&self) -> Result<Vec<MigrationRecord>, Finding> {
        let target = self.target();
        let all = self.clusters.context.retry(|| target.migrations()).await.migrations;
        for migration in &all {
            let stuck = migration.tables.iter().find(|table| table.stuck.is_some());
            let is_excused = self.excused.contains(&(1 - self.serving, migration.id)) && migration.stage.is_final();
            ensure(stuck.is_none() || is_excused, NEVER_STUCK, || format!("{stuck:?}"))?;
        }
        Ok(all)
    }

    async fn running(&self) -> Result<Vec<MigrationRecord>, Finding> {
        let mut all = self.migrations().await?;
        all.retain(|migration| !migration.stage.is_final());
        Ok(all)
    }

    /// Checks that no migration has found a difference. An automatic resynchronization would otherwise hide its cause.
    async fn check_verdicts(&self) -> Result<(), Finding> {
        let target = self.target();
        for id in self.migrations().await?.into_iter().map(|migration| migration.id) {
            if self.excused.contains(&(1 - self.serving, id)) {
                continue;
            }
            let details = self.clusters.context.retry(|| target.migration(id)).await;
            let state = details.verdict.as_ref().map(|verdict| verdict.state);
            let has_differed = details.resynchronizations > 0 || state == Some(MigrationVerdictState::Different);
            ensure(!has_differed, NEVER_DIFFERS, || format!("{details:?}"))?;
        }
        Ok(())
    }

    /// Returns a request with small pages, so that even the workload's small tables need several.
    fn request(&self, application: &str, follow: bool) -> ExtendedMigrationRequest {
        let mut request = ExtendedMigrationRequest::from(MigrationRequest {
            from: self.clusters.addresses(self.serving),
            application: application.to_owned(),
            follow,
            ..MigrationRequest::default()
        });
        request.page_size = self.clusters.context.pick(&[None, Some(2), Some(7)]);
        request.concurrency = self.clusters.context.pick(&[None, Some(3)]);
        request
    }

    async fn plan(&self, subject: &str, follow: bool) -> Result<Planned, Error> {
        if subject != TOPICS_APPLICATION {
            return self
                .target()
                .plan_extended_migration(&self.request(subject, follow))
                .await;
        }
        let request = TopicMigrationRequest::new(self.clusters.addresses(self.serving));
        let request = if follow { request.following() } else { request };
        self.target().plan_topic_migration(&request).await
    }

    async fn wait(&self, reason: impl std::fmt::Display) {
        self.clusters.context.record_error(reason);
        self.clusters.back_off().await;
    }

    async fn copy(&self) -> Result<(), Finding> {
        for subject in SUBJECTS {
            self.clusters.context.retry(|| self.plan(subject, false)).await;
        }
        self.wait_for_end().await
    }

    async fn wait_for_end(&self) -> Result<(), Finding> {
        while let Some(migration) = self.running().await?.pop() {
            self.wait(format!("{migration:?} has not ended")).await;
        }
        Ok(())
    }

    async fn follow(&self) -> Result<(), Finding> {
        self.clusters.is_following.store(true, Ordering::Relaxed);
        for subject in SUBJECTS {
            while !self
                .running()
                .await?
                .iter()
                .any(|it| it.follow && it.application == subject)
            {
                if let Err(error) = self.plan(subject, true).await {
                    self.wait(error).await;
                }
            }
        }
        self.wait_until_following().await
    }

    async fn set_paused(&self, id: u64, paused: bool) {
        let (target, paused) = (self.target(), Some(paused));
        let step = MigrationStep {
            paused,
            ..MigrationStep::default()
        };
        self.clusters
            .context
            .retry(|| target.control_migration(id, &step))
            .await;
    }

    /// Waits until everything is being followed, and resumes the migrations that are paused.
    async fn wait_until_following(&self) -> Result<(), Finding> {
        loop {
            let running = self.running().await?;
            let is_missing = |subject: &&str| running.iter().all(|it| it.application != *subject);
            if let Some(subject) = SUBJECTS.into_iter().find(is_missing) {
                self.wait(format!("{subject} has no migration")).await;
            } else if let Some(migration) = running.iter().find(|it| it.paused) {
                self.set_paused(migration.id, false).await;
            } else if let Some(migration) = running.iter().find(|it| it.stage != Stage::Ready) {
                self.wait(format!("{migration:?} is not ready")).await;
            } else {
                return Ok(());
            }
        }
    }

    async fn trim_journals(&mut self) -> Result<(), Finding> {
        let (context, source) = (self.clusters.context, self.source());
        let applications = [APPLICATION, "documents"];
        self.wait_until_following().await?;
        self.check_verdicts().await?;
        for migration in self.running().await? {
            if applications.contains(&migration.application.as_str()) {
                self.excused.insert((1 - self.serving, migration.id));
                self.set_paused(migration.id, true).await;
            }
        }
        context.environment.sleep(PAUSE).await;
        let journals = applications.map(journal_of);
        for stream in context.retry(|| source.streams()).await.streams {
            if journals.contains(&stream.name) {
                context.retry(|| source.trim_stream(&stream.name, stream.end)).await;
            }
        }
        self.wait_until_following().await
    }

    /// Replaces the migration of `bench`.
    async fn restart(&self, request: &ExtendedMigrationRequest) -> u64 {
        let target = self.target();
        let attempt = || async {
            for migration in target.migrations().await?.migrations {
                if migration.application == request.application && !migration.stage.is_final() {
                    target.abort(migration.id, None).await?;
                }
            }
            target.plan_extended_migration(request).await
        };
        self.clusters.context.retry(attempt).await.change
    }

    async fn diverge(&mut self) -> Result<(), Finding> {
        let (context, source, target) = (self.clusters.context, self.source(), self.target());
        let put = |value: u8| {
            let request = HttpRequest::post("/v1/apps/bench/commands/put", format!("{DIVERGENT_KEY}{value}"));
            request.header("content-type", "application/octet-stream")
        };
        let (original, divergent) = (put(1), put(2));
        context.retry(|| source.http().send(&original)).await;
        // A migration without events lets the target accept commands.
        let mut request = self.request("bench", true);
        request.events = Some(false);
        let partial = self.restart(&request).await;
        self.excused.insert((1 - self.serving, partial));
        self.wait_until_following().await?;
        // The changed row must be the only reason to reject the switch.
        let switch = self.switch_request();
        loop {
            match context.retry(|| target.dry_run_takeover(&switch)).await {
                dry_run if dry_run.ready => break,
                dry_run => self.wait(format!("{dry_run:?}")).await,
            }
        }
        context.retry(|| target.http().send(&divergent)).await;
        context.environment.sleep(PAUSE).await;
        if let Ok(planned) = target.take_over(&switch).await {
            context.environment.sleep(DOOMED_SWITCH).await;
            target.abort(planned.change, None).await.ok();
        }
        ensure(self.clusters.serving().await == self.serving, VERIFIED, || {
            format!("the target serves its own version of {DIVERGENT_KEY}")
        })?;
        (request.events, request.overwrite) = (None, true);
        self.restart(&request).await;
        self.wait_until_following().await?;
        let read = || target.get_row("bench", "values", DIVERGENT_KEY, Consistency::Linearizable);
        let row = context.retry(read).await.row;
        ensure(row.document == "1", VERIFIED, || format!("{row:?} was not overwritten"))
    }

    fn draw_hold_ms(&self) -> Option<u64> {
        self.clusters.context.pick(&[None, Some(1000)])
    }

    /// Returns the request for a switch that accepts no loss.
    fn switch_request(&self) -> TakeoverRequest {
        TakeoverRequest {
            from: self.clusters.addresses(self.serving),
            hold_ms: self.draw_hold_ms(),
            ..TakeoverRequest::default()
        }
    }

    /// Returns the id of the takeover through which the source serves, unless it is finalized.
    async fn switched(&self) -> Result<Option<u64>, Error> {
        let takeovers = self.source().takeovers().await?.takeovers;
        Ok(takeovers.iter().rfind(|it| it.stage == Stage::Switched).map(|it| it.id))
    }

    /// Makes one attempt to switch or to revert, and waits for its end. Returns a description of the outcome.
    async fn attempt(&self, step: Step) -> anyhow::Result<String> {
        if step == Step::Switch {
            let id = self.target().take_over(&self.switch_request()).await?.change;
            loop {
                let takeovers = self.target().takeovers().await?.takeovers;
                match takeovers.into_iter().find(|takeover| takeover.id == id) {
                    Some(it) if it.stage == Stage::Switched || it.stage.is_final() => return Ok(it.last),
                    other => self.wait(format!("{other:?}")).await,
                }
            }
        }
        let Some(id) = self.switched().await? else {
            anyhow::bail!("there is no takeover to revert");
        };
        let mut request = RevertRequest::default();
        request.hold_ms = self.draw_hold_ms();
        self.source().revert_takeover(id, &request).await?;
        loop {
            match self.source().lineage().await?.revert {
                Some(revert) if revert.stage.is_final() => return Ok(revert.message),
                other => self.wait(format!("{other:?}")).await,
            }
        }
    }

    async fn hand_over(&self, step: Step) -> Result<(), Finding> {
        self.wait_until_following().await?;
        while self.clusters.serving().await == self.serving {
            self.migrations().await?;
            let outcome = self.attempt(step).await;
            self.wait(outcome.unwrap_or_else(|error| format!("{error:#}"))).await;
        }
        self.clusters.has_switched.store(true, Ordering::Relaxed);
        Ok(())
    }

    async fn finalize(&self) -> Result<(), Finding> {
        while let Some(id) = self.clusters.context.retry(|| self.switched()).await {
            if let Err(error) = self.source().finalize_takeover(id, &FinalizeRequest::default()).await {
                self.wait(error).await;
            }
        }
        self.wait_for_end().await
    }
}

//! The operator of the migration workload, which performs the steps of a script through the public API.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use client::wire::{
    Consistency, FinalizeRequest, MigrationPlan, MigrationStatus, MigrationStep, MigrationVerdictState, Planned,
    RevertRequest, Stage, TOPICS_APPLICATION, TakeoverFindingStatus, TakeoverRequest, TopicMigrationRequest,
};
use client::{Admin, Error, HttpRequest};
use machine::TRANSFORM;
use machine::migration::model::journal::journal_of;
use server::operator::package::{Package, PlanOptions};

use super::application::{self, APPLICATION};
use super::clusters::Clusters;
use super::request_keys;
use super::shop::{self, Mapping, application::APPLICATION as SHOP};
use super::tickets::Tickets;
use crate::operator;
use crate::oracles::watch::Finding;
use crate::workloads::context::{ensure, stop_migrations};
use crate::workloads::reverts::application::{self as tickets, APPLICATION as TICKETS};
use crate::workloads::reverts::model::Operation;

/// Everything that has to be migrated in every run. Each name has at least one migration.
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
const NAMED_LOSSES: &str = "a switch accepts filtered rows only by name";

/// A step of a migration. It is repeated until it succeeds, and the clients then compare the data with their models.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Installs the next version of `records` in the second cluster. It must be the first step.
    InstallNext,
    /// Installs `shop`, whose migrations then use this mapping. Only [`Step::InstallNext`] may precede it.
    InstallShop(Mapping),
    /// Installs `tickets`, and reverts a lossy upgrade of it in the first cluster. It must precede every copy.
    RevertTickets,
    /// Installs `tickets` with a lossy next version in the second cluster, in place of [`Step::RevertTickets`].
    InstallNextTickets,
    /// Copies everything once, without following.
    Copy,
    /// Copies everything, and keeps following. After a revert, it replaces a migration that has lookups.
    Follow,
    /// Trims changes from the journals that the following cluster has not read.
    TrimJournal,
    /// Stops the reverse migration of [`Step::InstallNextTickets`], trims its journal, and starts it again.
    InterruptTickets,
    /// Changes a copied row in the following cluster, attempts a switch, and then overwrites the row.
    Diverge,
    /// Makes the following cluster take over.
    Switch,
    /// Asks the serving cluster to revert its takeover.
    Revert,
    /// Finalizes the last takeover. Only [`Step::UpgradeTickets`] may follow it.
    Finalize,
    /// Repeats the upgrade of [`Step::RevertTickets`] in the serving cluster. It must be the last step.
    UpgradeTickets,
}

impl Step {
    /// Every step.
    pub const ALL: [Step; 15] = [
        Step::InstallNext,
        Step::InstallShop(Mapping::Filter),
        Step::InstallShop(Mapping::Split),
        Step::InstallShop(Mapping::Lookup),
        Step::RevertTickets,
        Step::InstallNextTickets,
        Step::Copy,
        Step::Follow,
        Step::TrimJournal,
        Step::InterruptTickets,
        Step::Diverge,
        Step::Switch,
        Step::Revert,
        Step::Finalize,
        Step::UpgradeTickets,
    ];

    /// Returns the keyword used in scripts.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Step::InstallNext => "install-next",
            Step::InstallShop(Mapping::Filter) => "shop-with-filter",
            Step::InstallShop(Mapping::Split) => "shop-with-split",
            Step::InstallShop(Mapping::Lookup) => "shop-with-lookup",
            Step::RevertTickets => "revert-tickets",
            Step::InstallNextTickets => "install-next-tickets",
            Step::Copy => "copy",
            Step::Follow => "follow",
            Step::TrimJournal => "trim-journal",
            Step::InterruptTickets => "interrupt-tickets",
            Step::Diverge => "diverge",
            Step::Switch => "switch",
            Step::Revert => "revert",
            Step::Finalize => "finalize",
            Step::UpgradeTickets => "upgrade-tickets",
        }
    }
}

/// Succeeds once a version of an application is active; until then, plans the installation of `package`.
pub(in crate::workloads) async fn install(
    admin: &Admin,
    application: &str,
    package: impl FnOnce() -> anyhow::Result<Package>,
) -> anyhow::Result<()> {
    if admin.app(application).await.is_ok_and(|app| app.in_force.is_some()) {
        return Ok(());
    }
    let change = package()?.plan(admin, &PlanOptions::FINALIZE).await?;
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
        let package = || application::package(version);
        context.retry(|| install(second, APPLICATION, package)).await;
        self.serving = self.clusters.serving().await;
        tracing::debug!("step {}", step.name());
        match step {
            Step::InstallNext => {}
            Step::InstallShop(mapping) => self.install_shop(mapping).await?,
            Step::RevertTickets => self.revert_tickets().await?,
            Step::InstallNextTickets => self.install_next_tickets().await?,
            Step::Copy => self.copy().await?,
            Step::Follow => self.follow().await?,
            Step::TrimJournal => self.trim_journals().await?,
            Step::InterruptTickets => self.interrupt_tickets().await?,
            Step::Diverge => self.diverge().await?,
            Step::Switch | Step::Revert => self.hand_over(step).await?,
            Step::Finalize => self.finalize().await?,
            Step::UpgradeTickets => self.upgrade_tickets().await?,
        }
        self.check_verdicts().await
    }

    /// Installs `shop`. The first cluster must install `transform` itself, after the switch.
    async fn install_shop(&self, mapping: Mapping) -> Result<(), Finding> {
        let context = self.clusters.context;
        for (side, admin) in self.clusters.sides.iter().enumerate() {
            let package = || shop::application::package(side);
            context.retry(|| install(admin, SHOP, package)).await;
        }
        let package = || operator::package(TRANSFORM, 2);
        context.retry(|| install(self.target(), TRANSFORM, package)).await;
        let selected = self.clusters.mapping.set(mapping);
        selected.map_err(|_| ("set-up", "a script can install shop only once".to_owned()))
    }

    async fn revert_tickets(&self) -> Result<(), Finding> {
        for admin in &self.clusters.sides {
            let install = || install(admin, TICKETS, || tickets::package(1, false));
            self.clusters.context.retry(install).await;
        }
        Tickets::new(self.clusters).await?.create_remainders().await?;
        self.clusters.has_tickets.store(true, Ordering::Relaxed);
        Ok(())
    }

    async fn install_next_tickets(&self) -> Result<(), Finding> {
        let (context, first, second) = (self.clusters.context, self.source(), self.target());
        let packages: [(_, _, &(dyn Fn() -> _ + Sync)); 3] = [
            (first, TICKETS, &|| tickets::package(1, false)),
            (second, TRANSFORM, &|| operator::package(TRANSFORM, 2)),
            (second, TICKETS, &|| tickets::portable_package(2)),
        ];
        for (admin, name, package) in packages {
            context.retry(|| install(admin, name, package)).await;
        }
        Tickets::new(self.clusters).await?.create_values().await?;
        self.clusters.has_tickets.store(true, Ordering::Relaxed);
        self.clusters.has_next_tickets.store(true, Ordering::Relaxed);
        Ok(())
    }

    async fn upgrade_tickets(&self) -> Result<(), Finding> {
        ensure(self.has_tickets(), "set-up", || {
            "the step revert-tickets or install-next-tickets must precede upgrade-tickets".to_owned()
        })?;
        let mut tickets = Tickets::new(self.clusters).await?;
        tickets.upgrade(self.source()).await.map(drop)
    }

    fn has_tickets(&self) -> bool {
        self.clusters.has_tickets.load(Ordering::Relaxed)
    }

    fn mapping(&self) -> Option<Mapping> {
        self.clusters.mapping.get().copied()
    }

    fn subjects(&self) -> Vec<&'static str> {
        let optional = [self.mapping().map(|_| SHOP), self.has_tickets().then_some(TICKETS)];
        SUBJECTS.into_iter().chain(optional.into_iter().flatten()).collect()
    }

    fn has_switched(&self) -> bool {
        self.clusters.has_switched.load(Ordering::Relaxed)
    }

    /// Returns the target's migrations, and fails if one has stopped at a row.
    async fn migrations(&self) -> Result<Vec<MigrationStatus>, Finding> {
        let target = self.target();
        let all = self
            .clusters
            .context
            .retry(|| target.list_migrations())
            .await
            .migrations;
        for migration in &all {
            let stuck = migration.tables.iter().find(|table| table.stuck.is_some());
            let is_excused = self.excused.contains(&(1 - self.serving, migration.id)) && migration.stage.is_final();
            ensure(stuck.is_none() || is_excused, NEVER_STUCK, || format!("{stuck:?}"))?;
        }
        Ok(all)
    }

    async fn running(&self) -> Result<Vec<MigrationStatus>, Finding> {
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
            let details = self.clusters.context.retry(|| target.migration_status(id)).await;
            let state = details.verdict.as_ref().map(|verdict| verdict.state);
            let has_differed = details.resynchronizations > 0 || state == Some(MigrationVerdictState::Different);
            ensure(!has_differed, NEVER_DIFFERS, || format!("{details:?}"))?;
        }
        Ok(())
    }

    /// Returns a request with small pages, so that even the workload's small tables need several.
    fn request(&self, application: &str, follow: bool) -> MigrationPlan {
        let mut request = MigrationPlan::new(self.clusters.addresses(self.serving), application);
        request.follow = follow;
        request.page_size = self.clusters.context.pick(&[None, Some(2), Some(7)]);
        request.concurrency = self.clusters.context.pick(&[None, Some(3)]);
        if let Some(mapping) = self.mapping().filter(|_| application == SHOP) {
            request.mapping = mapping.spec();
        }
        request
    }

    async fn plan(&self, subject: &str, follow: bool) -> Result<Planned, Error> {
        if subject != TOPICS_APPLICATION {
            return self.target().start_migration(&self.request(subject, follow)).await;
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
        for subject in self.subjects() {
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
        if self.has_switched() {
            // The clusters plan the reverse migrations themselves, but without a table that has lookups.
            self.wait_until_following().await?;
            if self.serving == 0 && self.mapping() == Some(Mapping::Lookup) {
                let mut request = self.request(SHOP, true);
                request.overwrite = true;
                self.restart(&request).await;
            }
        }
        for subject in self.subjects() {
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
            if let Some(subject) = self.subjects().into_iter().find(is_missing) {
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
        let mut applications = vec![APPLICATION, "documents"];
        // A reverse migration cannot scan again after a filter or a map.
        applications.extend(self.mapping().filter(|_| !self.has_switched()).map(|_| SHOP));
        self.wait_until_following().await?;
        self.check_verdicts().await?;
        for migration in self.running().await? {
            if applications.contains(&migration.application.as_str()) {
                self.excused.insert((1 - self.serving, migration.id));
                self.set_paused(migration.id, true).await;
            }
        }
        context.environment.sleep(PAUSE).await;
        let journals: Vec<String> = applications.into_iter().map(journal_of).collect();
        for stream in context.retry(|| source.streams()).await.streams {
            if journals.contains(&stream.name) {
                context.retry(|| source.trim_stream(&stream.name, stream.end)).await;
            }
        }
        self.wait_until_following().await
    }

    /// Deletes a copied ticket while the reverse migration is stopped, so that only a scan can notice it.
    async fn interrupt_tickets(&mut self) -> Result<(), Finding> {
        let (context, source, target) = (self.clusters.context, self.source(), self.target());
        self.wait_until_following().await?;
        let mut tickets = Tickets::new(self.clusters).await?;
        tickets.change_spare(Operation::SetDetail(1)).await?;
        let written = context.retry(|| source.handover()).await.index;
        let is_current = |it: &MigrationStatus| {
            it.application == TICKETS && it.tables.iter().all(|table| table.reached >= Some(written))
        };
        while !self.running().await?.iter().any(is_current) {
            self.wait("the reverse migration of tickets is behind").await;
        }
        context.retry(|| stop_migrations(target, TICKETS)).await;
        tickets.change_spare(Operation::Delete).await?;
        let streams = context.retry(|| source.streams()).await.streams;
        for stream in streams.iter().filter(|it| it.name == journal_of(TICKETS)) {
            context.retry(|| source.trim_stream(&stream.name, stream.end)).await;
        }
        let resumed = context.retry(|| self.plan(TICKETS, true)).await;
        self.excused.insert((1 - self.serving, resumed.change));
        self.wait_until_following().await
    }

    /// Replaces the migration of an application.
    async fn restart(&self, request: &MigrationPlan) -> u64 {
        let target = self.target();
        let attempt = || async {
            stop_migrations(target, &request.application).await?;
            target.start_migration(request).await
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
        let keyed = self.clusters.keys.is_supported();
        let keyed = keyed.then(|| original.clone().header(request_keys::HEADER, DIVERGENT_KEY));
        let original = keyed.as_ref().unwrap_or(&original);
        context.retry(|| source.http().send(original)).await;
        // A migration without events lets the target accept commands.
        let mut request = self.request("bench", true);
        request.events = Some(false);
        let partial = self.restart(&request).await;
        self.excused.insert((1 - self.serving, partial));
        self.wait_until_following().await?;
        if let Some(retry) = &keyed {
            request_keys::verify_pause(self.clusters, target, retry).await?;
        }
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

    /// Returns the request for a switch that accepts no loss except filtered rows and expired orders.
    fn switch_request(&self) -> TakeoverRequest {
        // After a revert, a lookup requires a new migration. An order that expires before that migration's scan remains
        // in the second cluster. The comparison with the model fails if clients can see such a row.
        let may_have_expired = self.mapping() == Some(Mapping::Lookup) && self.has_switched();
        let expired = may_have_expired.then_some("shop.orders:stale");
        let loss = self.mapping().and_then(Mapping::loss).or(expired);
        let loss = loss.filter(|_| self.serving == 0);
        TakeoverRequest {
            from: self.clusters.addresses(self.serving),
            hold_ms: self.draw_hold_ms(),
            leave_behind: loss.into_iter().map(str::to_owned).collect(),
        }
    }

    /// Checks that the first switch is refused unless it accepts the filtered rows by name.
    async fn check_loss(&self, name: &str) -> Result<(), Finding> {
        let mut request = self.switch_request();
        request.leave_behind.clear();
        loop {
            let dry_run = || self.target().dry_run_takeover(&request);
            let dry_run = self.clusters.context.retry(dry_run).await;
            let status = dry_run.findings.iter().find(|it| it.name == name).map(|it| it.status);
            if status == Some(TakeoverFindingStatus::Loss) {
                return ensure(!dry_run.ready, NAMED_LOSSES, || format!("{dry_run:?}"));
            }
            self.wait(format!("{name} is not a loss in {dry_run:?}")).await;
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
        if let Some(name) = self.mapping().and_then(Mapping::loss).filter(|_| !self.has_switched()) {
            self.check_loss(name).await?;
        }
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

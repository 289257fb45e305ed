//! The lag of the standbys, and this node's obstacles to taking over.

use std::collections::BTreeSet;

use environment::Instant;
use environment::metrics::Page;
use machine::{Body, Catalog, Code, Decision, Obstacle, ObstacleKind, Setting, StandbyView, refused};

use super::handle::Handle;
use super::readiness;
use crate::state::applied_state::AppliedSummary;

impl Handle {
    pub(super) fn standby_view(&self) -> StandbyView {
        let (readings, now) = (self.standby_readings.lock().clone(), self.metrics.clock.now());
        let age_ms = |time: Instant| (now - time).as_millis() as u64;
        let lags = readings.confirmed.into_iter();
        StandbyView {
            lags_ms: lags.map(|(node, time)| (node, age_ms(time))).collect(),
            majority_lag_ms: readings.majority.map(age_ms),
            is_suspended: self.loss_bound.is_suspended(),
            silence_ms: readings.heard_at.map(age_ms),
            applied_time: self.applied_state.time(),
        }
    }

    /// See [`machine::Overview::standby_obstacles`].
    pub(super) fn obstacles(&self) -> Vec<Obstacle> {
        let summary = self.applied_state.summary();
        let mut obstacles = Vec::from_iter(self.code_obstacle(&summary));
        obstacles.extend(self.endpoint_obstacles(&summary));
        let disk = self.vitals.fault().or_else(|| self.disk_space.shortage());
        let others = [
            (ObstacleKind::Backup, self.backup_obstacle(&summary.catalog)),
            (ObstacleKind::Tiering, self.tiering_obstacle(&summary)),
            (ObstacleKind::Digest, self.data_obstacle(&summary)),
            (ObstacleKind::Disk, disk),
        ];
        obstacles.extend(
            others
                .into_iter()
                .filter_map(|(kind, message)| Some(kind.with(message?))),
        );
        obstacles
    }

    fn code_obstacle(&self, summary: &AppliedSummary) -> Option<Obstacle> {
        let Some(version) = readiness::missing_version(&summary.catalog, &self.registry) else {
            let reason = summary.parked.as_ref()?;
            return Some(ObstacleKind::Binary.with(format!("it is parked: {reason}")));
        };
        let kind = match version.code {
            Code::Wasm { .. } => ObstacleKind::Modules,
            Code::Native => ObstacleKind::Binary,
        };
        Some(kind.with(readiness::describe_missing(version)))
    }

    /// Checks the endpoints of the active versions, and those of pending calls that earlier versions have requested.
    fn endpoint_obstacles(&self, summary: &AppliedSummary) -> Vec<Obstacle> {
        let (catalog, mut needed) = (&summary.catalog, BTreeSet::new());
        for (name, application) in &catalog.applications {
            let contract = application.active.and_then(|active| catalog.contract(name, active));
            let endpoints = contract.into_iter().flat_map(|contract| &contract.endpoints);
            needed.extend(endpoints.map(|endpoint| (name.as_str(), endpoint.as_str())));
        }
        let routes = summary.calls.by_endpoint().into_iter();
        needed.extend(routes.filter(|(_, counts)| counts.pending > 0).map(|(route, _)| route));
        let missing = needed
            .into_iter()
            .filter_map(|(application, endpoint)| self.calls.endpoints.obstacle(endpoint, application));
        let messages: BTreeSet<String> = missing.collect();
        let messages = messages.into_iter();
        messages.map(|message| ObstacleKind::Endpoints.with(message)).collect()
    }

    fn backup_obstacle(&self, catalog: &Catalog) -> Option<String> {
        if self.backup.is_none() {
            let mut voters = catalog.voters.iter();
            let is_needed = voters.any(|voter| !catalog.backup_configuration(*voter).is_empty());
            let message =
                "it has no --backup-url, so the continuous backup would stop: give it the voters' backup settings";
            return is_needed.then(|| message.to_owned());
        }
        match &*self.backup_probe.lock() {
            Some(Ok(())) => None,
            Some(Err(error)) => Some(format!("it cannot read the continuous backup: {error}")),
            None => Some("its backup destination has not responded yet".to_owned()),
        }
    }

    fn tiering_obstacle(&self, summary: &AppliedSummary) -> Option<String> {
        if self.tier.options().is_none() {
            let is_needed = !summary.tiering.offloaded.is_empty() || summary.catalog.enables_tiering();
            let message =
                "it has no --tiering-url, so it cannot read offloaded events: give it the voters' tiering settings";
            return is_needed.then(|| message.to_owned());
        }
        let unreported = || "has not confirmed yet that it can read the offloaded events".to_owned();
        let failure = self.tier.status().failure(false);
        let failure = failure.or_else(|| (!summary.tiering.may_vote(self.node)).then(unreported))?;
        Some(format!("it {failure}"))
    }

    fn data_obstacle(&self, summary: &AppliedSummary) -> Option<String> {
        let metadata = self.maintenance.lifecycle().metadata();
        if metadata.repair.is_some() || self.maintenance.is_fetching() {
            return Some("it is replacing its data by a snapshot: wait until it has caught up".to_owned());
        }
        let incomplete = |index| format!("it was rebuilt, and does not have entry {index} again yet");
        readiness::diverged(summary, self.node).or_else(|| metadata.votes_from.map(incomplete))
    }

    /// Refuses a new or lower bound that would suspend service at once.
    pub(super) fn bound_refusal(&self, body: &Body) -> Option<Decision> {
        let Body::ChangeSetting(change) = body.bare() else {
            return None;
        };
        let bound_ms = change.value.filter(|_| change.setting == Setting::StandbyLagMaxMs)?;
        let current = self.applied_state.catalog().setting(change.setting);
        let lag_ms = self.standby_view().majority_lag_ms?;
        (lag_ms > bound_ms && current.is_none_or(|current| bound_ms < current)).then(|| {
            let reason = format!(
                "a bound of {bound_ms} ms would suspend service, because the standbys lag by {lag_ms} ms: see `seachange \
                 standby status`, or choose a higher value"
            );
            refused("setting_out_of_range", reason)
        })
    }

    pub(super) fn standby_metrics(&self, page: &mut Page) {
        let (view, catalog) = (self.standby_view(), self.applied_state.catalog());
        let seconds = |ms: u64| ms as f64 / 1000.0;
        let help = "Time since a standby last had everything that the leader had sent. Reported only by the leader.";
        let mut gauge = page.gauge("seachange_standby_lag_seconds", help);
        for (node, lag_ms) in &view.lags_ms {
            gauge.of(&[("peer", &node.to_string())], seconds(*lag_ms));
        }
        for (name, help, value_ms) in [
            (
                "seachange_standby_majority_lag_seconds",
                "Lag that a majority of the standbys does not exceed. Reported only by the leader.",
                view.majority_lag_ms,
            ),
            (
                "seachange_standby_lag_max_seconds",
                "The setting `standby-lag-max-ms`, if it is set.",
                catalog.setting(Setting::StandbyLagMaxMs),
            ),
        ] {
            let mut gauge = page.gauge(name, help);
            value_ms.into_iter().for_each(|ms| gauge.is(seconds(ms)));
        }
        let help = "1 while the leader rejects requests because the standbys exceed `standby-lag-max-ms`.";
        page.gauge("seachange_standby_suspended", help)
            .is(u64::from(view.is_suspended));
        let help = "Reasons why this node could not take over, by kind. Reported only by standbys.";
        let mut gauge = page.gauge("seachange_standby_obstacles", help);
        if catalog.is_standby(self.node) {
            let obstacles = self.obstacles();
            for kind in ObstacleKind::ALL {
                let count = obstacles.iter().filter(|obstacle| obstacle.kind == kind).count();
                gauge.of(&[("kind", kind.name())], count);
            }
        }
    }
}

//! Rejects unknown keys while this cluster has another cluster's writes without their keys.

use std::collections::BTreeMap;

use super::model::{Cursor, LOSS_NAME, Pauses};
use crate::migration::model::import::{Migration, PlanMigration};
use crate::{Catalog, ChangeEventKind, ChangeId, ClusterId, Feature, Machine, Setting, Stage, Subject, TimeMs};

fn is_current(sources: &Pauses, now: TimeMs) -> bool {
    sources.values().any(|until| now < *until)
}

fn extend(pauses: &mut BTreeMap<String, Pauses>, application: &str, source: ClusterId, until: TimeMs) {
    let sources = pauses.entry(application.to_owned()).or_default();
    let end = sources.entry(source).or_insert(until);
    *end = until.max(*end);
}

impl Machine {
    /// Returns whether new keys are rejected for an application or, given `None`, for any application.
    pub(super) fn are_keys_paused(&self, application: Option<&str>) -> bool {
        let pauses = &self.catalog.key_pauses;
        let is_current = |sources: &Pauses| is_current(sources, self.time());
        self.are_all_keys_paused()
            || match application {
                Some(name) => pauses.get(name).is_some_and(is_current),
                None => pauses.values().any(is_current),
            }
    }

    pub(super) fn are_all_keys_paused(&self) -> bool {
        self.catalog.setting(Setting::IdempotencyKeysPaused) == Some(1)
    }

    /// Rejects the unknown keys of all applications, until an operator changes the setting.
    pub(crate) fn pause_new_keys(&mut self) {
        if self.catalog.has(Feature::RequestKeys) {
            self.catalog_mut()
                .cluster
                .settings
                .insert(Setting::IdempotencyKeysPaused, 1);
        }
    }

    /// Returns the pauses for a cluster that takes over from this one. That cluster does not continue this one's migrations.
    pub(super) fn pauses_to_hand_over(&self) -> BTreeMap<String, Pauses> {
        let (catalog, now) = (&self.catalog, self.time());
        let mut pauses = (*catalog.key_pauses).clone();
        pauses.retain(|_, sources| is_current(sources, now));
        let plans = catalog.migrations().map(|(.., migration)| &migration.plan);
        for plan in plans.filter(|plan| catalog.leaves_keys_behind(plan)) {
            extend(&mut pauses, &plan.application, plan.cluster, catalog.key_expiry(now));
        }
        pauses
    }

    /// Ends the pauses that wait for the keys of `source`, which a takeover has copied, and adopts that cluster's own pauses.
    pub(super) fn take_over_pauses(&mut self, source: ClusterId, copied: &Cursor) {
        if copied.is_paused {
            self.pause_new_keys();
        }
        let lead = self.time().0.saturating_sub(copied.time.0);
        let catalog = self.catalog_mut();
        catalog.retain_key_pauses(|cluster, _| cluster != source);
        for (application, sources) in &copied.pauses {
            for (cluster, until) in sources {
                if copied.time < *until && *cluster != catalog.cluster.id {
                    catalog.pause_keys(application, *cluster, TimeMs(until.0.saturating_add(lead)));
                }
            }
        }
    }
}

impl Catalog {
    /// Returns the applications that reject new keys because a migration has ended without a cutover.
    pub fn applications_with_paused_keys(&self, now: TimeMs) -> impl Iterator<Item = &str> {
        let paused = self.key_pauses.iter().filter(move |(_, it)| is_current(it, now));
        paused.map(|(application, _)| application.as_str())
    }

    /// Pauses the keys of a migration's application for one key lifetime, because the migration ends without a cutover.
    pub(crate) fn pause_keys_after_stop(&mut self, plan: &PlanMigration, now: TimeMs) {
        self.retain_key_pauses(|_, until| now < until);
        if self.leaves_keys_behind(plan) {
            self.pause_keys(&plan.application, plan.cluster, self.key_expiry(now));
        }
    }

    /// Pauses the keys of the migrations that a restore ends. The catalog has no time, so only an operator ends these pauses.
    pub(crate) fn pause_keys_after_restore(&mut self) {
        let plans = self.migrations().map(|(.., migration)| &migration.plan);
        let plans: Vec<PlanMigration> = plans.filter(|plan| self.leaves_keys_behind(plan)).cloned().collect();
        for plan in plans {
            self.pause_keys(&plan.application, plan.cluster, TimeMs(u64::MAX));
        }
    }

    /// Pauses the keys of the migrations that ended before the level supported keys, because their sources may have had some.
    pub(crate) fn pause_keys_after_raise(&mut self, now: TimeMs) {
        let ended = self.changes.iter().filter_map(|(id, change)| {
            let Subject::Migration(Migration { plan, .. }) = &change.subject else {
                return None;
            };
            let lacks_keys = change.stage == Stage::Aborted
                || change.stage == Stage::Finalized && !self.has_taken_over_keys(plan.cluster, *id);
            // A restore ends a migration without an event.
            let last = change
                .history
                .last()
                .filter(|it| it.kind == ChangeEventKind::MigrationStopped);
            lacks_keys.then(|| (plan.clone(), self.key_expiry(last.map_or(now, |event| event.time))))
        });
        for (plan, until) in Vec::from_iter(ended) {
            if now < until && self.leaves_keys_behind(&plan) && self.applications.contains_key(&plan.application) {
                self.pause_keys(&plan.application, plan.cluster, until);
            }
        }
    }

    /// Returns whether a takeover from `source` has followed a migration, without accepting the loss of keys.
    fn has_taken_over_keys(&self, source: ClusterId, migration: ChangeId) -> bool {
        let mut switched = self
            .changes
            .range(migration..)
            .filter(|(_, it)| it.switch_index.is_some());
        switched.any(|(_, change)| {
            matches!(&change.subject, Subject::Takeover(takeover)
                if takeover.plan.cluster == source && takeover.plan.excluded.iter().all(|it| it != LOSS_NAME))
        })
    }

    fn leaves_keys_behind(&self, plan: &PlanMigration) -> bool {
        self.has(Feature::RequestKeys) && plan.follow && !plan.is_for_topics()
    }

    fn pause_keys(&mut self, application: &str, source: ClusterId, until: TimeMs) {
        // An earlier acceptance does not cover this pause, so the setting must not show one.
        if self.setting(Setting::IdempotencyKeysPaused) == Some(0) {
            self.cluster.settings.remove(&Setting::IdempotencyKeysPaused);
        }
        extend(&mut self.key_pauses, application, source, until);
    }

    fn retain_key_pauses(&mut self, is_retained: impl Fn(ClusterId, TimeMs) -> bool) {
        self.key_pauses.retain(|_, sources| {
            sources.retain(|cluster, until| is_retained(*cluster, *until));
            !sources.is_empty()
        });
    }
}

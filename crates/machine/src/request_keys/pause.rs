//! Rejects unknown keys while this cluster has another cluster's writes without their keys.

use std::collections::BTreeSet;

use crate::{Catalog, Feature, Machine, Setting, Stage, Subject, TimeMs};

impl Machine {
    /// Returns whether new keys are rejected for any application that `is_selected` accepts.
    pub(super) fn are_keys_paused(&self, is_selected: &dyn Fn(&str) -> bool) -> bool {
        match self.catalog.setting(Setting::IdempotencyKeysPaused) {
            Some(value) => value == 1,
            None => self.has_stopped_migration(is_selected),
        }
    }

    /// Returns whether an application's latest following migration ended without a cutover, within a key's lifetime.
    fn has_stopped_migration(&self, is_selected: &dyn Fn(&str) -> bool) -> bool {
        let mut seen = BTreeSet::new();
        self.catalog.changes.values().rev().any(|change| {
            let Subject::Migration(migration) = &change.subject else {
                return false;
            };
            let (plan, ended) = (
                &migration.plan,
                change.history.last().map_or(TimeMs(0), |event| event.time),
            );
            plan.follow
                && is_selected(&plan.application)
                && seen.insert(&plan.application)
                && change.stage == Stage::Aborted
                && self.time() < self.key_expiry(ended)
                && self.catalog.applications.contains_key(&plan.application)
        })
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
}

impl Catalog {
    /// Withdraws the operator's acceptance of unknown keys, which does not cover a migration that stops later.
    pub(crate) fn withdraw_key_acceptance(&mut self) {
        if self.setting(Setting::IdempotencyKeysPaused) == Some(0) {
            self.cluster.settings.remove(&Setting::IdempotencyKeysPaused);
        }
    }
}

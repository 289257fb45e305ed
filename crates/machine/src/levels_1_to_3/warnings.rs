//! Warnings about changes whose partial rows or remainders the cluster has not tracked since the switch.
//!
//! Apply cannot change at earlier levels, so these warnings are derived from the catalog and never stored.

use std::collections::BTreeMap;

use crate::{Catalog, Change, ChangeId, Feature, Index};

impl Catalog {
    /// Returns a warning for each table in which a revert of change `id` may restore partial rows that the cluster
    /// cannot find.
    ///
    /// Call this on the catalog from before the revert, which removes the records of the moves.
    #[must_use]
    pub fn untracked_split_warnings(&self, id: ChangeId) -> Vec<String> {
        let Some((_, change, upgrade)) = self.upgrade_record(id) else {
            return Vec::new();
        };
        let application = &upgrade.application;
        let Some(moving) = self.moving(application).filter(|moving| moving.change == id) else {
            return Vec::new();
        };
        if self.has_had_since(Feature::PartialRows, change.switch_index) {
            return Vec::new();
        }
        let mut parts = BTreeMap::<&str, Vec<&str>>::new();
        for (number, part) in moving.moves.iter().enumerate() {
            if moving.is_part(number) {
                parts.entry(&part.spec.from).or_default().push(&part.spec.to);
            }
        }
        let level = Feature::PartialRows.level();
        let describe = |(table, parts): (&str, Vec<&str>)| {
            format!(
                "the revert of change {id} can restore partial documents in table {table}: below level {level}, the \
                 cluster does not track rows that are deleted from only some parts of a split ({}). After the revert, run \
                 `seachange scan {application} {table}`, and delete or rewrite the documents that lack fields",
                parts.join(", ")
            )
        };
        parts.into_iter().map(describe).collect()
    }

    /// Returns whether the cluster retains the remainders of every write that the new version of an open change makes.
    #[must_use]
    pub fn retains_remainders(&self, id: ChangeId) -> bool {
        let Some((_, change, upgrade)) = self.upgrade_record(id) else {
            return false;
        };
        let has_stores = (self.stores(&upgrade.application).iter()).any(|store| store.target().is_some());
        self.has_had_since(Feature::Remainders, change.switch_index)
            && (has_stores || self.moving(&upgrade.application).is_none())
    }

    /// Returns whether the cluster has had a feature ever since the entry `switch`, which is `None` for a change that
    /// has not taken effect yet.
    #[must_use]
    pub fn has_had_since(&self, feature: Feature, switch: Option<Index>) -> bool {
        if !self.has(feature) {
            return false;
        }
        let Some(switch) = switch else { return true };
        let ended_earlier =
            |change: &Change| change.stage.is_final() && change.history.last().is_some_and(|last| last.index <= switch);
        let level = feature.level();
        match self.raises().find(|(_, raise)| raise.from < level && level <= raise.to) {
            Some((raise, _)) => ended_earlier(raise),
            // The record of the level raise is no longer retained. Finished changes are discarded oldest first, so if a
            // change that ended before the switch is still retained, the raise also preceded the switch.
            None => self.changes.values().any(ended_earlier),
        }
    }
}

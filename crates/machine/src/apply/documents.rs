//! Special handling of the built-in `documents` application: its deletions, and the timers that a new version sets.
//!
//! A change of a collection's rules can require an update of its existing documents. The update is started by the entry
//! that switches the version, so it cannot be lost if the node that requested the change fails.

use crate::change::dispatch;
use crate::command::tables::Tables;
use crate::command::write_path::{WriteCause, WriteOrigin, WritePath};
use crate::state::machine::{Machine, World};
use crate::tables::model::json::{self, Items};
use crate::{Body, Catalog, ChangeStep, Contract, Decision, Feature, Index, Misuse, Step, Stop, TIMERS};

const APPLICATION: &str = "documents";

impl crate::Request {
    /// Returns whether the request does nothing but delete documents.
    #[must_use]
    pub fn only_deletes_documents(&self) -> bool {
        type Object<T> = std::collections::BTreeMap<String, T>;
        let parse = || serde_json::from_slice::<Object<Vec<Object<&serde_json::value::RawValue>>>>(&self.payload);
        (&*self.application, &*self.command) == (APPLICATION, crate::erasure::ERASE_COMMAND)
            || (&*self.application, &*self.command) == (APPLICATION, "write")
                && parse().is_ok_and(|it| {
                    it.values()
                        .flatten()
                        .all(|write| write.get("how").is_some_and(|how| how.get() == r#""delete""#))
                })
    }
}

impl Catalog {
    /// Returns whether an entry plans the drop of a collection, or switches a change of the collections, which a drop must wait for.
    #[must_use]
    pub fn advances_collection_drop(&self, body: &Body) -> bool {
        let (plan, contract) = match body.bare() {
            Body::PlanApplication(plan) => (plan, None),
            Body::PlanWithSafeguards(it) => (&it.plan, it.safeguards.contract.as_deref()),
            Body::ChangeStep(it) if it.step == Step::Switch => {
                return self
                    .upgrade(it.change)
                    .is_some_and(|upgrade| self.is_builtin_documents(&upgrade.application));
            }
            _ => return false,
        };
        let Some(active) = self
            .active_version(APPLICATION)
            .filter(|_| self.is_builtin_documents(&plan.manifest.application))
        else {
            return false;
        };
        // A permanent drop first replaces the collection's rules with this marker.
        let markers = |contract: Option<&Contract>| contract.map_or(0, |it| it.config.matches(r#""/dropped""#).count());
        plan.manifest.tables.len() < active.manifest.tables.len()
            || markers(contract) > markers(self.contract(APPLICATION, active.manifest.version))
    }
}

impl Machine {
    /// Performs a step of a change. If the step activates a new version of `documents`, sets that version's timers.
    pub(super) fn take_step(
        &mut self,
        index: Index,
        step: &ChangeStep,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        let time = self.position.time;
        let decision = dispatch::take_step(self.catalog_mut(), index, time, step);
        let change = self.catalog.upgrade_record(step.change);
        let has_switched = change.is_some_and(|(_, change, upgrade)| {
            upgrade.application == APPLICATION && change.switch_index == Some(index)
        });
        if has_switched && self.catalog.has(Feature::DocumentsUpgrade) {
            // The order matters. A timer in the configuration may request a confirmed shortening of expiry times, so it
            // must replace the recomputation timer that `follow_expiry_rules` sets.
            self.follow_expiry_rules(index, world)?;
            self.set_configured_timers(index, world)?;
            self.purge_dropped_replies(index, world)?;
        }
        if let Some(name) = self.catalog.upgrade(step.change).map(|it| it.application.clone()) {
            self.remove_idle_stores(&name, &*world.txn)?;
        }
        Ok(decision)
    }

    /// Purges the stored replies of the collections that the active configuration marks as permanently dropped.
    fn purge_dropped_replies(&mut self, index: Index, world: &mut World<'_>) -> Result<(), Stop> {
        let catalog = self.catalog.clone();
        let contract = catalog
            .active_contract(APPLICATION)
            .filter(|_| catalog.is_builtin_documents(APPLICATION));
        let collections = contract.into_iter().flat_map(|it| Items::of(it.config.as_bytes()));
        for collection in collections.filter(|it| json::member(json::value(it.value), "/dropped").is_some()) {
            let name = json::text(collection.name).unwrap_or_default();
            self.purge_replies(index, APPLICATION, Some(&String::from_utf8_lossy(&name)));
        }
        self.purge_keys(crate::limits::PURGE_ROWS_MAX, world.txn)?;
        Ok(())
    }

    /// Sets or cancels the timers in the JSON member [`TIMERS`] of the active configuration. That member maps each key
    /// to a timer, or to `null` to cancel the timer.
    fn set_configured_timers(&mut self, index: Index, world: &mut World<'_>) -> Result<(), Stop> {
        let catalog = self.catalog.clone();
        let Some(tables) = Tables::of(&catalog, APPLICATION) else {
            return Ok(());
        };
        let config = tables.contract().map(|contract| contract.config.as_bytes());
        let Some(timers) = config.and_then(|config| json::member(config, TIMERS)) else {
            return Ok(());
        };
        let origin = WriteOrigin::of_entry(WriteCause::ConfiguredTimers, index);
        let mut path = WritePath::new(&origin, &tables, &*world.txn, world.converter, self.position.time);
        for timer in Items::of(timers) {
            let Some(key) = json::text(timer.name) else { continue };
            let set = match json::value(timer.value) {
                b"null" => path.delete(TIMERS, &key),
                timer => path.put(TIMERS, &key, timer),
            };
            match set {
                // Ignore an invalid timer. Only a manually edited manifest can contain one, and the new version is
                // already active.
                Ok(()) | Err(Misuse::Failed(_)) => {}
                Err(Misuse::Stop(stop)) => return Err(stop),
            }
        }
        let mut writes = path.finish_batch()?;
        self.commit(&mut writes, &origin, &tables, world.txn)
    }
}

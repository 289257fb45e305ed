//! The fuel that an application may use in one entry (docs/adr/0050).

use std::collections::BTreeMap;

use crate::{Catalog, Decision, Feature, Index, Machine, limits};

/// A queue of the leader that proposes clients' commands. Each has a bit in [`Catalog::deferred_proposers`].
#[derive(Debug, Clone, Copy)]
pub(crate) enum Proposer {
    Requests = 1,
    Kafka = 2,
}

impl Catalog {
    fn defers(&self, proposer: Proposer) -> bool {
        self.deferred_proposers & proposer as u32 != 0
    }
}

impl Machine {
    /// Returns whether the application's remaining commands must wait for a later entry.
    #[inline]
    pub(crate) fn has_used_budget(&self, application: &str) -> bool {
        let is_used = |(name, spent): &(String, u64)| *spent >= limits::ENTRY_FUEL_BUDGET && name == application;
        self.entry_fuel.spent.iter().any(is_used) && self.catalog.has(Feature::FuelBudgets)
    }

    /// Returns whether a client's command is deferred. The later ones of its proposer are then deferred too, also those of
    /// the entries that are already in flight, until the proposer has seen all of them and resumes.
    #[inline]
    pub(crate) fn defers(&mut self, proposer: Proposer, application: &str) -> bool {
        if self.catalog.defers(proposer) {
            return true;
        }
        let is_used = self.has_used_budget(application);
        if is_used {
            self.catalog_mut().deferred_proposers |= proposer as u32;
        }
        is_used
    }

    pub(crate) fn end_deferral(&mut self, proposer: Proposer) {
        if self.catalog.defers(proposer) {
            self.catalog_mut().deferred_proposers &= !(proposer as u32);
        }
    }

    pub(crate) fn resume_requests(&mut self, index: Index) -> Decision {
        self.end_deferral(Proposer::Requests);
        Decision::Done { index }
    }

    /// Makes this state machine run every command, for a replay of the commands that have run in another one.
    pub fn ignore_fuel_budgets(&mut self) {
        self.entry_fuel.forced = Some(BTreeMap::new());
        self.end_deferral(Proposer::Requests);
        self.end_deferral(Proposer::Kafka);
    }
}

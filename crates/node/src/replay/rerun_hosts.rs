//! The instances in which a correction runs commands a second time. Sharing those of the first run could change its results.

use std::collections::BTreeSet;

use host::Host;
use machine::{Applications, ChangeId, Index, NodeId, RehearsalPlan, Rehearser, Stop, Trial};

pub(super) struct RerunHosts {
    pub applications: Host,
    pub converter: Host,
}

/// A replay takes part in no rehearsal.
impl Rehearser for RerunHosts {
    fn open(&mut self, _: ChangeId, _: Index, _: &BTreeSet<NodeId>, _: &RehearsalPlan) {}

    fn wants(&mut self, _: ChangeId, _: Index, _: Index, _: usize) -> bool {
        false
    }

    fn hosts(&mut self) -> (&mut dyn Applications, &mut dyn Applications) {
        (&mut self.applications, &mut self.converter)
    }

    fn tried(&mut self, _: Trial<'_>) {}

    fn failed(&mut self, _: ChangeId, _: &Stop) {}

    fn end_entry(&mut self) {
        self.applications.end_entry();
        self.converter.end_entry();
    }
}

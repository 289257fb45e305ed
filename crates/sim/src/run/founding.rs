//! Support for scripts in which all nodes have the same configuration, and found their cluster themselves.

use super::Run;
use super::shows::without_numbers;
use crate::fleet::{FIRST, Machine, Number};

impl Run {
    /// Returns whether a wiped node joins again. Without `--join`, the first node would found a new cluster.
    pub(super) fn rejoins_when_wiped(&self, number: Number) -> bool {
        number != FIRST || self.fleet.machine(number).is_some_and(Machine::bootstraps)
    }

    /// Records that a machine's disk was wiped. If no other machine has data, the nodes may found a new cluster, whose
    /// log is unrelated to the previous one.
    pub(super) fn note_wipe(&mut self, number: Number) {
        if self.one_cluster.forget(number) {
            self.watches.clear();
            self.durability = Default::default();
            self.staleness = Default::default();
        }
    }

    /// Returns the last warning of each process that is running but not serving.
    pub(super) fn waiting(&self) -> Vec<String> {
        let is_waiting = |machine: &&Machine| machine.incarnation.is_some() && machine.cluster().is_none();
        let line = |machine: &Machine| {
            let warning = machine.observed.lock().warning.clone().unwrap_or_default();
            format!("{}: {}", machine.number, without_numbers(&warning))
        };
        self.fleet.machines.iter().filter(is_waiting).map(line).collect()
    }
}

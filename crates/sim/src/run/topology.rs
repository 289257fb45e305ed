//! Zones and the desired topology.

use machine::NodeId;

use super::Run;
use super::availability::is_sound;
use crate::fleet::{FIRST, Machine, Number};
use crate::oracles::tolerance::Condition;
use crate::world::{Host, Link, Nanos, SECOND};

/// The interval between two observations of the nodes. A shorter fault does not make a voter dead.
const OBSERVE_INTERVAL: Nanos = SECOND / 4;

impl Run {
    /// Performs an action on the first cluster's machines in a zone, except for removed members.
    pub(super) fn in_zone(&mut self, zone: &str, act: fn(&mut crate::fleet::Fleet, Number)) -> Option<()> {
        let machines = self.fleet.of_cluster(FIRST).filter(|machine| machine.zone() == zone);
        let mut numbers = Vec::from_iter(machines.map(|machine| machine.number));
        numbers.retain(|number| !self.removed.contains(number));
        numbers.iter().for_each(|number| act(&mut self.fleet, *number));
        numbers.first().map(drop)
    }

    pub(super) fn prefer_zones(&self, zones: &[String]) -> Option<()> {
        let (operator, zones) = (self.operator.clone(), zones.to_vec());
        self.operate(async move { Ok(operator.admin().set_leader_zones(zones).await.map(drop)?) })
    }

    /// Records the true state of the first cluster's nodes, if they have zones.
    pub(super) fn observe_conditions(&mut self) {
        let now = self.world.now();
        if now < self.conditions_due || self.fleet.machine(FIRST).is_none_or(|first| first.zone().is_empty()) {
            return;
        }
        self.conditions_due = now + OBSERVE_INTERVAL;
        let is_clean =
            |from: &Machine, to: &Machine| self.network.link(Host(from.number), Host(to.number)) == Link::default();
        let has_no_fault = |machine: &Machine| {
            machine.status().is_some_and(|status| is_sound(machine, &status))
                && self
                    .fleet
                    .of_cluster(FIRST)
                    .all(|other| is_clean(machine, other) && is_clean(other, machine))
        };
        let leader = self.fleet.leader(FIRST).and_then(|leader| self.fleet.machine(leader));
        // A hung connection is not a property of its link.
        let is_observable = leader.is_some_and(has_no_fault) && !self.acted.iter().any(|verb| verb == "hang");
        for machine in self.fleet.of_cluster(FIRST) {
            let condition = match () {
                () if !is_observable => Condition::Unknown,
                () if machine.incarnation.is_none() => Condition::Down,
                () if has_no_fault(machine) => Condition::Sound,
                () => Condition::Unknown,
            };
            self.tolerance.observe(machine.number, condition, now);
        }
    }

    /// Returns the zones of the voters, of the spares and of the leader, as the leader knows them.
    pub(super) fn show_topology(&self) -> Option<Vec<String>> {
        let leader = self.fleet.machine(self.fleet.leader(FIRST)?)?;
        let catalog = leader.cluster()?.catalog();
        let list = |nodes: Vec<&NodeId>| {
            let mut zones = Vec::from_iter(nodes.into_iter().map(|node| format!(" {}", catalog.zone_of(*node))));
            zones.sort();
            zones.concat()
        };
        let spares = catalog.learners.iter().filter(|node| catalog.is_spare(**node));
        Some(vec![
            format!("voters:{}", list(catalog.voters.iter().collect())),
            format!("spares:{}", list(spares.collect())),
            format!("leader: {}", leader.zone()),
        ])
    }
}

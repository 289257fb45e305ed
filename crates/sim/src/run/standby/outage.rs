//! The outage of the region that has the voters. Unlike other faults, it outlasts the action `heal`.

use std::collections::BTreeSet;

use machine::Serving;
use machine::standby::Era;

use crate::fleet::{FIRST, Machine, Number};
use crate::run::{OPERATOR, READER, Run};
use crate::workloads::witness;
use crate::world::Host;

pub(super) struct Outage {
    /// The zone of the old region.
    pub zone: String,
    /// The machines of that region, except those that have since been wiped.
    pub lost: BTreeSet<Number>,
    /// The standby that can reach the old region.
    stray: Option<Number>,
    /// Whether it can also reach the other nodes.
    is_bridged: bool,
    /// The era of the last promotion before the outage.
    pub era: Era,
    /// Whether the standbys were ready to take over when the outage began.
    pub is_promotable: bool,
}

impl Outage {
    /// Leaves no standby on the side of the old region. The caller must then heal the network.
    pub fn reunite_standbys(&mut self) {
        self.stray = None;
    }

    fn separates(&self, one: Number, other: Number) -> bool {
        let is_old = |number: Number| self.lost.contains(&number) || self.stray == Some(number);
        let is_bridge = self.is_bridged && [Some(one), Some(other)].contains(&self.stray);
        is_old(one) != is_old(other) && !is_bridge
    }
}

impl Run {
    /// Returns the zone of the voters in the newest state.
    pub(super) fn voters_zone(&self) -> Option<String> {
        let catalog = self.newest(FIRST)?.catalog();
        catalog.zones_of(&catalog.voters).pop_last()
    }

    /// Returns whether every node outside the voters' zone knows that all of them are counted standbys.
    pub(in crate::run) fn are_standbys_ready(&self) -> bool {
        let Some(zone) = self.voters_zone().filter(|zone| !zone.is_empty()) else {
            return false;
        };
        let standbys = || self.fleet.of_cluster(FIRST).filter(|machine| machine.zone() != zone);
        let is_ready = |machine: &Machine| {
            machine.cluster().is_some_and(|cluster| {
                let catalog = cluster.catalog();
                catalog.is_standby(cluster.status().node)
                    && catalog.cluster.standby.counted.len() == standbys().count()
                    && !catalog.zones_of(&catalog.voters).contains("")
            })
        };
        let is_switching = |cluster: std::sync::Arc<dyn machine::Cluster>| cluster.catalog().members_change().is_some();
        standbys().all(is_ready) && !self.newest(FIRST).is_some_and(is_switching)
    }

    pub(super) fn lose_region(&mut self) -> Option<()> {
        self.cut_region(None)?;
        for number in self.standbys.outage.as_ref()?.lost.clone() {
            self.fleet.lose_power(number);
        }
        Some(())
    }

    pub(super) fn cut_region(&mut self, stray: Option<Number>) -> Option<()> {
        if self.standbys.has_outage() || !self.standbys.oracle.superseded.is_empty() || self.may_lose_takeover()? {
            return None;
        }
        let zone = self.voters_zone()?;
        let lost = self.fleet.of_cluster(FIRST).filter(|machine| machine.zone() == zone);
        let lost: BTreeSet<Number> = lost.map(|machine| machine.number).collect();
        let is_switching = self.standbys.requests.lock().switchovers > 0;
        self.write_to(&lost);
        self.standbys.outage = Some(Outage {
            zone,
            stray: stray.filter(|number| !lost.contains(number)),
            lost,
            is_bridged: false,
            era: self.standbys.oracle.era(),
            is_promotable: self.are_standbys_ready() && !is_switching,
        });
        self.enforce_outage();
        Some(())
    }

    /// Returns whether a standby lacks a step of a cutover. The other cluster could then not tell which of them serves.
    fn may_lose_takeover(&self) -> Option<bool> {
        let service = self.newest(FIRST)?.catalog().cluster.service.clone();
        let has_step = |machine: &Machine| {
            machine
                .cluster()
                .is_some_and(|it| it.catalog().cluster.service == service)
        };
        let has_takeover = !service.predecessors.is_empty() || service.serving != Serving::Here;
        Some(has_takeover && !self.fleet.of_cluster(FIRST).all(has_step))
    }

    pub(super) fn bridge(&mut self) -> Option<()> {
        let outage = self.standbys.outage.as_mut()?;
        outage.is_bridged = true;
        let stray = outage.stray?;
        self.reconnect(stray);
        Some(())
    }

    pub(super) fn return_region(&mut self) -> Option<()> {
        let outage = self.standbys.outage.take()?;
        self.standbys.requests.lock().round += 1;
        for number in outage.lost.iter().chain(&outage.stray) {
            self.reconnect(*number);
            self.fleet.start(*number);
        }
        Some(())
    }

    /// Reconnects a machine whose old data is gone.
    pub(super) fn release_from_outage(&mut self, number: Number) {
        if let Some(outage) = &mut self.standbys.outage {
            outage.lost.remove(&number);
            outage.stray.take_if(|stray| *stray == number);
        }
        self.reconnect(number);
    }

    fn reconnect(&self, number: Number) {
        for host in self.numbers().into_iter().map(Host).chain(client_hosts()) {
            self.set_cut(Host(number), host, false);
        }
        self.enforce_outage();
    }

    /// Cuts the links of the outage again. The clients and the second cluster also stay away from superseded nodes.
    pub(in crate::run) fn enforce_outage(&self) {
        for number in self.standbys.oracle.superseded.keys() {
            let others = self.fleet.machines.iter().filter(|machine| machine.founder != FIRST);
            for host in others.map(|machine| Host(machine.number)).chain(client_hosts()) {
                self.set_cut(Host(*number), host, true);
            }
        }
        let Some(outage) = &self.standbys.outage else {
            return;
        };
        let numbers = self.numbers();
        for one in &numbers {
            for other in numbers.iter().filter(|other| outage.separates(*one, **other)) {
                self.set_cut(Host(*one), Host(*other), true);
            }
        }
    }

    fn set_cut(&self, one: Host, other: Host, is_cut: bool) {
        self.network.set_link(one, other, |link| link.cut = is_cut);
        self.network.set_link(other, one, |link| link.cut = is_cut);
    }
}

/// Returns the machines of the workloads that may run beside standbys, of the consumer and of the operator.
fn client_hosts() -> impl Iterator<Item = Host> {
    let recovery = Host(crate::run::workloads::HOST_FIRST + crate::workloads::Workload::KafkaRecovery as u8);
    [witness::HOST, recovery, READER, OPERATOR].into_iter()
}

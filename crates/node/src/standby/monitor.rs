//! Measures the lag of the standbys, renews the leader's lease, and keeps a slow standby from postponing a purge.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use environment::Instant;
use machine::{Catalog, Index, NodeId, Role};
use parking_lot::Mutex;
use store::log::Log;
use tracing::warn;

use super::loss_bound::{LossBound, Terms};
use super::timeline::{Confirmation, Sample, Timeline, of_majority};
use crate::background::StateWatch;
use crate::raft::{Group, View};

const INTERVAL: Duration = Duration::from_millis(100);
/// The interval while the leader needs a lease. The shortest bound must allow for two of them.
const LEASE_INTERVAL: Duration = Duration::from_millis(25);
/// The time for which a purge waits for a standby. One that is merely far away then needs no snapshot.
const PURGE_WAIT_MAX: Duration = Duration::from_secs(5);

/// The results of the monitor's last round.
#[derive(Debug, Clone, Default)]
pub struct Readings {
    /// The time up to which each standby has confirmed everything. It is empty unless this node leads.
    pub confirmed: BTreeMap<NodeId, Instant>,
    /// The latest time that a majority of the counted standbys has confirmed.
    pub majority: Option<Instant>,
    /// The time of the last heartbeat that this node has received.
    pub heard_at: Option<Instant>,
}

/// The task. It runs on every node, also while a leader is parked or replays its log, and sleeps without standbys.
pub struct Monitor {
    pub watch: StateWatch,
    pub group: Group,
    pub log: Log,
    pub bound: LossBound,
    pub readings: Arc<Mutex<Readings>>,
}

impl Monitor {
    pub async fn run(mut self) {
        let (mut timeline, mut purge, mut heartbeats) = (None, None, 0);
        loop {
            // The log's end is read last, so that it includes the entries that were sent before `now`, and the bound's.
            let (now, catalog) = (self.watch.now(), self.watch.catalog());
            let (terms, view) = (Terms::of(&catalog), self.group.view());
            let sample = Sample {
                at: now,
                last: self.log.last().unwrap_or_default().0,
                bound: terms.map(|terms| terms.bound),
            };
            if std::mem::replace(&mut heartbeats, self.group.heartbeats()) != heartbeats {
                self.readings.lock().heard_at = Some(now);
            }
            let has_standbys = !catalog.cluster.standby.nodes.is_empty();
            let is_active = has_standbys && view.role == Role::Leader;
            timeline.take_if(|timeline: &mut Timeline| !is_active || timeline.term != view.term);
            let mut confirmations = BTreeMap::new();
            if is_active {
                let timeline = timeline.get_or_insert_with(|| Timeline::new(view.term, sample));
                timeline.record(sample);
                confirmations = self.confirmations(timeline, &catalog, &view, sample.last);
                self.release_purge(&mut purge, &catalog, &view);
            }
            let counted = || {
                let nodes = catalog.cluster.standby.counted.iter();
                nodes.filter_map(|node| confirmations.get(node))
            };
            self.publish(&confirmations, of_majority(counted().map(|standby| standby.at)));
            let interval = if let Some(terms) = terms.filter(|_| is_active) {
                let until = of_majority(counted().map(|standby| standby.safe_until));
                self.bound.renew(terms, until.flatten(), now);
                LEASE_INTERVAL
            } else {
                self.bound.idle(terms);
                INTERVAL
            };
            if !self.wait(has_standbys, interval).await {
                return;
            }
        }
    }

    /// Waits for the next round. Returns false if the node is stopping.
    async fn wait(&mut self, has_standbys: bool, interval: Duration) -> bool {
        if has_standbys {
            return self.watch.changed_within(interval).await;
        }
        let state = &self.watch.state;
        let has_joined = || !state.catalog().cluster.standby.nodes.is_empty();
        state.changed.until(has_joined).await;
        !self.watch.is_stopping()
    }

    fn confirmations(
        &self,
        timeline: &Timeline,
        catalog: &Catalog,
        view: &View,
        last: Index,
    ) -> BTreeMap<NodeId, Confirmation> {
        let confirmation = |node: NodeId| {
            // A standby leads during the joint configuration of a switchover.
            if node == self.group.node() && !self.group.promised.excludes(view.term) {
                return timeline.confirmation(Some(last), Some(self.watch.now()));
            }
            let mut others = view.members.iter().filter(|member| member.node != self.group.node());
            let member = others.find(|member| member.node == node);
            timeline.confirmation(
                member.and_then(|member| member.matched),
                self.group.heartbeat_accepted(node),
            )
        };
        let standbys = catalog.cluster.standby.nodes.iter();
        standbys.map(|node| (*node, confirmation(*node))).collect()
    }

    fn publish(&self, confirmations: &BTreeMap<NodeId, Confirmation>, majority: Option<Instant>) {
        let mut readings = self.readings.lock();
        readings.confirmed = confirmations
            .iter()
            .map(|(node, standby)| (*node, standby.at))
            .collect();
        readings.majority = majority;
    }

    /// Ends the replication to the standbys that a purge has waited for. `waiting` has the last purged entry, and the
    /// time since which the next purge has been due.
    fn release_purge(&self, waiting: &mut Option<(Index, Instant)>, catalog: &Catalog, view: &View) {
        let (postponed, now) = (self.group.postponed_purge(), self.watch.now());
        waiting.take_if(|(purged, _)| postponed.is_none_or(|postponed| postponed.purged != *purged));
        let Some(postponed) = postponed else { return };
        if now - waiting.get_or_insert((postponed.purged, now)).1 < PURGE_WAIT_MAX {
            return;
        }
        *waiting = None;
        let standbys = view.members.iter();
        for member in standbys.filter(|member| !member.voter && catalog.is_standby(member.node)) {
            if member
                .matched
                .is_some_and(|matched| (postponed.purged..postponed.due).contains(&matched))
            {
                warn!(node = %member.node, "a standby is too far behind to retain the log for it; it will fetch a snapshot");
                self.group.interrupt_replication(member.node);
            }
        }
    }
}

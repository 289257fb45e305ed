//! Leadership transfer. A leader hands over to a suitable member if it is parked, low on disk space, slow, unreachable
//! by clients, being drained, or outside its preferred zone.

use std::time::Duration;

use environment::{Environment, Instant, timeout};
use machine::log::codec::Codec;
use machine::{Feature, Index, NodeId};
use store::log::Log;
use tracing::{debug, info, warn};

use super::fitness::Fitness;
use super::probes::reaches;
use crate::background::StateWatch;
use crate::limits::{CLOCK_CALL_TIMEOUT, ELECTIONS_WINDOW, PEER_CALL_TIMEOUT, PROMOTE_LAG_MAX, REACH_INTERVAL};
use crate::metrics::debug_log::ELECTION;
use crate::peer::frames::Kind;
use crate::peer::messages::TransferReason;
use crate::raft::{Group, LeaderCalls};
use crate::storage::disk_space::DiskSpace;
use crate::topology::preference::Preference;

/// Maximum time that a leader may be parked before it hands over. Compiling modules after a restart takes less time.
const PARKED_MAX: Duration = Duration::from_secs(1);
/// Minimum time as leader before a handover for slowness. If leading itself makes a node slow, leadership would
/// otherwise rotate continuously.
const SLOW_TENURE_MIN: Duration = Duration::from_secs(60);
/// Delay between handover attempts.
const HANDOVER_RETRY: Duration = Duration::from_secs(10);

/// The task that decides whether this node should hand over leadership.
pub struct LeadershipMonitor {
    pub watch: StateWatch,
    pub group: Group,
    pub leader: LeaderCalls,
    pub log: Log,
    pub fitness: Fitness,
    pub disk_space: DiskSpace,
}

impl LeadershipMonitor {
    pub async fn run(mut self) {
        self.watch.report_rounds("leadership");
        let mut tenure: Option<Tenure> = None;
        while self.watch.changed().await {
            if !self.group.is_leader() {
                tenure = None;
                continue;
            }
            let (summary, now) = (self.watch.state.summary(), self.watch.now());
            let tenure = tenure.get_or_insert(Tenure {
                began: now,
                handled: Index::default(),
                parked_since: None,
                had_space_at: now,
                next: now,
                direct_commands: (now, self.fitness.direct_commands()),
                preference: Preference::default(),
            });
            tenure.parked_since = summary.parked.as_ref().map(|_| tenure.parked_since.unwrap_or(now));
            if !self.disk_space.is_low() {
                tenure.had_space_at = now;
            }
            let request = summary.catalog.cluster.members.leadership_request;
            if let Some((index, _)) = request.filter(|(_, node)| *node == self.group.node())
                && let Some((requested, current)) = self.log.term_at(index).zip(self.group.leader_term())
            {
                tenure.preference.record_request(index, requested, current);
            }
            // Ignore transfer requests from earlier terms, which have already succeeded or failed.
            let is_new = |index| index > tenure.handled && self.log.term_at(index) == self.group.leader_term();
            if let Some((index, node)) = request.filter(|(index, _)| is_new(*index)) {
                tenure.handled = index;
                if node != self.group.node() {
                    transfer_leadership_to(&self.watch.environment, &self.group, &[node]).await;
                }
                continue;
            }
            if now < tenure.next {
                continue;
            }
            let (reason, able) = match tenure.handover_reason(&self, now) {
                Some((reason, request)) => (reason, self.query_candidates(request).await.0),
                None if tenure.has_no_direct_clients(&self, now) => match self.reachable_candidates().await {
                    // This was only a reachability check, so it must not delay a leadership transfer for another
                    // reason.
                    better if better.is_empty() => continue,
                    better => ("clients cannot reach it", better),
                },
                None => {
                    self.follow_preference(&mut tenure.preference, now).await;
                    continue;
                }
            };
            debug!(target: ELECTION, node = %self.group.node(), reason, candidates = ?able, "looking for a successor");
            if !able.is_empty() {
                warn!(reason, "this node is unfit to lead; transferring leadership");
                if !summary.catalog.is_drained(self.group.node()) {
                    self.group.elections().record_unfitness(self.watch.now());
                }
                transfer_leadership_to(&self.watch.environment, &self.group, &able).await;
            }
            tenure.next = self.watch.now() + HANDOVER_RETRY;
        }
    }

    /// Hands over to a voter in a more preferred zone, if one is fit to lead.
    async fn follow_preference(&self, preference: &mut Preference, now: Instant) {
        let catalog = self.watch.catalog();
        let candidates = preference.candidates(&catalog, self.group.node(), now);
        if candidates.is_empty() {
            return;
        }
        let (view, slowness) = (self.group.view(), self.fitness.slowness());
        let probes = candidates.into_iter().map(async |node| {
            let member = view.members.iter().find(|member| member.node == node && member.alive)?;
            if view.committed.0.saturating_sub(member.matched?.0) > PROMOTE_LAG_MAX {
                return None;
            }
            let request = TransferReason::Preferred { slowness }.to_bytes();
            let caller = self.leader.caller(node);
            caller.call(Kind::MayLead, request, CLOCK_CALL_TIMEOUT).await.ok()?;
            reaches(&self.watch.environment, &catalog, node).await.then_some(node)
        });
        let fit = futures::future::join_all(probes).await;
        if let Some(node) = preference.successor(fit.into_iter().flatten().collect()) {
            info!(to = %node, "a voter in a preferred zone is fit to lead");
            transfer_leadership_to(&self.watch.environment, &self.group, &[node]).await;
        }
    }

    /// If most members cannot connect to this node's client port, returns the candidates whose client ports this node
    /// can reach. Otherwise returns no candidates.
    async fn reachable_candidates(&self) -> Vec<NodeId> {
        let (able, reached) = self.query_candidates(Some(TransferReason::Unreachable)).await;
        if reached.iter().filter(|reached| !**reached).count() * 2 <= reached.len() {
            return Vec::new();
        }
        let catalog = self.watch.catalog();
        let mut better = Vec::new();
        for node in able {
            if reaches(&self.watch.environment, &catalog, node).await {
                better.push(node);
            }
        }
        better
    }

    /// Returns the voters that report that they could lead, given this node's reason for handing over. If the reason is
    /// reachability, also returns whether each of them can reach this node's client port. Nodes of the first release
    /// cannot be queried, and are assumed to be able to lead.
    async fn query_candidates(&self, reason: Option<TransferReason>) -> (Vec<NodeId>, Vec<bool>) {
        let catalog = self.watch.catalog();
        let members = self.group.view().members;
        let is_candidate = |member: &&crate::raft::MemberView| {
            member.voter && member.alive && member.node != self.group.node() && !catalog.is_drained(member.node)
        };
        let (mut able, mut reached) = (Vec::new(), Vec::new());
        let request = reason.map(|reason| reason.to_bytes()).unwrap_or_default();
        for member in members.iter().filter(is_candidate) {
            let caller = self.leader.caller(member.node);
            if !catalog.has(Feature::Members) {
                able.push(member.node);
            } else if let Ok(response) = caller.call(Kind::MayLead, request.clone(), PEER_CALL_TIMEOUT).await {
                able.push(member.node);
                reached.extend(bool::from_bytes(&response).ok());
            }
        }
        (able, reached)
    }
}

/// State for one period during which this node is the leader.
struct Tenure {
    began: Instant,
    /// Index of the last leadership transfer request that this leader has handled.
    handled: Index,
    parked_since: Option<Instant>,
    had_space_at: Instant,
    /// Earliest time of the next handover attempt.
    next: Instant,
    /// The time of the last sample, and the number of commands received directly from clients until then.
    direct_commands: (Instant, u64),
    preference: Preference,
}

impl Tenure {
    /// Returns whether a shortage justifies a transfer. Members with equal disks briefly lack space for compactions in turn, so a
    /// recently elected leader first waits for its own, unless its disk is the only one that has been short.
    fn lacks_space(&self, disk_space: &DiskSpace, now: Instant) -> bool {
        let is_recent = |time: Instant| now - time < ELECTIONS_WINDOW;
        let waits = is_recent(self.began)
            && disk_space.peer_short_at().is_some_and(is_recent)
            && now - self.had_space_at < HANDOVER_RETRY;
        disk_space.is_low() && !(waits && disk_space.has_reserve())
    }

    /// Returns the reason why this node should not lead, if any, and the condition to send to the candidates.
    fn handover_reason(
        &self,
        monitor: &LeadershipMonitor,
        now: Instant,
    ) -> Option<(&'static str, Option<TransferReason>)> {
        let parked = self.parked_since.is_some_and(|since| now - since >= PARKED_MAX);
        match () {
            () if parked => Some(("it is parked", None)),
            () if monitor.watch.catalog().is_drained(monitor.group.node()) => Some(("it is about to be stopped", None)),
            // Nodes of the first release cannot report whether they have more disk space.
            () if !monitor.watch.catalog().has(Feature::Members) => None,
            () if self.lacks_space(&monitor.disk_space, now) => Some(("it is low on disk space", None)),
            () if monitor.fitness.is_slow() && now - self.began >= SLOW_TENURE_MIN => {
                let slowness = monitor.fitness.slowness();
                Some(("it is slow", Some(TransferReason::Slow { slowness })))
            }
            () => None,
        }
    }

    /// Returns whether no client has sent a command directly to this node recently. Either there are no clients, or
    /// they cannot reach this node.
    fn has_no_direct_clients(&mut self, monitor: &LeadershipMonitor, now: Instant) -> bool {
        let (at, before) = self.direct_commands;
        if now - at < REACH_INTERVAL {
            return false;
        }
        self.direct_commands = (now, monitor.fitness.direct_commands());
        self.direct_commands.1 == before && monitor.watch.catalog().has(Feature::Members)
    }
}

/// Timeout for a voter to take over after a transfer request.
const HANDOVER_ATTEMPT: Duration = Duration::from_secs(1);

/// Transfers leadership to a live voter, trying the most up-to-date voter first. Returns true if one took over.
///
/// After a handover request, the leader accepts no writes until a new term begins. If no member takes over, the
/// followers' election timeouts start that term. This node must not call an election: on a slow disk it may not yet
/// know that it was replaced.
pub async fn transfer_leadership(environment: &Environment, group: &Group) -> bool {
    let voters: Vec<NodeId> = group.view().members.iter().map(|member| member.node).collect();
    transfer_leadership_to(environment, group, &voters).await
}

/// Like [`transfer_leadership`], but considers only the members in `to`.
pub async fn transfer_leadership_to(environment: &Environment, group: &Group, to: &[NodeId]) -> bool {
    let (view, me) = (group.view(), group.node());
    let mut others: Vec<_> = view
        .members
        .iter()
        .filter(|member| member.voter && member.alive && member.node != me && to.contains(&member.node))
        .collect();
    others.sort_by_key(|member| std::cmp::Reverse(member.matched));
    for member in others {
        info!(to = %member.node, "transferring leadership");
        group.transfer_leadership(member.node).await;
        let gone = async {
            while group.is_leader() {
                environment.sleep(Duration::from_millis(5)).await;
            }
        };
        let completed = timeout(environment, HANDOVER_ATTEMPT, gone).await.is_ok();
        debug!(target: ELECTION, node = %me, to = %member.node, completed, "leadership transfer ended");
        if completed {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_shared_shortage_delays_transfer() {
        let (now, disk_space) = (Instant::default(), DiskSpace::new(1000));
        let tenure = Tenure {
            began: now,
            handled: Index(0),
            parked_since: None,
            had_space_at: now,
            next: now,
            direct_commands: (now, 0),
            preference: Preference::default(),
        };
        disk_space.record_with_working_space(2000, 4000);
        assert!(tenure.lacks_space(&disk_space, now));
        disk_space.record_peer_shortage(now);
        assert!(!tenure.lacks_space(&disk_space, now));
        assert!(tenure.lacks_space(&disk_space, now + HANDOVER_RETRY));
        disk_space.record(999);
        assert!(tenure.lacks_space(&disk_space, now));
    }
}

//! Starts an election early when the leader's process has exited (docs/adr/0018).

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use environment::{Environment, timeout};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use machine::NodeId;
use openraft::raft::{TransferLeaderRequest, VoteRequest, VoteResponse};
use parking_lot::Mutex;
use tracing::debug;

use super::codec;
use super::group::Group;
use super::types::{Types, Vote};
use crate::limits::{
    ELECTION_MS_MAX, ELECTION_MS_MIN, SUCCESSION_ATTEMPTS, SUCCESSION_LEASE, SUCCESSION_PROBE_INTERVAL,
    SUCCESSION_SPREAD_MS, SUCCESSION_TURN_PROBES,
};
use crate::metrics::debug_log::ELECTION;
use crate::peer::frames::Kind;
use crate::state::lifecycle::Lifecycle;

/// Starts an election early when the leader's process has exited.
///
/// The OS closes the connections of a process that exits, and refuses new ones, so the followers can detect the exit
/// without waiting for an election timeout. A node rejects pre-votes within the leader's lease (Raft dissertation, section
/// 4.2.3). It shortens that lease to [`SUCCESSION_LEASE`] only while its own connections to the leader are refused, so a
/// connection that closes while the leader is alive has no effect.
#[derive(Clone)]
pub(super) struct Succession {
    group: Group,
    lifecycle: Lifecycle,
    /// The number of the leader's connections that have closed since probing began, or 0 if this node is not probing.
    closures: Arc<AtomicU64>,
    /// Whether this node is waiting for the end of the whole lease. The leader's connections to a node all close together,
    /// and only one wait should start.
    is_waiting: Arc<AtomicBool>,
    pub(super) evidence: Arc<Evidence>,
}

/// This node's evidence that its leader has exited.
#[derive(Default)]
pub(super) struct Evidence {
    /// The number of append requests that this node has received.
    appends: AtomicU64,
    /// The vote of a leader that is silent and refuses connections, and the value of `appends` during that silence.
    exited: Mutex<Option<(Vote, u64)>>,
}

impl Evidence {
    pub(super) fn record_append(&self) {
        self.appends.fetch_add(1, Ordering::Relaxed);
    }

    fn appends(&self) -> u64 {
        self.appends.load(Ordering::Relaxed)
    }

    fn has_exited(&self, leader: Vote) -> bool {
        *self.exited.lock() == Some((leader, self.appends()))
    }

    /// Returns whether to grant a pre-vote to which openraft has given `response`. The lease is the only reason for a
    /// rejection that is overruled, and only for an early election. The vote of an ordinary election would still be rejected.
    pub(super) fn grants(&self, request: &VoteRequest<Types>, response: &VoteResponse<Types>) -> bool {
        let is_eligible =
            request.last_log_id >= response.last_log_id && request.vote.leader_id.term > response.vote.leader_id.term;
        let is_early = request.leadership_transfer_from.is_some();
        response.vote_granted || is_early && is_eligible && self.has_exited(response.vote)
    }
}

impl Succession {
    pub(super) fn new(group: Group, lifecycle: Lifecycle) -> Succession {
        Succession {
            group,
            lifecycle,
            closures: Arc::default(),
            is_waiting: Arc::default(),
            evidence: Arc::default(),
        }
    }

    /// Handles the end of a connection that `member` had opened.
    pub(super) fn connection_closed(&self, member: NodeId, environment: &Environment) {
        if self.group.leader() != Some(member) {
            return;
        }
        if self.closures.fetch_add(1, Ordering::Relaxed) == 0 {
            let (succession, probing) = (self.clone(), environment.clone());
            environment.spawn("succession", async move { succession.probe(&probing).await });
        }
        if !self.is_waiting.swap(true, Ordering::Relaxed) {
            let (succession, waiting) = (self.clone(), environment.clone());
            environment.spawn("succession", async move {
                succession.campaign_after_lease(member, &waiting).await;
                succession.is_waiting.store(false, Ordering::Relaxed);
            });
        }
    }

    /// Probes the leader until every closed connection has been followed by a probe. A running leader also closes connections,
    /// and may exit just after it has accepted a probe.
    async fn probe(&self, environment: &Environment) {
        let mut closures = self.closures.load(Ordering::Relaxed);
        loop {
            if let Some(leader) = self.group.leader() {
                let early = self.campaign_if_exited(leader, environment);
                timeout(environment, whole_lease(environment), early).await.ok();
                *self.evidence.exited.lock() = None;
            }
            match (self.closures).compare_exchange(closures, 0, Ordering::Relaxed, Ordering::Relaxed) {
                Ok(_) => return,
                Err(more) => closures = more,
            }
        }
    }

    /// Campaigns if `gone` is still the leader when its whole lease has expired. Voters of earlier releases, and voters behind a
    /// proxy, grant no vote before then.
    async fn campaign_after_lease(&self, gone: NodeId, environment: &Environment) {
        let replaced = self.group.replaced(gone);
        timeout(environment, whole_lease(environment), replaced).await.ok();
        for _ in 0..SUCCESSION_ATTEMPTS {
            // Add jitter. Followers that campaign simultaneously would each vote for themselves.
            let pause = Duration::from_millis(environment.chance.next_u64() % SUCCESSION_SPREAD_MS);
            environment.sleep(environment.pace.stretch(pause)).await;
            if !self.may_replace(gone) {
                return;
            }
            debug!(target: ELECTION, node = %self.group.node(), leader = %gone, "leader disconnected; campaigning");
            // This starts with a pre-vote.
            self.group.handle().trigger().elect(true).await.ok();
        }
    }

    /// A rebuilt node must not vote yet, not even for itself.
    fn may_replace(&self, gone: NodeId) -> bool {
        self.group.leader() == Some(gone) && self.lifecycle.votes_from().is_none()
    }

    /// Probes the leader's address until a process responds or this node stops following `gone`. While the leader is
    /// silent and connections are refused, campaigns in turns with the other voters.
    async fn campaign_if_exited(&self, gone: NodeId, environment: &Environment) {
        let vote = self.group.vote();
        let view = self.group.view();
        let voters = view.members.iter().filter(|member| member.voter);
        let voters: Vec<NodeId> = voters.map(|member| member.node).collect();
        let remaining = || voters.iter().copied().filter(|voter| *voter != gone);
        let Some(turn) = remaining().position(|voter| voter == self.group.node()) else {
            return;
        };
        let (mut appends, mut heard_at, mut probes) = (self.evidence.appends(), environment.clock.now(), 0);
        // A joint configuration has two majorities, and is left to the ordinary election.
        while !view.joint && vote.leader_id.voted_for == gone.0 && self.may_replace(gone) {
            // Another error is inconclusive. An exiting process can close its connections before its listening socket.
            let is_refused = match self.group.peers().connect(gone, "").await {
                Ok(_) => return,
                Err(error) => error.kind() == io::ErrorKind::ConnectionRefused,
            };
            if appends != self.evidence.appends() {
                (appends, heard_at, probes) = (self.evidence.appends(), environment.clock.now(), 0);
            }
            let is_silent = environment.clock.now() - heard_at >= environment.pace.stretch(SUCCESSION_LEASE);
            *self.evidence.exited.lock() = (is_refused && is_silent).then_some((vote, appends));
            if self.evidence.has_exited(vote) {
                // Even the first voter waits for one probe, so that the others have reached the same conclusion.
                if probes % (remaining().count() * SUCCESSION_TURN_PROBES) == turn * SUCCESSION_TURN_PROBES + 1 {
                    self.take_over(vote, remaining(), voters.len() / 2 + 1, environment)
                        .await;
                }
                probes += 1;
            }
            let pause = environment.pace.stretch(SUCCESSION_PROBE_INTERVAL);
            environment.sleep(pause).await;
        }
    }

    /// Starts an election if `quorum` of the voters grant a pre-vote. openraft would not send one within the whole lease.
    async fn take_over(
        &self,
        leader: Vote,
        voters: impl Iterator<Item = NodeId>,
        quorum: usize,
        environment: &Environment,
    ) {
        let (raft, node) = (self.group.handle(), self.group.node());
        // A pre-vote for term 0 changes nothing, and returns the end of the local log.
        let Ok(own) = raft.pre_vote(VoteRequest::new(Vote::new(0, node.0), None)).await else {
            return;
        };
        let mut request = VoteRequest::new(Vote::new(leader.leader_id.term + 1, node.0), own.last_log_id);
        request.leadership_transfer_from = Some(leader);
        let (body, limit) = (codec::encode_vote(&request), Duration::from_millis(ELECTION_MS_MIN));
        let ask = |voter| {
            let (caller, body) = (self.group.caller(voter), body.clone());
            async move { caller.call(Kind::PreVote, body, environment.pace.stretch(limit)).await }
        };
        let mut responses: FuturesUnordered<_> = voters.filter(|voter| *voter != node).map(ask).collect();
        let mut granted = 1;
        while granted < quorum {
            let Some(response) = responses.next().await else { return };
            let response = response.ok().and_then(|body| codec::decode_vote_response(&body).ok());
            granted += usize::from(response.is_some_and(|response| response.vote_granted));
        }
        if self.evidence.has_exited(leader) {
            debug!(target: ELECTION, %node, "leader has exited; campaigning");
            // Voters ignore the lease in the election that a transfer starts. openraft ignores the transfer if this node's
            // vote has changed. Only the target may receive it, because a node stops renewing the lease for that vote.
            let transfer = TransferLeaderRequest::new(leader, node.0, None);
            raft.handle_transfer_leader(transfer).await.ok();
        }
    }
}

fn whole_lease(environment: &Environment) -> Duration {
    environment.pace.stretch(Duration::from_millis(ELECTION_MS_MAX))
}

#[cfg(test)]
mod tests {
    use machine::{Index, Term};

    use super::*;
    use crate::raft::types::to_log_id;

    /// Returns whether a follower of node 1 in term 5, whose log ends at 10, grants an early pre-vote within the lease.
    fn grants(evidence: &Evidence, term: u64, last: u64) -> bool {
        grants_if(evidence, term, last, true)
    }

    fn grants_if(evidence: &Evidence, term: u64, last: u64, is_early: bool) -> bool {
        let mut request = VoteRequest::new(Vote::new(term, 2), to_log_id(Index(last), Term(5)));
        request.leadership_transfer_from = is_early.then(|| Vote::new_committed(5, 1));
        let response = VoteResponse::new(Vote::new_committed(5, 1), to_log_id(Index(10), Term(5)), false);
        evidence.grants(&request, &response)
    }

    fn exit_of(term: u64) -> Evidence {
        let evidence = Evidence::default();
        *evidence.exited.lock() = Some((Vote::new_committed(term, 1), 0));
        evidence
    }

    #[test]
    fn exit_overrules_only_the_lease() {
        assert!(grants(&exit_of(5), 6, 10));
        assert!(!grants_if(&exit_of(5), 6, 10, false));
        assert!(!grants(&exit_of(5), 6, 9));
        assert!(!grants(&exit_of(5), 5, 10));
        assert!(!grants(&exit_of(4), 6, 10));
        assert!(!grants(&Evidence::default(), 6, 10));
    }

    #[test]
    fn heartbeat_restores_the_lease() {
        let evidence = exit_of(5);
        evidence.record_append();
        assert!(!grants(&evidence, 6, 10));
    }
}

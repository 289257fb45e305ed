//! This node's handle to the Raft group, expressed in Seachange's own types.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use environment::channel::oneshot::{self, error::TryRecvError};
use environment::metrics::Counter;
use futures::FutureExt;
use futures::future::{Either, select};
use machine::{Index, LeaderTerm, NodeId, Role, Term};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, LinearizableReadError, RaftError};
use openraft::impls::{BasicNode, ProgressResponder};
use openraft::raft::{ClientWriteResult, TransferLeaderRequest};
use openraft::{ChangeMembers, Instant, Precondition, Raft, ReadPolicy, ServerState, SnapshotPolicy};
use store::log::Record;

use super::codec;
use super::core_wait::CoreWait;
use super::log_store::LogStore;
use super::network::NetworkFactory;
use super::pacing::LogPositions;
use super::peer_links::PeerLinks;
use super::queue::Queue;
use super::state_machine::StateMachine;
use super::types::{Applied, LogId, Payload, StoredMembership, Types, Vote, from_index, to_index, to_log_id};
use crate::limits::{
    APPEND_ENTRIES_MAX, CLOCK_CALL_TIMEOUT, ELECTION_MS_MAX, ELECTION_MS_MIN, HEARTBEAT_MS, LOG_PURGE_ENTRIES_MIN,
};
use crate::metrics::Metrics;
use crate::peer::Peers;
use crate::peer::caller::{Caller, Callers};
use crate::peer::frames::Kind;
use crate::state::lifecycle::Lifecycle;
use crate::state::progress::Progress;
use crate::state::promises::PromisedEra;
use crate::storage::replay_retention::ReplayRetention;

pub(super) type Handle = Raft<Types, StateMachine>;

/// The inputs for starting a [`Group`].
pub struct GroupParts {
    /// The addresses of the other members.
    pub peers: Peers,
    /// Receives reports of damage to the log.
    pub lifecycle: Lifecycle,
    /// Advanced as the log becomes durable.
    pub flushed: Arc<Progress>,
    /// The queue to the applier.
    pub queue: Queue,
    /// Index and term of the last entry applied before the checkpoint.
    pub applied: Option<(Index, Term)>,
    /// The log record of the membership as of the checkpoint.
    pub members: Option<Record>,
    /// This node's snapshots, and the part of the log that is retained for replay even if Raft purges it.
    pub retained: ReplayRetention,
    /// Number of entries retained in the log before the newest snapshot.
    pub log_keep_entries: u64,
    /// Whether this node may start elections.
    pub campaigns: bool,
}

/// This node's handle to the Raft group.
#[derive(Clone)]
pub struct Group {
    raft: Handle,
    callers: Callers,
    positions: Arc<LogPositions>,
    core_wait: Arc<CoreWait>,
    pub(super) links: Arc<PeerLinks>,
    pub promised: PromisedEra,
    /// A counter that ends the waits for all earlier proposals when it advances.
    abandoned: Arc<Progress>,
    heartbeats: Arc<Counter>,
    /// See [`LeaderTerm::rejections`].
    rejections: Arc<Counter>,
}

/// The reason that the Raft group could not be started.
#[derive(Debug, thiserror::Error)]
pub enum GroupStartError {
    #[error("{0}")]
    Raft(Box<dyn std::error::Error + Send + Sync>),
    #[error(transparent)]
    Decode(#[from] machine::log::codec::Error),
    #[error("the checkpoint's membership record is not a membership entry")]
    NotMembership,
}

/// An error from a Raft operation.
#[derive(Debug, thiserror::Error)]
pub enum GroupError {
    /// This node is not the leader. The operation had no effect.
    #[error("this node is not the leader")]
    NotLeader,
    /// The operation may have taken effect, or may still do so.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
    /// The operation was rejected and had no effect.
    #[error("{0}")]
    Refused(String),
}

/// A proposed entry whose outcome is pending.
pub struct Proposal {
    completed: Completion,
    abandoned: Arc<Progress>,
    /// The value of `abandoned` when the entry was proposed.
    generation: Index,
}

type Completion = openraft::type_config::alias::OneshotReceiverOf<Types, ClientWriteResult<Types>>;

/// A subscription to changes of the role, the leader and the membership.
pub struct Watch(openraft::type_config::alias::WatchReceiverOf<Types, openraft::metrics::RaftServerMetrics<Types>>);

impl Watch {
    /// Waits for a change since the last call. Returns false if Raft has stopped.
    pub async fn changed(&mut self) -> bool {
        self.0.changed().await.is_ok()
    }
}

/// The status of one member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberView {
    /// The member's id.
    pub node: NodeId,
    /// Whether the member is a voter.
    pub voter: bool,
    /// Last index known to be in the member's log. It is set only on the leader.
    pub matched: Option<Index>,
    /// Whether the member has acknowledged a heartbeat recently. It is meaningful only on the leader.
    pub alive: bool,
}

/// Returns whether the leader `me` considers `node` alive. The leader itself is always alive.
pub fn is_alive(members: &[MemberView], me: NodeId, node: NodeId) -> bool {
    node == me || members.iter().any(|member| member.node == node && member.alive)
}

/// This node's view of the Raft group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct View {
    /// This node's role.
    pub role: Role,
    /// The current term.
    pub term: Term,
    /// The current leader, if known.
    pub leader: Option<NodeId>,
    /// Last index in the log.
    pub last: Index,
    /// Last index known to be committed.
    pub committed: Index,
    /// The members, ordered by id.
    pub members: Vec<MemberView>,
    /// Whether the membership is a joint configuration, for example because a former leader did not finish a change.
    pub joint: bool,
    /// Index of the entry that set the membership.
    pub members_at: Index,
}

impl Group {
    /// Starts this node's Raft instance.
    ///
    /// # Errors
    /// Returns a message that describes what could not be loaded.
    pub async fn start(parts: GroupParts) -> Result<Group, GroupStartError> {
        let config = openraft::Config {
            cluster_name: parts.peers.cluster().to_string(),
            heartbeat_interval: HEARTBEAT_MS,
            election_timeout_min: ELECTION_MS_MIN,
            election_timeout_max: ELECTION_MS_MAX,
            enable_pre_vote: Some(true),
            // A former leader would campaign at startup even if `campaigns` forbids it, and without a pre-vote.
            enable_leader_restore: Some(false),
            // A rebuilt node returns with fewer entries than it had acknowledged, and receives them again. It neither
            // votes nor campaigns until it has them (docs/adr/0008).
            allow_log_reversion: Some(true),
            max_payload_entries: APPEND_ENTRIES_MAX,
            // Snapshots are created outside openraft, which is notified once one is on disk.
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: parts.log_keep_entries,
            purge_batch_size: LOG_PURGE_ENTRIES_MIN,
            enable_elect: parts.campaigns,
            // A leader without a quorum stays silent for a follower's lease and election timeout. The third part allows for a
            // heartbeat that was still queued behind an unanswered one.
            quorum_loss_probe_interval: Some(3 * ELECTION_MS_MAX + HEARTBEAT_MS),
            backoff: Some("50ms".to_owned()),
            ..openraft::Config::default()
        };
        let config = Arc::new(config.validate().map_err(start_error)?);
        let applied = parts.applied.and_then(|(index, term)| to_log_id(index, term));
        let membership = match parts.members {
            Some(record) => stored_membership(record)?,
            None => StoredMembership::default(),
        };
        let machine = StateMachine {
            queue: parts.queue,
            applied,
            membership,
            snapshot_store: parts.retained.snapshot_store().clone(),
        };
        let promised = parts.lifecycle.promises().follow_era();
        let store = LogStore::new(
            parts.peers.environment().clone(),
            parts.lifecycle,
            parts.flushed,
            parts.retained,
            parts.peers.metrics().clone(),
        );
        let (node, callers) = (parts.peers.node().0, Callers::new(parts.peers));
        let (positions, core_wait) = (store.positions.clone(), store.core_wait.clone());
        let links = Arc::<PeerLinks>::default();
        let network = NetworkFactory(
            callers.clone(),
            positions.clone(),
            core_wait.clone(),
            links.clone(),
            promised.clone(),
        );
        let raft = Raft::new(node, config, network, store, machine).await;
        Ok(Group {
            raft: raft.map_err(start_error)?,
            callers,
            positions,
            core_wait,
            links,
            promised,
            abandoned: Arc::default(),
            heartbeats: Arc::default(),
            rejections: Arc::default(),
        })
    }

    pub(super) fn handle(&self) -> &Handle {
        &self.raft
    }

    pub(super) fn vote(&self) -> Vote {
        self.raft.server_metrics().borrow_watched().vote
    }

    pub(super) fn metrics(&self) -> &Metrics {
        self.callers.peers().metrics()
    }

    pub(super) fn peers(&self) -> &Peers {
        self.callers.peers()
    }

    /// Returns an RPC client for `node` that shares the connection used for heartbeats and votes.
    pub fn caller(&self, node: NodeId) -> Caller {
        self.callers.to(node, "")
    }

    /// Initializes the group with this node as its only member. Does nothing if the group already exists.
    pub async fn bootstrap(&self, node: NodeId, address: &str) -> Result<(), GroupStartError> {
        if self.raft.is_initialized().await.map_err(start_error)? {
            return Ok(());
        }
        let members = std::collections::BTreeMap::from([(node.0, BasicNode::new(address))]);
        self.raft.initialize(members).await.map_err(start_error)
    }

    /// Returns whether this node believes that it is the leader.
    pub fn is_leader(&self) -> bool {
        self.raft.is_leader() && self.core_wait.leader().is_none()
    }

    /// Returns the leader that this node knows of.
    pub fn leader(&self) -> Option<NodeId> {
        self.core_wait
            .leader()
            .or_else(|| self.raft.server_metrics().borrow_watched().current_leader.map(NodeId))
    }

    /// Returns the leader, unless it is this node.
    pub fn other_leader(&self) -> Option<NodeId> {
        self.leader().filter(|leader| leader.0 != *self.raft.node_id())
    }

    /// Waits until a node other than `leader` is known to be the leader.
    pub async fn replaced(&self, leader: NodeId) {
        // Subscribe before the first check, so that no change is missed.
        let mut watch = self.watch();
        while self.leader().is_none_or(|now| now == leader) {
            if !watch.changed().await {
                // The node is stopping. The caller learns that in another way, so never complete.
                std::future::pending::<()>().await;
            }
        }
    }

    /// Proposes an entry. Entries from the same caller are appended in the order in which they were proposed.
    ///
    /// # Errors
    /// Fails if Raft has stopped.
    pub async fn propose(&self, payload: Bytes) -> Result<Proposal, GroupError> {
        self.require_not_deposed()?;
        let (responder, completed) = ProgressResponder::complete_only();
        self.raft
            .client_write_ff(Payload(payload), Some(responder))
            .await
            .map_err(refused)?;
        Ok(self.proposal(completed))
    }

    /// Returns the current period of a leader's term.
    pub fn period(&self, term: Term, fences: u64) -> LeaderTerm {
        let rejections = self.rejections.get();
        LeaderTerm {
            term,
            fences,
            rejections,
        }
    }

    /// Ends the current period after a rejection, so that no request that was accepted in it overtakes the rejected one.
    pub fn end_period(&self) {
        self.rejections.increment();
    }

    /// Like [`Group::propose`], but only in the given period. Its entries are committed in order and without gaps, if each
    /// call begins after the previous one has returned.
    ///
    /// # Errors
    /// Fails if the entry was not appended.
    pub async fn propose_in(&self, period: LeaderTerm, payload: Bytes) -> Result<Proposal, GroupError> {
        self.require_not_deposed()?;
        if period.rejections != self.rejections.get() {
            return Err(GroupError::NotLeader);
        }
        let (responder, completed) = ProgressResponder::complete_only();
        let write = self.raft.write(Payload(payload)).responder(responder);
        write.with_leader(period.term.0).await.map_err(refused)?;
        // openraft rejects an entry while the leader has no lease, as after an election, and accepts the next one in the
        // same term. It has decided when it has handled a later message.
        let mut proposal = self.proposal(completed);
        let generation = proposal.generation;
        let abandoned = self.abandoned.until(|| self.abandoned.get() != generation);
        select(pin!(self.raft.with_raft_state(|_| ())), pin!(abandoned)).await;
        match proposal.completed.try_recv() {
            Ok(Err(error @ ClientWriteError::ForwardToLeader(_))) => {
                self.end_period();
                return Err(client_write_error(error));
            }
            Ok(result) => {
                let (sender, completed) = oneshot::channel();
                sender.send(result).ok();
                proposal.completed = completed;
            }
            // A closed channel also fails in `outcome`.
            Err(TryRecvError::Closed) => proposal.completed = oneshot::channel().1,
            Err(TryRecvError::Empty) => {}
        }
        Ok(proposal)
    }

    fn proposal(&self, completed: Completion) -> Proposal {
        Proposal {
            completed,
            abandoned: self.abandoned.clone(),
            generation: self.abandoned.get(),
        }
    }

    /// Fails if the core is blocked and another node leads, because the core would not respond.
    fn require_not_deposed(&self) -> Result<(), GroupError> {
        self.core_wait.leader().map_or(Ok(()), |_| Err(GroupError::NotLeader))
    }

    /// Reports an unknown outcome for every pending proposal, so that the clients retry at the new leader.
    pub fn abandon_proposals(&self) {
        self.abandoned.advance(self.abandoned.get().next());
    }

    /// Returns whether the Raft core is waiting for the disk.
    pub fn is_blocked(&self) -> bool {
        self.core_wait.is_blocked()
    }

    pub(super) fn allows_pre_votes(&self) -> bool {
        self.core_wait.allows_pre_votes(self.metrics().clock.now())
    }

    pub(super) fn record_heartbeat(&self, vote: Vote) {
        if vote.leader_id.term >= self.vote().leader_id.term {
            self.heartbeats.increment();
            self.core_wait
                .record_heartbeat(NodeId(vote.leader_id.voted_for), self.metrics().clock.now());
        }
    }

    /// Returns the number of heartbeats that this node has received.
    pub fn heartbeats(&self) -> u64 {
        self.heartbeats.get()
    }

    /// Returns the voter sets, each of which must provide a majority. A joint configuration has two.
    pub fn voter_sets(&self) -> Vec<BTreeSet<NodeId>> {
        let config = self.raft.server_metrics().borrow_watched().membership_config.clone();
        let sets = config.membership().get_joint_config().iter();
        sets.map(|voters| voters.iter().copied().map(NodeId).collect())
            .collect()
    }

    /// Returns the current term if this node believes that it is the leader.
    pub fn leader_term(&self) -> Option<Term> {
        self.raft
            .as_leader()
            .ok()
            .filter(|_| self.core_wait.leader().is_none())
            .map(|leader| Term(leader.term()))
    }

    /// Returns the index that a linearizable read must wait for, after confirming leadership with a quorum.
    ///
    /// # Errors
    /// Fails if this node is not the leader or cannot confirm that it is.
    pub async fn read_index(&self) -> Result<Index, GroupError> {
        self.read_index_with(None).await
    }

    async fn read_index_with(&self, follower: Option<(NodeId, &[u8])>) -> Result<Index, GroupError> {
        self.require_not_deposed()?;
        if let Some(index) = super::read_probes::confirmed_index(self, follower).await {
            return Ok(index);
        }
        match self.raft.get_read_linearizer(ReadPolicy::ReadIndex).await {
            Ok(linearizer) => Ok(to_index(linearizer.read_log_id().index())),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(_))) => Err(GroupError::NotLeader),
            Err(error) => Err(GroupError::Refused(error.to_string())),
        }
    }

    /// Like [`Group::read_index`], but also sends the followers any delayed entries and commit index, because the caller
    /// will wait until it has applied that index.
    ///
    /// # Errors
    /// As for [`Group::read_index`].
    pub async fn read_index_for_follower(&self, follower: NodeId, vote: &[u8]) -> Result<Index, GroupError> {
        let index = self.read_index_with(Some((follower, vote))).await;
        index.inspect(|_| self.positions.expedite())
    }

    /// Returns this node's current view of the group.
    pub fn view(&self) -> View {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let successor = self.core_wait.leader();
        let role = match metrics.state {
            ServerState::Leader | ServerState::Candidate if successor.is_some() => Role::Follower,
            ServerState::Leader => Role::Leader,
            ServerState::Candidate => Role::Candidate,
            ServerState::Follower => Role::Follower,
            ServerState::Learner | ServerState::Shutdown => Role::Learner,
        };
        let membership = metrics.membership_config.membership();
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let matched = |node: &u64| {
            let replication = metrics.replication.as_ref()?;
            replication.get(node)?.as_ref().map(|id| to_index(id.index))
        };
        let alive = |node: &u64| {
            let acknowledged = metrics.heartbeat.as_ref().and_then(|all| all.get(node)?.as_ref());
            acknowledged.is_some_and(|at| at.elapsed() < Duration::from_millis(2 * ELECTION_MS_MAX))
        };
        let members = membership.nodes().map(|(node, _)| MemberView {
            node: NodeId(*node),
            voter: voters.contains(node),
            matched: matched(node),
            alive: alive(node),
        });
        let index_of = |id: Option<&LogId>| id.map(|id| to_index(id.index)).unwrap_or_default();
        View {
            role,
            term: Term(metrics.current_term),
            leader: successor.or(metrics.current_leader.map(NodeId)),
            last: metrics.last_log_index.map(to_index).unwrap_or_default(),
            committed: index_of(metrics.local_committed.as_ref()),
            members: members.collect(),
            joint: membership.get_joint_config().len() > 1,
            members_at: index_of(metrics.membership_config.log_id().as_ref()),
        }
    }

    /// Returns the reason why the Raft core has stopped permanently, if it has.
    pub fn failure(&self) -> Option<String> {
        // A core that panics publishes no error, and only closes its channels. One that fails publishes its error first.
        let has_ended = self.watch().changed().now_or_never() == Some(false);
        match &self.raft.metrics().borrow_watched().running_state {
            Err(error) => Some(format!("the Raft core stopped: {error}")),
            Ok(()) => has_ended.then(|| {
                "the Raft core panicked. This is a bug: report the panic in the node's log, and restart the node"
                    .to_owned()
            }),
        }
    }

    /// Returns whether this node is a voter. A node that a joint configuration is still adding does not count.
    pub fn is_established_voter(&self) -> bool {
        let config = self.raft.metrics().borrow_watched().membership_config.clone();
        // A joint configuration lists the old voters first.
        let voters = config.membership().get_joint_config().first();
        voters.is_some_and(|voters| voters.contains(&self.node().0))
    }

    /// Returns the voters of the last completed membership change, whose final configuration is committed. Until then,
    /// an election can still require a majority of the previous voters.
    pub fn established_voters(&self) -> BTreeSet<NodeId> {
        let receiver = self.raft.metrics();
        let metrics = receiver.borrow_watched();
        // A joint configuration lists the old voters first.
        let latest = metrics.membership_config.membership().get_joint_config().first();
        let previous = metrics
            .committed_membership_config
            .membership()
            .get_joint_config()
            .first();
        let is_committed = metrics.local_committed >= *metrics.membership_config.log_id();
        let voters = previous.filter(|_| !is_committed).or(latest);
        voters.into_iter().flatten().copied().map(NodeId).collect()
    }

    /// Subscribes to changes of the role, the leader and the membership.
    pub fn watch(&self) -> Watch {
        let mut metrics = self.raft.server_metrics();
        // Mark the current value as seen. Otherwise every new receiver would report its initial value as a change.
        metrics.borrow_and_update();
        Watch(metrics)
    }

    /// Adds a node as a learner, without waiting for it to catch up.
    ///
    /// # Errors
    /// See [`GroupError`].
    pub async fn add_learner(&self, node: NodeId, address: &str) -> Result<(), GroupError> {
        let added = self.raft.add_learner(node.0, BasicNode::new(address), false).await;
        added.map(drop).map_err(write_error)
    }

    /// Promotes a learner to voter, unless the membership changes concurrently.
    ///
    /// # Errors
    /// See [`GroupError`].
    pub async fn promote(&self, node: NodeId) -> Result<(), GroupError> {
        self.change_members(ChangeMembers::AddVoterIds(BTreeSet::from([node.0])), false)
            .await
    }

    async fn change_members(&self, change: ChangeMembers<u64, BasicNode>, retains: bool) -> Result<(), GroupError> {
        let seen = *self.raft.metrics().borrow_watched().membership_config.log_id();
        let unchanged = Precondition::LastMembershipLogId {
            last_membership_log_id: seen,
        };
        let changed = self.raft.change_membership_if(change, retains, [unchanged]).await;
        changed.map(drop).map_err(write_error)
    }

    /// Replaces the voters by joint consensus, unless the membership changes concurrently. Former voters that are not
    /// in `voters` become learners if `retains` is set, and are otherwise removed from the group.
    ///
    /// # Errors
    /// See [`GroupError`].
    pub async fn set_voters(&self, voters: &BTreeSet<NodeId>, retains: bool) -> Result<(), GroupError> {
        let change = ChangeMembers::ReplaceAllVoters(voters.iter().map(|node| node.0).collect());
        self.change_members(change, retains).await
    }

    /// Like [`Group::set_voters`], but without a joint configuration. Only one voter may differ. openraft accepts the
    /// change only after an entry of the leader's current term is committed.
    ///
    /// # Errors
    /// See [`GroupError`].
    pub async fn set_voters_at_once(&self, voters: &BTreeSet<NodeId>) -> Result<(), GroupError> {
        let seen = self.raft.metrics().borrow_watched().membership_config.clone();
        let wanted: BTreeSet<u64> = voters.iter().map(|node| node.0).collect();
        let before: BTreeSet<u64> = seen.membership().voter_ids().collect();
        let stays = |node: &u64| wanted.contains(node) || !before.contains(node);
        let nodes = seen.membership().nodes().filter(|(node, _)| stays(node));
        let nodes: BTreeMap<u64, BasicNode> = nodes.map(|(node, at)| (*node, at.clone())).collect();
        self.append_members(vec![wanted], nodes, *seen.log_id()).await
    }

    /// Enters a joint configuration with `voters`, and leaves it to the next leader to finish. See
    /// [`Group::finish_joint_change`].
    ///
    /// # Errors
    /// See [`GroupError`].
    pub async fn begin_voters(&self, voters: &BTreeSet<NodeId>) -> Result<(), GroupError> {
        let seen = self.raft.metrics().borrow_watched().membership_config.clone();
        let before: BTreeSet<u64> = seen.membership().voter_ids().collect();
        let wanted = voters.iter().map(|node| node.0).collect();
        let nodes = seen.membership().nodes();
        let nodes = nodes.map(|(node, at)| (*node, at.clone())).collect();
        self.append_members(vec![before, wanted], nodes, *seen.log_id()).await
    }

    async fn append_members(
        &self,
        voters: Vec<BTreeSet<u64>>,
        nodes: BTreeMap<u64, BasicNode>,
        seen: Option<LogId>,
    ) -> Result<(), GroupError> {
        let membership = super::types::Membership::new(voters, nodes);
        let membership = membership.map_err(refused)?;
        let unchanged = Precondition::LastMembershipLogId {
            last_membership_log_id: seen,
        };
        let appended = self
            .raft
            .append_membership(membership, openraft::EntryPayload::Blank, [unchanged]);
        appended.await.map(drop).map_err(write_error)
    }

    /// Removes learners from the group.
    ///
    /// # Errors
    /// See [`GroupError`].
    pub async fn drop_learners(&self, learners: &BTreeSet<NodeId>) -> Result<(), GroupError> {
        let gone = learners.iter().map(|node| node.0).collect();
        self.change_members(ChangeMembers::RemoveNodes(gone), false).await
    }

    /// Returns the highest level that this node's binary supports.
    pub fn level_max(&self) -> machine::Level {
        self.peers().level_max()
    }

    /// Returns this node's id.
    pub fn node(&self) -> NodeId {
        NodeId(*self.raft.node_id())
    }

    /// Completes a membership change that a former leader left in a joint configuration. See [`Group::set_voters`].
    ///
    /// # Errors
    /// See [`GroupError`].
    pub async fn finish_joint_change(&self, retains: bool) -> Result<(), GroupError> {
        let nothing = ChangeMembers::AddVoterIds(BTreeSet::new());
        let changed = self.raft.change_membership(nothing, retains).await;
        changed.map(drop).map_err(write_error)
    }

    pub fn elections(&self) -> &crate::metrics::Elections {
        &self.metrics().raft.elections
    }

    /// Starts a leadership transfer to the voter `to`.
    pub async fn transfer_leadership(&self, to: NodeId) {
        if let Some(term) = self.leader_term() {
            self.metrics()
                .raft
                .elections
                .record_transfer(term, self.metrics().clock.now());
        }
        // The caller checks the result in the view.
        self.raft.trigger().transfer_leader(to.0).await.ok();
    }

    /// Asks `to` to start an election although it lacks this leader's last entries. It needs the votes of the other followers.
    pub async fn request_election(&self, to: NodeId) {
        let request = codec::encode_transfer(&TransferLeaderRequest::new(self.vote(), to.0, None));
        // The caller checks the result in the view.
        self.caller(to)
            .call(Kind::TransferLeader, request, CLOCK_CALL_TIMEOUT)
            .await
            .ok();
    }

    /// Notifies Raft of a new snapshot, so that it purges the log before that snapshot.
    pub async fn snapshot_created(&self) {
        // The result is visible in the log's first index.
        self.raft.trigger().snapshot().await.ok();
    }

    /// Asks Raft to purge the log up to `through`, limited to the entries that a snapshot covers.
    pub async fn purge(&self, through: Index) {
        self.links.purge_requested.advance(through);
        // Index 0 precedes the first entry, so there is nothing to purge.
        if let Some(through) = from_index(through) {
            // The result is visible in the log's first index.
            self.raft.trigger().purge_log(through).await.ok();
        }
    }

    /// Allows this node to start elections.
    pub fn enable_elections(&self) {
        self.raft.runtime_config().elect(true);
    }

    /// Stops this node's Raft instance.
    pub async fn shutdown(&self) {
        self.raft.shutdown().await.ok();
    }
}

impl Proposal {
    /// Waits for the entry to be applied, and returns its index and result.
    ///
    /// # Errors
    /// See [`GroupError`].
    pub async fn outcome(self) -> Result<(Index, Applied), GroupError> {
        let abandoned = pin!(self.abandoned.until(|| self.abandoned.get() != self.generation));
        let Either::Left((completed, _)) = select(self.completed, abandoned).await else {
            return Err(GroupError::Unknown(
                "the leader stalled and was replaced before it applied the entry".to_owned(),
            ));
        };
        match completed {
            Ok(Ok(response)) => match response.data {
                Applied::Unknown(reason) => Err(GroupError::Unknown(reason)),
                known @ (Applied::Output(_) | Applied::Nothing) => Ok((to_index(response.log_id.index), known)),
            },
            Ok(Err(error)) => Err(client_write_error(error)),
            Err(_) => Err(GroupError::Unknown(
                "the node stopped before the entry was applied".to_owned(),
            )),
        }
    }
}

fn start_error(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> GroupStartError {
    GroupStartError::Raft(error.into())
}

fn refused(error: impl std::fmt::Display) -> GroupError {
    GroupError::Refused(error.to_string())
}

fn write_error(error: RaftError<Types, ClientWriteError<Types>>) -> GroupError {
    match error {
        RaftError::APIError(error) => client_write_error(error),
        RaftError::Fatal(fatal) => GroupError::Unknown(fatal.to_string()),
    }
}

fn client_write_error(error: ClientWriteError<Types>) -> GroupError {
    match error {
        // openraft returns this error before it appends anything.
        ClientWriteError::ForwardToLeader(_) => GroupError::NotLeader,
        ClientWriteError::LogEntryDiscarded(_) => {
            GroupError::Unknown("the leader changed before the entry was known to be committed".to_owned())
        }
        other => GroupError::Refused(other.to_string()),
    }
}

pub(super) fn stored_membership(record: Record) -> Result<StoredMembership, GroupStartError> {
    let entry = codec::from_record(record)?;
    match entry.payload {
        openraft::EntryPayload::Membership(membership) => Ok(StoredMembership::new(Some(entry.log_id), membership)),
        openraft::EntryPayload::Blank | openraft::EntryPayload::Normal(_) => Err(GroupStartError::NotMembership),
    }
}

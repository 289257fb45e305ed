//! Peer RPCs other than Raft's, such as read index requests, control entries for the leader, and joins.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use environment::{Environment, timeout};
use machine::log::codec::{Codec, Reader};
use machine::{
    Body, Catalog, Cluster, Decision, Entry, FaultTolerance, Feature, Index, MemberNote, NodeId, NoteMember, Pending,
    PlanMembers, RegisterNode, Request, RequestWithCaller, RequestsBy, Role, SubmitError, TimeMs, TimedReply, record,
    variants,
};

use crate::limits::{CLOCK_CALL_TIMEOUT, PEER_CALL_TIMEOUT, PEER_SUBMIT_TIMEOUT, REACH_TIMEOUT};
use crate::members::fitness::Fitness;
use crate::members::followers::Followers;
use crate::peer::Peers;
use crate::peer::caller::{Caller, Callers, Error as CallError};
use crate::peer::frames::Kind;
use crate::peer::server::Calls;
use crate::pipeline::forwarded_batches::Batches;
use crate::raft::{Group, GroupError};
use crate::storage::maintenance::Maintenance;
use crate::storage::repair::Front;
use crate::storage::snapshots;

/// The leader's response to a proposed control entry, in its wire form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Proposed {
    /// Tag 1: the entry was applied.
    Done(Index),
    /// Tag 2: a node was registered.
    Registered(NodeId),
    /// Tag 3: the entry was rejected, with the reason.
    Refused(String),
}

impl Codec for Proposed {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Proposed::Done(index) => {
                out.push(1);
                index.encode(out);
            }
            Proposed::Registered(node) => {
                out.push(2);
                node.encode(out);
            }
            Proposed::Refused(reason) => {
                out.push(3);
                reason.encode(out);
            }
        }
    }
    fn decode(reader: &mut Reader<'_>) -> Result<Self, machine::log::codec::Error> {
        match reader.byte()? {
            1 => Ok(Proposed::Done(Codec::decode(reader)?)),
            2 => Ok(Proposed::Registered(Codec::decode(reader)?)),
            3 => Ok(Proposed::Refused(Codec::decode(reader)?)),
            number => Err(reader.unknown("proposal response", u64::from(number))),
        }
    }
}

impl From<Decision> for Proposed {
    fn from(decision: Decision) -> Self {
        match decision {
            Decision::Done { index } | Decision::SessionOpened { index, .. } => Proposed::Done(index),
            Decision::Planned(change) => Proposed::Done(Index(change.0)),
            Decision::Registered(node) => Proposed::Registered(node),
            Decision::Answered(_) => {
                Proposed::Refused("the entry is not one that a node may propose for itself".to_owned())
            }
            Decision::Refused { reason, .. } => Proposed::Refused(reason),
        }
    }
}

/// The result of a request that another node forwarded, in its wire form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Forwarded<T>(pub Result<T, SubmitError>);

impl<T: Codec> Codec for Forwarded<T> {
    fn encode(&self, out: &mut Vec<u8>) {
        let (number, reason) = match &self.0 {
            Ok(answer) => {
                out.push(1);
                return answer.encode(out);
            }
            Err(SubmitError::NotLeader { .. }) => (2, ""),
            Err(SubmitError::OutcomeUnknown(reason)) => (3, reason.as_str()),
            Err(SubmitError::Overloaded(reason)) => (4, reason.as_str()),
            Err(SubmitError::TooLarge(reason)) => (5, reason.as_str()),
            Err(SubmitError::DiskFull(reason)) => (6, reason.as_str()),
            Err(SubmitError::Unavailable(reason)) => (7, reason.as_str()),
        };
        out.push(number);
        reason.to_owned().encode(out);
    }
    fn decode(reader: &mut Reader<'_>) -> Result<Self, machine::log::codec::Error> {
        let number = reader.byte()?;
        if number == 1 {
            return Ok(Forwarded(Ok(Codec::decode(reader)?)));
        }
        let reason = String::decode(reader)?;
        Ok(Forwarded(Err(match number {
            2 => SubmitError::NotLeader { leader: None },
            3 => SubmitError::OutcomeUnknown(reason),
            4 => SubmitError::Overloaded(reason),
            5 => SubmitError::TooLarge(reason),
            6 => SubmitError::DiskFull(reason),
            7 => SubmitError::Unavailable(reason),
            number => return Err(reader.unknown("response to a forwarded request", u64::from(number))),
        })))
    }
}

/// The reason why a leader is looking for a successor, for cases in which the peer's response depends on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransferReason {
    /// The leader is slow.
    Slow {
        /// The leader's slowness, as a percentage of the permitted maximum.
        slowness: u64,
    },
    /// Clients may be unable to reach the leader. Each peer reports whether it can reach the leader's client address.
    Unreachable,
}

variants!(TransferReason {
    1 Slow { slowness },
    2 Unreachable {},
});

/// A snapshot offer, sent when the leader has purged entries that a node needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Offer {
    /// A snapshot is available at this index or a later one.
    pub index: Index,
    /// Peer address of the node that has the snapshot.
    pub from: String,
}
record!(Offer { index, from });

/// The handler for incoming peer RPCs.
pub struct PeerCallHandler {
    /// The local interface to the cluster.
    pub cluster: Arc<dyn Cluster>,
    /// The Raft group.
    pub group: Group,
    /// Forwards requests that only the leader can handle.
    pub leader: LeaderCalls,
    /// Creates and reads snapshots, and accepts snapshot offers.
    pub upkeep: Maintenance,
    /// Command batches that other nodes have forwarded.
    pub batches: Batches,
    /// Clock, tasks and I/O.
    pub environment: Environment,
    /// Replication progress of the members.
    pub followers: Followers,
    /// Tracks whether this node is fit to lead.
    pub fitness: Fitness,
}

impl Calls for PeerCallHandler {
    fn handle_call(&self, caller: NodeId, kind: Kind, body: Bytes) -> Pending<'_, Result<Vec<u8>, String>> {
        Box::pin(async move {
            match kind {
                Kind::ReadIndex => {
                    let index = self.group.read_index().await.map_err(|error| error.to_string())?;
                    Ok(index.to_bytes())
                }
                Kind::Propose => {
                    let entry = Entry::from_bytes(&body).map_err(|error| error.to_string())?;
                    self.propose(require_node_entry(entry.body)?)
                        .await
                        .map(|proposed| proposed.to_bytes())
                }
                Kind::Join => self.handle_join(&body).await,
                Kind::Submit => {
                    let RequestWithCaller(request) = Codec::from_bytes(&body).map_err(|error| error.to_string())?;
                    self.fitness.count_forwarded(1);
                    Ok(Forwarded(self.cluster.submit(request).await).to_bytes())
                }
                Kind::Batch => {
                    let RequestsBy(requests) = Codec::from_bytes(&body).map_err(|error| error.to_string())?;
                    self.fitness.count_forwarded(requests.len());
                    Ok(self.batches.begin(requests).await?.to_bytes())
                }
                Kind::BatchNext => {
                    let batch = Codec::from_bytes(&body).map_err(|error| error.to_string())?;
                    Ok(self.batches.next(batch).await?.to_bytes())
                }
                Kind::MayLead => self.may_lead(&body).await,
                Kind::Outlook => self.outlook(&body).await,
                Kind::Held => self.last_stored_by(&body).await,
                Kind::SubmitTimed => {
                    let RequestWithCaller(request) = Codec::from_bytes(&body).map_err(|error| error.to_string())?;
                    self.fitness.count_forwarded(1);
                    Ok(Forwarded(self.submit_timed(request).await).to_bytes())
                }
                Kind::Control => {
                    let entry = Entry::from_bytes(&body).map_err(|error| error.to_string())?;
                    if let Body::Requests(_) | Body::RequestsBy(_) = entry.body.bare() {
                        return Err("commands cannot be sent as a control entry".to_owned());
                    }
                    Ok(Forwarded(self.cluster.propose(entry.body).await).to_bytes())
                }
                Kind::SnapshotOffer => {
                    let offer = Offer::from_bytes(&body).map_err(|error| error.to_string())?;
                    Ok(self.upkeep.offered(offer).to_bytes())
                }
                Kind::SnapshotHeader => {
                    let at_least = Index::from_bytes(&body).map_err(|error| error.to_string())?;
                    self.snapshot_for(caller, at_least).await
                }
                Kind::SnapshotRead => self.read_snapshot_chunk(caller, &body).await,
                Kind::Front => self.front().await.map(|front| front.to_bytes()),
                Kind::WhoLeads => self.leader.address().map(|address| address.to_bytes()),
                Kind::Clock => Ok(self.environment.clock.wall_ms().to_bytes()),
                Kind::Whereabouts => Ok(self.leader.peers().address_book().to_bytes()),
                Kind::Hello
                | Kind::Welcome
                | Kind::Refusal
                | Kind::Dismissal
                | Kind::Append
                | Kind::AppendStream
                | Kind::Vote
                | Kind::PreVote
                | Kind::TransferLeader
                | Kind::Answer
                | Kind::Failed => Err("no such call".to_owned()),
            }
        })
    }
}

/// Returns whether a connection to the member's client address succeeds.
pub async fn reaches(environment: &Environment, catalog: &Catalog, member: NodeId) -> bool {
    let Some(member) = catalog.cluster.nodes.get(&member) else {
        return false;
    };
    let connecting = environment.network.connect(&member.http_address);
    matches!(timeout(environment, REACH_TIMEOUT, connecting).await, Ok(Ok(_)))
}

/// Computes the current fault tolerance by probing the members. Heartbeats are not sufficient, because a member that
/// has just died still appears alive.
pub async fn outlook(group: &Group, catalog: &Catalog, plan: Option<&PlanMembers>) -> FaultTolerance {
    let answers = responsive_members(group).await;
    FaultTolerance::of(catalog, plan, |node| answers.contains(&node))
}

/// Returns the members that currently respond to a probe, including this node.
pub async fn responsive_members(group: &Group) -> BTreeSet<NodeId> {
    let (members, me) = (group.view().members, group.node());
    let alive = members.iter().filter(|member| member.node != me && member.alive);
    let request = alive.map(|member| async {
        let caller = group.caller(member.node);
        let answer = caller.call(Kind::Clock, Vec::new(), CLOCK_CALL_TIMEOUT).await;
        answer.is_ok().then_some(member.node)
    });
    let answered = futures::future::join_all(request).await;
    answered.into_iter().flatten().chain([me]).collect()
}

impl PeerCallHandler {
    /// Returns the end of this node's log, after a quorum has confirmed that this node is the leader.
    async fn front(&self) -> Result<Front, String> {
        self.group.read_index().await.map_err(|error| error.to_string())?;
        let view = self.group.view();
        match view.role {
            Role::Leader => Ok(Front {
                leader: self.cluster.status().node,
                term: view.term,
                last: view.last,
            }),
            Role::Follower | Role::Candidate | Role::Learner => Err("this node is not the leader".to_owned()),
        }
    }

    async fn snapshot_for(&self, caller: NodeId, at_least: Index) -> Result<Vec<u8>, String> {
        let header = self.upkeep.snapshot(at_least).await?;
        let bytes = self.upkeep.bytes_of(&header).await;
        self.followers.snapshot_started(caller, header.index, bytes);
        Ok(header.to_bytes())
    }

    async fn read_snapshot_chunk(&self, caller: NodeId, request: &[u8]) -> Result<Vec<u8>, String> {
        let chunk = self.upkeep.read(snapshots::decode_chunk_request(request)?).await?;
        self.followers.snapshot_progressed(caller, chunk.len() as u64);
        Ok(chunk)
    }

    async fn submit_timed(&self, request: Request) -> Result<TimedReply, SubmitError> {
        let clock = &self.environment.clock;
        let received = clock.now();
        let reply = self.cluster.submit(request).await?;
        let times = self.leader.peers().measures().entries.times(reply.index);
        let times = times.relative_to(received, clock.now());
        Ok(TimedReply { reply, times })
    }

    /// Handles a join request: a registration, optionally followed by the flags `learner` and `named`.
    async fn handle_join(&self, body: &[u8]) -> Result<Vec<u8>, String> {
        let mut reader = Reader::new(body);
        let register = RegisterNode::decode(&mut reader).map_err(|error| error.to_string())?;
        let mut flag = || match reader.left() {
            0 => Ok(false),
            _ => bool::decode(&mut reader).map_err(|error| error.to_string()),
        };
        let (learner, named) = (flag()?, flag()?);
        reader.end().map_err(|error| error.to_string())?;
        match self.admit(register, learner, named).await {
            Ok(joined) => Ok(joined.to_bytes()),
            // The caller interprets a failure as "`named` is not supported" and would repeat the request without it.
            Err(reason) if named => Ok(Proposed::Refused(reason).to_bytes()),
            Err(reason) => Err(reason),
        }
    }

    /// Registers a node and logs its flags. They must be in the log before the node learns its id, or the leader could promote it.
    async fn admit(&self, register: RegisterNode, learner: bool, named: bool) -> Result<Proposed, String> {
        let has_notes = self.cluster.catalog().has(Feature::Members);
        if learner && !has_notes {
            return Err("the cluster must be at level 2 to add a permanent learner (--learner)".to_owned());
        }
        let text = |error: SubmitError| error.to_string();
        let joined = self.leader.propose(&*self.cluster, Body::RegisterNode(register)).await;
        let joined = joined.map_err(text)?;
        let Proposed::Registered(node) = joined else {
            return Ok(joined);
        };
        let notes = [
            learner.then_some(MemberNote::Learner { stays: true }),
            (named && has_notes).then_some(MemberNote::Named),
        ];
        for what in notes.into_iter().flatten() {
            let noted = Body::NoteMember(NoteMember { node, what });
            if let Proposed::Refused(reason) = self.leader.propose(&*self.cluster, noted).await.map_err(text)? {
                return Err(reason);
            }
        }
        Ok(joined)
    }

    /// Checks whether this node can take over as leader. The error is the reason why it should not.
    async fn may_lead(&self, request: &[u8]) -> Result<Vec<u8>, String> {
        let status = self.cluster.status();
        if let Some(reason) = status.refuses.or(status.parked) {
            return Err(reason);
        }
        if let Some(from) = self.upkeep.condition().votes_from() {
            return Err(format!("it cannot vote until it has received entry {from} again"));
        }
        // An empty body requests no further checks. A parked leader sends one, for example.
        let reason = match request {
            [] => return Ok(Vec::new()),
            request => TransferReason::from_bytes(request).map_err(|error| error.to_string())?,
        };
        match reason {
            TransferReason::Slow { slowness } if !self.fitness.is_faster_than(slowness) => {
                Err("it is as slow as the leader".to_owned())
            }
            TransferReason::Slow { .. } => Ok(Vec::new()),
            TransferReason::Unreachable => {
                let leader = self.group.other_leader().ok_or("the leader has changed")?;
                Ok(reaches(&self.environment, &self.cluster.catalog(), leader)
                    .await
                    .to_bytes())
            }
        }
    }

    /// Returns the last entry that a member is known to have stored. The leader knows the exact index. Other nodes know
    /// it as of the last digest comparison.
    async fn last_stored_by(&self, request: &[u8]) -> Result<Vec<u8>, String> {
        let mut reader = Reader::new(request);
        let node = NodeId::decode(&mut reader).map_err(|error| error.to_string())?;
        let members = self.group.view().members;
        let matched = members
            .into_iter()
            .find(|member| member.node == node)
            .and_then(|member| member.matched);
        let mut stored = self.leader.peers().compared(node).max(matched.unwrap_or_default());
        // The caller may not know the leader, so ask the leader on its behalf. The trailing byte marks a forwarded
        // request, which is not forwarded again.
        if let Some(leader) = self.group.other_leader().filter(|_| reader.left() == 0) {
            let question = [node.to_bytes(), vec![1]].concat();
            let caller = self.leader.caller(leader);
            if let Ok(answer) = caller.call(Kind::Held, question, PEER_CALL_TIMEOUT).await {
                stored = stored.max(Index::from_bytes(&answer).unwrap_or_default());
            }
        }
        Ok(stored.to_bytes())
    }

    async fn outlook(&self, plan: &[u8]) -> Result<Vec<u8>, String> {
        let plan: Option<PlanMembers> = Codec::from_bytes(plan).map_err(|error| error.to_string())?;
        if self.group.is_leader() {
            Ok(outlook(&self.group, &self.cluster.catalog(), plan.as_ref())
                .await
                .to_bytes())
        } else {
            Err("this node is not the leader".to_owned())
        }
    }

    async fn propose(&self, body: Body) -> Result<Proposed, String> {
        let decision = self.cluster.propose(body).await.map_err(|error| error.to_string())?;
        Ok(decision.into())
    }
}

/// Rejects any entry other than a node's own reports and registration.
fn require_node_entry(body: Body) -> Result<Body, String> {
    if body.any_node_may_submit() {
        Ok(body)
    } else {
        Err("a node may only report and register itself".to_owned())
    }
}

/// Maps the errors of a stopping or deposed leader to `NotLeader`. The request was not accepted, so it can be retried
/// on the next leader.
pub fn map_leader_error(leader: NodeId, error: SubmitError) -> SubmitError {
    match error {
        SubmitError::Unavailable(_) | SubmitError::NotLeader { .. } => SubmitError::NotLeader { leader: Some(leader) },
        SubmitError::OutcomeUnknown(_)
        | SubmitError::Overloaded(_)
        | SubmitError::TooLarge(_)
        | SubmitError::DiskFull(_) => error,
    }
}

/// An RPC client for the current leader.
#[derive(Clone)]
pub struct LeaderCalls {
    peers: Peers,
    group: Group,
    /// Connections that are separate from those used for heartbeats.
    callers: Callers,
}

impl LeaderCalls {
    /// Creates a client that connects through `peers`.
    pub fn new(peers: Peers, group: Group) -> LeaderCalls {
        LeaderCalls {
            callers: Callers::new(peers.clone()),
            peers,
            group,
        }
    }

    /// Returns the node's environment.
    pub fn environment(&self) -> &Environment {
        self.peers.environment()
    }

    /// Returns the members and their addresses.
    pub fn peers(&self) -> &Peers {
        &self.peers
    }

    /// Returns an RPC client for `node`.
    pub fn caller(&self, node: NodeId) -> Caller {
        self.callers.to(node, "")
    }

    /// Returns the leader's peer address.
    ///
    /// # Errors
    /// Fails if no other node is known to be the leader, or if the leader's address is unknown.
    pub fn address(&self) -> Result<String, String> {
        let leader = self
            .group
            .other_leader()
            .ok_or("no other node is known to be the leader")?;
        match self.peers.address(leader, "") {
            address if address.is_empty() => Err(format!("node {leader} is the leader, but its address is unknown")),
            address => Ok(address),
        }
    }

    /// Returns the leader's read index.
    ///
    /// # Errors
    /// Returns the reason why the read index could not be obtained.
    pub async fn read_index(&self) -> Result<Index, String> {
        loop {
            match self.group.read_index().await {
                Ok(index) => return Ok(index),
                Err(GroupError::NotLeader) => {}
                Err(error) => return Err(error.to_string()),
            }
            let leader = self.group.other_leader().ok_or("no leader is known")?;
            let Some(answer) = self.call_leader(leader, Kind::ReadIndex, Vec::new()).await else {
                continue;
            };
            let answer = answer.map_err(|error| format!("{}: {error}", self.peers.address(leader, "the leader")))?;
            return Index::from_bytes(&answer).map_err(|error| error.to_string());
        }
    }

    /// Calls the leader and waits for its response. Returns `None` if another node becomes leader first. A hung leader
    /// keeps its connections open, so a leader change is the only early sign that no response will arrive.
    async fn call_leader(&self, leader: NodeId, kind: Kind, body: Vec<u8>) -> Option<Result<Bytes, CallError>> {
        let caller = self.caller(leader);
        let (answer, replaced) = (caller.call(kind, body, PEER_CALL_TIMEOUT), self.group.replaced(leader));
        futures::pin_mut!(answer, replaced);
        match futures::future::select(answer, replaced).await {
            futures::future::Either::Left((answer, _)) => Some(answer),
            futures::future::Either::Right(((), _)) => None,
        }
    }

    /// Forwards a client request to the leader over the peer connection.
    ///
    /// # Errors
    /// See [`machine::Forwarding`].
    pub async fn forward<T: Codec>(&self, leader: NodeId, kind: Kind, body: Vec<u8>) -> Result<T, SubmitError> {
        let not_taken = || SubmitError::NotLeader { leader: Some(leader) };
        let caller = self.caller(leader);
        let call = caller.call(kind, body, PEER_SUBMIT_TIMEOUT);
        let answer = call.await.map_err(|error| match error {
            CallError::Lost | CallError::Slow(_) => SubmitError::OutcomeUnknown(error.to_string()),
            CallError::Unreachable(_) | CallError::Failed(_) => not_taken(),
        })?;
        match Forwarded::from_bytes(&answer) {
            Ok(Forwarded(answer)) => answer.map_err(|error| map_leader_error(leader, error)),
            Err(error) => Err(SubmitError::OutcomeUnknown(error.to_string())),
        }
    }

    /// Proposes one of this node's own control entries, through the leader if necessary.
    ///
    /// # Errors
    /// See [`machine::Commands::propose`].
    pub async fn propose(&self, here: &dyn Cluster, body: Body) -> Result<Proposed, SubmitError> {
        if self.group.is_leader() {
            return here.propose(body).await.map(Proposed::from);
        }
        let leader = self.group.other_leader();
        let Some(leader) = leader else {
            return Err(SubmitError::NotLeader { leader: None });
        };
        let entry = Entry { time: TimeMs(0), body };
        let answer = self.call_leader(leader, Kind::Propose, entry.to_bytes()).await;
        match answer.unwrap_or(Err(CallError::Lost)) {
            Ok(answer) => Proposed::from_bytes(&answer).map_err(|error| SubmitError::OutcomeUnknown(error.to_string())),
            Err(error @ (CallError::Lost | CallError::Slow(_))) => Err(SubmitError::OutcomeUnknown(error.to_string())),
            Err(error @ (CallError::Unreachable(_) | CallError::Failed(_))) => {
                Err(SubmitError::Unavailable(error.to_string()))
            }
        }
    }
}

//! Calls between nodes beside Raft's: the index for a read, control entries for the leader, and joining.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use environment::{Environment, timeout};
use machine::codec::{Codec, Reader};
use machine::{
    Body, CalledRequest, Catalog, Cluster, Decision, Entry, Feature, Index, MemberNote, NodeId, NoteMember, Outlook,
    Pending, PlanMembers, RegisterNode, Request, RequestsBy, Role, SubmitError, TimeMs, TimedReply, record, variants,
};

use crate::batches::Batches;
use crate::fitness::Fitness;
use crate::followers::Followers;
use crate::limits::{CLOCK_CALL_TIMEOUT, PEER_CALL_TIMEOUT, PEER_SUBMIT_TIMEOUT, REACH_TIMEOUT};
use crate::peer::Peers;
use crate::peer::caller::{Caller, Callers, Error as CallError};
use crate::peer::frames::Kind;
use crate::peer::server::Calls;
use crate::raft::{Group, GroupError};
use crate::repair::Front;
use crate::snapshots;
use crate::upkeep::Upkeep;

/// What the leader did with a control entry, as it travels between nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Proposed {
    /// 1: done.
    Done(Index),
    /// 2: a node was registered.
    Registered(NodeId),
    /// 3: refused, with the reason.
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
    fn decode(reader: &mut Reader<'_>) -> Result<Self, machine::codec::Error> {
        match reader.byte()? {
            1 => Ok(Proposed::Done(Codec::decode(reader)?)),
            2 => Ok(Proposed::Registered(Codec::decode(reader)?)),
            3 => Ok(Proposed::Refused(Codec::decode(reader)?)),
            number => Err(reader.unknown("answer to a proposal", u64::from(number))),
        }
    }
}

impl From<Decision> for Proposed {
    fn from(decision: Decision) -> Self {
        match decision {
            Decision::Done { index } | Decision::SessionOpened { index, .. } => Proposed::Done(index),
            Decision::Planned(change) => Proposed::Done(Index(change.0)),
            Decision::Registered(node) => Proposed::Registered(node),
            Decision::Answered(_) => Proposed::Refused("it is no entry of a node's own".to_owned()),
            Decision::Refused { reason, .. } => Proposed::Refused(reason),
        }
    }
}

/// What came of something that another node passed on, as it travels between nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Passed<T>(pub Result<T, SubmitError>);

impl<T: Codec> Codec for Passed<T> {
    fn encode(&self, out: &mut Vec<u8>) {
        let (number, why) = match &self.0 {
            Ok(answer) => {
                out.push(1);
                return answer.encode(out);
            }
            Err(SubmitError::NotLeader { .. }) => (2, ""),
            Err(SubmitError::OutcomeUnknown(why)) => (3, why.as_str()),
            Err(SubmitError::Overloaded(why)) => (4, why.as_str()),
            Err(SubmitError::TooLarge(why)) => (5, why.as_str()),
            Err(SubmitError::DiskFull(why)) => (6, why.as_str()),
            Err(SubmitError::Unavailable(why)) => (7, why.as_str()),
        };
        out.push(number);
        why.to_owned().encode(out);
    }
    fn decode(reader: &mut Reader<'_>) -> Result<Self, machine::codec::Error> {
        let number = reader.byte()?;
        if number == 1 {
            return Ok(Passed(Ok(Codec::decode(reader)?)));
        }
        let why = String::decode(reader)?;
        Ok(Passed(Err(match number {
            2 => SubmitError::NotLeader { leader: None },
            3 => SubmitError::OutcomeUnknown(why),
            4 => SubmitError::Overloaded(why),
            5 => SubmitError::TooLarge(why),
            6 => SubmitError::DiskFull(why),
            7 => SubmitError::Unavailable(why),
            number => return Err(reader.unknown("answer to what was passed on", u64::from(number))),
        })))
    }
}

/// Why a leader asks who could lead, where the answer depends on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unfit {
    /// It is slow.
    Slow {
        /// In percent of what a leader may be.
        slowness: u64,
    },
    /// Clients may not reach it: the others say whether they do.
    OutOfReach,
}

variants!(Unfit {
    1 Slow { slowness },
    2 OutOfReach {},
});

/// The leader has purged what a node lacks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Offer {
    /// There is a snapshot as of this entry, or a later one.
    pub index: Index,
    /// The peer address of the node that has it.
    pub from: String,
}
record!(Offer { index, from });

/// Answers peers' calls on this node.
pub struct Answers {
    /// This node's cluster.
    pub cluster: Arc<dyn Cluster>,
    /// Its group.
    pub group: Group,
    /// To pass on what only the leader can do.
    pub leader: LeaderCalls,
    /// To make and read snapshots, and to take those that are offered.
    pub upkeep: Upkeep,
    /// Commands that other nodes pass on many at a time.
    pub batches: Batches,
    /// Its world.
    pub environment: Environment,
    /// How the members follow.
    pub followers: Followers,
    /// Whether this node is fit to lead.
    pub fitness: Fitness,
}

impl Calls for Answers {
    fn answer(&self, caller: NodeId, kind: Kind, body: Bytes) -> Pending<'_, Result<Vec<u8>, String>> {
        Box::pin(async move {
            match kind {
                Kind::ReadIndex => {
                    let index = self.group.read_index().await.map_err(|error| error.to_string())?;
                    Ok(index.to_bytes())
                }
                Kind::Propose => {
                    let entry = Entry::from_bytes(&body).map_err(|error| error.to_string())?;
                    self.propose(nodes_own(entry.body)?)
                        .await
                        .map(|proposed| proposed.to_bytes())
                }
                Kind::Join => self.let_join(&body).await,
                Kind::Submit => {
                    let CalledRequest(request) = Codec::from_bytes(&body).map_err(|error| error.to_string())?;
                    self.fitness.passed(1);
                    Ok(Passed(self.cluster.submit(request).await).to_bytes())
                }
                Kind::Batch => {
                    let RequestsBy(requests) = Codec::from_bytes(&body).map_err(|error| error.to_string())?;
                    self.fitness.passed(requests.len());
                    Ok(self.batches.begin(requests).await?.to_bytes())
                }
                Kind::BatchNext => {
                    let batch = Codec::from_bytes(&body).map_err(|error| error.to_string())?;
                    Ok(self.batches.next(batch).await?.to_bytes())
                }
                Kind::MayLead => self.may_lead(&body).await,
                Kind::Outlook => self.outlook(&body).await,
                Kind::Held => self.held_by(&body).await,
                Kind::SubmitTimed => {
                    let CalledRequest(request) = Codec::from_bytes(&body).map_err(|error| error.to_string())?;
                    self.fitness.passed(1);
                    Ok(Passed(self.submit_timed(request).await).to_bytes())
                }
                Kind::Control => {
                    let entry = Entry::from_bytes(&body).map_err(|error| error.to_string())?;
                    if let Body::Requests(_) | Body::RequestsBy(_) = entry.body.bare() {
                        return Err("commands are no control entry".to_owned());
                    }
                    Ok(Passed(self.cluster.propose(entry.body).await).to_bytes())
                }
                Kind::SnapshotOffer => {
                    let offer = Offer::from_bytes(&body).map_err(|error| error.to_string())?;
                    Ok(self.upkeep.offered(offer).to_bytes())
                }
                Kind::SnapshotHeader => {
                    let at_least = Index::from_bytes(&body).map_err(|error| error.to_string())?;
                    self.snapshot_for(caller, at_least).await
                }
                Kind::SnapshotRead => self.piece_for(caller, &body).await,
                Kind::Front => self.front().await.map(|front| front.to_bytes()),
                Kind::WhoLeads => self.leader.address().map(|address| address.to_bytes()),
                Kind::Clock => Ok(self.environment.clock.wall_ms().to_bytes()),
                Kind::Whereabouts => Ok(self.leader.peers().whereabouts().to_bytes()),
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

/// Whether somebody answers where that member serves clients.
pub async fn reaches(environment: &Environment, catalog: &Catalog, member: NodeId) -> bool {
    let Some(member) = catalog.cluster.nodes.get(&member) else {
        return false;
    };
    let connecting = environment.network.connect(&member.http_address);
    matches!(timeout(environment, REACH_TIMEOUT, connecting).await, Ok(Ok(_)))
}

/// How many more members may fail, given who answers the leader now: one that has just died is taken for alive by its heartbeats.
pub async fn outlook(group: &Group, catalog: &Catalog, plan: Option<&PlanMembers>) -> Outlook {
    let answers = answering(group).await;
    Outlook::of(catalog, plan, |node| answers.contains(&node))
}

/// The members that answer this node now, itself among them.
pub async fn answering(group: &Group) -> BTreeSet<NodeId> {
    let (members, me) = (group.view().members, group.node());
    let alive = members.iter().filter(|member| member.node != me && member.alive);
    let asked = alive.map(|member| async {
        let caller = group.caller(member.node);
        let answer = caller.call(Kind::Clock, Vec::new(), CLOCK_CALL_TIMEOUT).await;
        answer.is_ok().then_some(member.node)
    });
    let answered = futures::future::join_all(asked).await;
    answered.into_iter().flatten().chain([me]).collect()
}

impl Answers {
    /// How far this node's log goes, if it leads and a majority says so.
    async fn front(&self) -> Result<Front, String> {
        self.group.read_index().await.map_err(|error| error.to_string())?;
        let view = self.group.view();
        match view.role {
            Role::Leader => Ok(Front {
                leader: self.cluster.status().node,
                term: view.term,
                last: view.last,
            }),
            Role::Follower | Role::Candidate | Role::Learner => Err("this node does not lead".to_owned()),
        }
    }

    async fn snapshot_for(&self, caller: NodeId, at_least: Index) -> Result<Vec<u8>, String> {
        let header = self.upkeep.snapshot(at_least).await?;
        let bytes = self.upkeep.bytes_of(&header).await;
        self.followers.copies(caller, header.index, bytes);
        Ok(header.to_bytes())
    }

    async fn piece_for(&self, caller: NodeId, asked: &[u8]) -> Result<Vec<u8>, String> {
        let piece = self.upkeep.read(snapshots::read_piece(asked)?).await?;
        self.followers.copied(caller, piece.len() as u64);
        Ok(piece)
    }

    async fn submit_timed(&self, request: Request) -> Result<TimedReply, SubmitError> {
        let clock = &self.environment.clock;
        let received = clock.now();
        let reply = self.cluster.submit(request).await?;
        let times = self.leader.peers().measures().entries.times(reply.index);
        let times = times.told(received, clock.now());
        Ok(TimedReply { reply, times })
    }

    /// Handles a join request: a registration, optionally followed by the flags `learner` and `named`.
    async fn let_join(&self, body: &[u8]) -> Result<Vec<u8>, String> {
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
            Err(why) if named => Ok(Proposed::Refused(why).to_bytes()),
            Err(why) => Err(why),
        }
    }

    /// Registers a node and logs its flags. They must be in the log before the node learns its id, or the leader could promote it.
    async fn admit(&self, register: RegisterNode, learner: bool, named: bool) -> Result<Proposed, String> {
        let has_notes = self.cluster.catalog().has(Feature::Members);
        if learner && !has_notes {
            return Err("the cluster must be at level 2 for a member that stays without a vote (--learner)".to_owned());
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
            if let Proposed::Refused(why) = self.leader.propose(&*self.cluster, noted).await.map_err(text)? {
                return Err(why);
            }
        }
        Ok(joined)
    }

    /// Says why this node had better not lead.
    async fn may_lead(&self, asked: &[u8]) -> Result<Vec<u8>, String> {
        let status = self.cluster.status();
        if let Some(why) = status.refuses.or(status.parked) {
            return Err(why);
        }
        if let Some(from) = self.upkeep.condition().votes_from() {
            return Err(format!("it does not vote until it has entry {from} again"));
        }
        // A leader that is parked, say, asks nothing more.
        let why = match asked {
            [] => return Ok(Vec::new()),
            asked => Unfit::from_bytes(asked).map_err(|error| error.to_string())?,
        };
        match why {
            Unfit::Slow { slowness } if !self.fitness.is_faster_than(slowness) => {
                Err("it is as slow itself".to_owned())
            }
            Unfit::Slow { .. } => Ok(Vec::new()),
            Unfit::OutOfReach => {
                let leader = self.group.other_leader().ok_or("another node leads")?;
                Ok(reaches(&self.environment, &self.cluster.catalog(), leader)
                    .await
                    .to_bytes())
            }
        }
    }

    /// The last entry that a member is known to have held: the leader knows it of every entry, all others as of the last comparison.
    async fn held_by(&self, asked: &[u8]) -> Result<Vec<u8>, String> {
        let mut reader = Reader::new(asked);
        let node = NodeId::decode(&mut reader).map_err(|error| error.to_string())?;
        let members = self.group.view().members;
        let matched = members
            .into_iter()
            .find(|member| member.node == node)
            .and_then(|member| member.matched);
        let mut held = self.leader.peers().compared(node).max(matched.unwrap_or_default());
        // Whoever asks may not know who leads. Whoever is asked for another passes it on no further.
        if let Some(leader) = self.group.other_leader().filter(|_| reader.left() == 0) {
            let question = [node.to_bytes(), vec![1]].concat();
            let caller = self.leader.caller(leader);
            if let Ok(answer) = caller.call(Kind::Held, question, PEER_CALL_TIMEOUT).await {
                held = held.max(Index::from_bytes(&answer).unwrap_or_default());
            }
        }
        Ok(held.to_bytes())
    }

    async fn outlook(&self, plan: &[u8]) -> Result<Vec<u8>, String> {
        let plan: Option<PlanMembers> = Codec::from_bytes(plan).map_err(|error| error.to_string())?;
        match self.group.is_leader() {
            true => Ok(outlook(&self.group, &self.cluster.catalog(), plan.as_ref())
                .await
                .to_bytes()),
            false => Err("this node does not lead".to_owned()),
        }
    }

    async fn propose(&self, body: Body) -> Result<Proposed, String> {
        let decision = self.cluster.propose(body).await.map_err(|error| error.to_string())?;
        Ok(decision.into())
    }
}

/// Nodes bring only their own affairs into the log this way.
fn nodes_own(body: Body) -> Result<Body, String> {
    match body.is_nodes_own() {
        true => Ok(body),
        false => Err("a node may only report and register itself".to_owned()),
    }
}

/// A node that stops, or has been followed, did not take it: whoever leads next does.
pub fn elsewhere(leader: NodeId, error: SubmitError) -> SubmitError {
    match error {
        SubmitError::Unavailable(_) | SubmitError::NotLeader { .. } => SubmitError::NotLeader { leader: Some(leader) },
        SubmitError::OutcomeUnknown(_)
        | SubmitError::Overloaded(_)
        | SubmitError::TooLarge(_)
        | SubmitError::DiskFull(_) => error,
    }
}

/// Reaches the leader, wherever it is.
#[derive(Clone)]
pub struct LeaderCalls {
    peers: Peers,
    group: Group,
    /// Apart from those that heartbeats go by.
    callers: Callers,
}

impl LeaderCalls {
    /// Over this node's connections.
    pub fn new(peers: Peers, group: Group) -> LeaderCalls {
        LeaderCalls {
            callers: Callers::new(peers.clone()),
            peers,
            group,
        }
    }

    /// The world.
    pub fn environment(&self) -> &Environment {
        self.peers.environment()
    }

    /// The members, and how they are reached.
    pub fn peers(&self) -> &Peers {
        &self.peers
    }

    /// The way to that node.
    pub fn caller(&self, node: NodeId) -> Caller {
        self.callers.to(node, "")
    }

    /// The leader's peer address.
    ///
    /// # Errors
    /// A text: this node knows no leader but itself, or not where it is.
    pub fn address(&self) -> Result<String, String> {
        let leader = self.group.other_leader().ok_or("no other node is known to lead")?;
        match self.peers.address(leader, "") {
            address if address.is_empty() => Err(format!("node {leader} leads, and it is not known where it is")),
            address => Ok(address),
        }
    }

    /// The leader's index for a read.
    ///
    /// # Errors
    /// A text that says why it is not known.
    pub async fn read_index(&self) -> Result<Index, String> {
        loop {
            match self.group.read_index().await {
                Ok(index) => return Ok(index),
                Err(GroupError::NotLeader) => {}
                Err(error) => return Err(error.to_string()),
            }
            let leader = self.group.other_leader().ok_or("no leader is known")?;
            let Some(answer) = self.ask(leader, Kind::ReadIndex, Vec::new()).await else {
                continue;
            };
            let answer = answer.map_err(|error| format!("{}: {error}", self.peers.address(leader, "the leader")))?;
            return Index::from_bytes(&answer).map_err(|error| error.to_string());
        }
    }

    /// Waits for the leader's answer for as long as it leads; none: another node does by now. A leader that hangs keeps its
    /// connections, so nothing else tells that no answer comes.
    async fn ask(&self, leader: NodeId, kind: Kind, body: Vec<u8>) -> Option<Result<Bytes, CallError>> {
        let caller = self.caller(leader);
        let (answer, replaced) = (caller.call(kind, body, PEER_CALL_TIMEOUT), self.group.replaced(leader));
        futures::pin_mut!(answer, replaced);
        match futures::future::select(answer, replaced).await {
            futures::future::Either::Left((answer, _)) => Some(answer),
            futures::future::Either::Right(((), _)) => None,
        }
    }

    /// Has the leader do something for a client, over the connection that there is.
    ///
    /// # Errors
    /// As [`machine::Passing`] has them.
    pub async fn pass<T: Codec>(&self, leader: NodeId, kind: Kind, body: Vec<u8>) -> Result<T, SubmitError> {
        let not_taken = || SubmitError::NotLeader { leader: Some(leader) };
        let caller = self.caller(leader);
        let call = caller.call(kind, body, PEER_SUBMIT_TIMEOUT);
        let answer = call.await.map_err(|error| match error {
            CallError::Lost | CallError::Slow(_) => SubmitError::OutcomeUnknown(error.to_string()),
            CallError::Unreachable(_) | CallError::Failed(_) => not_taken(),
        })?;
        match Passed::from_bytes(&answer) {
            Ok(Passed(answer)) => answer.map_err(|error| elsewhere(leader, error)),
            Err(error) => Err(SubmitError::OutcomeUnknown(error.to_string())),
        }
    }

    /// Brings a node's own control entry into the log.
    ///
    /// # Errors
    /// As [`machine::Commands::propose`].
    pub async fn propose(&self, here: &dyn Cluster, body: Body) -> Result<Proposed, SubmitError> {
        if self.group.is_leader() {
            return here.propose(body).await.map(Proposed::from);
        }
        let leader = self.group.other_leader();
        let Some(leader) = leader else {
            return Err(SubmitError::NotLeader { leader: None });
        };
        let entry = Entry { time: TimeMs(0), body };
        let answer = self.ask(leader, Kind::Propose, entry.to_bytes()).await;
        match answer.unwrap_or(Err(CallError::Lost)) {
            Ok(answer) => Proposed::from_bytes(&answer).map_err(|error| SubmitError::OutcomeUnknown(error.to_string())),
            Err(error @ (CallError::Lost | CallError::Slow(_))) => Err(SubmitError::OutcomeUnknown(error.to_string())),
            Err(error @ (CallError::Unreachable(_) | CallError::Failed(_))) => {
                Err(SubmitError::Unavailable(error.to_string()))
            }
        }
    }
}

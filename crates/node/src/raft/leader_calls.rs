//! RPCs to the current leader: read indexes, forwarded requests and control entries.

use bytes::Bytes;
use environment::Environment;
use machine::log::codec::Codec;
use machine::{Body, Cluster, Entry, Index, NodeId, SubmitError, TimeMs};

use super::{Group, GroupError};
use crate::limits::{PEER_CALL_TIMEOUT, PEER_SUBMIT_TIMEOUT};
use crate::peer::Peers;
use crate::peer::caller::{Caller, Callers, Error as CallError};
use crate::peer::frames::Kind;
use crate::peer::messages::{Forwarded, Proposed, map_leader_error};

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

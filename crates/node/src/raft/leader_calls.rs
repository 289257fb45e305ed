//! RPCs to the current leader: read indexes, forwarded requests and control entries.

use bytes::Bytes;
use environment::Environment;
use machine::log::codec::Codec;
use machine::{Body, Cluster, Entry, Index, NodeId, SubmitError, TimeMs};

use super::{Group, GroupError};
use crate::limits::{PEER_CALL_TIMEOUT, PEER_PROPOSE_TIMEOUT, PEER_SUBMIT_TIMEOUT};
use crate::peer::Peers;
use crate::peer::caller::{Caller, Callers, Error as CallError};
use crate::peer::frames::Kind;
use crate::peer::messages::{Forwarded, Proposed, map_leader_error};
use crate::state::lifecycle::Lifecycle;

/// The reason why a request that only the leader can serve has failed.
#[derive(Debug, thiserror::Error)]
pub enum LeaderError {
    #[error("no leader is known")]
    NoLeader,
    #[error("no other node is known to be the leader")]
    NoOtherLeader,
    #[error("node {0} is the leader, but its address is unknown")]
    AddressUnknown(NodeId),
    #[error(transparent)]
    Group(GroupError),
    #[error("{address}: {error}")]
    Call { address: String, error: CallError },
    #[error("{0}")]
    Decode(machine::log::codec::Error),
}

/// An RPC client for the current leader.
#[derive(Clone)]
pub struct LeaderCalls {
    peers: Peers,
    group: Group,
    lifecycle: Lifecycle,
    /// Connections that are separate from those used for heartbeats.
    callers: Callers,
}

impl LeaderCalls {
    /// Creates a client that connects through `peers`.
    pub fn new(peers: Peers, group: Group, lifecycle: Lifecycle) -> LeaderCalls {
        LeaderCalls {
            callers: Callers::new(peers.clone()),
            peers,
            group,
            lifecycle,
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
    pub fn address(&self) -> Result<String, LeaderError> {
        let leader = self.group.other_leader().ok_or(LeaderError::NoOtherLeader)?;
        match self.peers.address(leader, "") {
            address if address.is_empty() => Err(LeaderError::AddressUnknown(leader)),
            address => Ok(address),
        }
    }

    /// Returns the leader's read index.
    pub async fn read_index(&self) -> Result<Index, LeaderError> {
        loop {
            match self.group.read_index().await {
                Ok(index) => return Ok(index),
                Err(GroupError::NotLeader) => {}
                Err(error) => return Err(LeaderError::Group(error)),
            }
            let leader = self.group.other_leader().ok_or(LeaderError::NoLeader)?;
            let vote = match self.lifecycle.votes_from() {
                None => super::read_probes::current_vote(&self.group).await,
                // A rebuilt node is not part of any quorum yet.
                Some(_) => Vec::new(),
            };
            let Some(response) = self.call_leader(leader, Kind::ReadIndex, vote).await else {
                continue;
            };
            let response = response.map_err(|error| LeaderError::Call {
                address: self.peers.address(leader, "the leader"),
                error,
            })?;
            return Index::from_bytes(&response).map_err(LeaderError::Decode);
        }
    }

    /// Calls the leader and waits for its response. Returns `None` if another node becomes leader first. A hung leader
    /// keeps its connections open, so a leader change is the only early sign that no response will arrive.
    async fn call_leader(&self, leader: NodeId, kind: Kind, body: Vec<u8>) -> Option<Result<Bytes, CallError>> {
        let caller = self.caller(leader);
        let limit = if kind == Kind::Propose {
            PEER_PROPOSE_TIMEOUT
        } else {
            PEER_CALL_TIMEOUT
        };
        let (response, replaced) = (caller.call(kind, body, limit), self.group.replaced(leader));
        futures::pin_mut!(response, replaced);
        match futures::future::select(response, replaced).await {
            futures::future::Either::Left((response, _)) => Some(response),
            futures::future::Either::Right(((), _)) => None,
        }
    }

    /// Forwards a client request to the leader over the peer connection.
    ///
    /// # Errors
    /// See [`machine::Forwarding`].
    pub async fn forward<T: Codec>(&self, leader: NodeId, kind: Kind, body: Vec<u8>) -> Result<T, SubmitError> {
        let caller = self.caller(leader);
        let call = caller.call(kind, body, PEER_SUBMIT_TIMEOUT);
        let response = call.await.map_err(|error| match error {
            CallError::Lost | CallError::Slow(_) => SubmitError::OutcomeUnknown(error.to_string()),
            CallError::Unreachable(_) | CallError::Failed(_) => SubmitError::NotLeader { leader: Some(leader) },
        })?;
        match Forwarded::from_bytes(&response) {
            Ok(Forwarded(response)) => response.map_err(|error| map_leader_error(leader, error)),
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
        let Some(leader) = self.group.other_leader() else {
            return Err(SubmitError::NotLeader { leader: None });
        };
        let entry = Entry { time: TimeMs(0), body };
        let response = self.call_leader(leader, Kind::Propose, entry.to_bytes()).await;
        match response.unwrap_or(Err(CallError::Lost)) {
            Ok(response) => {
                Proposed::from_bytes(&response).map_err(|error| SubmitError::OutcomeUnknown(error.to_string()))
            }
            Err(error @ (CallError::Lost | CallError::Slow(_))) => Err(SubmitError::OutcomeUnknown(error.to_string())),
            Err(error @ (CallError::Unreachable(_) | CallError::Failed(_))) => {
                Err(SubmitError::Unavailable(error.to_string()))
            }
        }
    }
}

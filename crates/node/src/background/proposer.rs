//! Writes a node's own reports to the log.

use std::sync::Arc;

use machine::{Body, Cluster, Index, NodeId, ReadError, SubmitError};

use crate::peer::messages::Proposed;
use crate::raft::LeaderCalls;

/// Proposes this node's registration and reports, through the leader if this node is a follower.
#[derive(Clone)]
pub struct Proposer {
    leader: LeaderCalls,
    local: Arc<dyn Cluster>,
}

impl Proposer {
    pub fn new(leader: LeaderCalls, local: Arc<dyn Cluster>) -> Proposer {
        Proposer { leader, local }
    }

    pub fn is_leader(&self) -> bool {
        self.local.status().leader == Some(self.node())
    }

    /// Returns the id of the node on whose behalf the entries are proposed.
    pub fn node(&self) -> NodeId {
        self.leader.peers().node()
    }

    /// Waits until the leader has applied the entry. This node may apply it later.
    pub async fn propose(&self, body: Body) -> Result<Proposed, SubmitError> {
        self.leader.propose(&*self.local, body).await
    }

    /// Waits until this node has applied every entry that was committed before the call, so that a report is not based
    /// on stale state.
    pub async fn catch_up(&self) -> Result<Index, ReadError> {
        self.local.fresh().await
    }
}

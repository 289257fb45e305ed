//! Lets a standby extend its own log without a leader, once a majority of the standbys has promised it an era.
//!
//! The records reach openraft as if the leader of the era's first term had sent them. That leader is no member, so the
//! standby then needs an ordinary election.

use std::collections::{BTreeMap, BTreeSet};

use machine::standby::Era;
use machine::{Index, NodeId, Term};
use openraft::impls::BasicNode;
use openraft::raft::AppendEntriesRequest;
use store::log::Record;

use super::codec;
use super::group::{Group, GroupError};
use super::records::{Members, members_record};
use super::types::{Membership, Vote, from_log_id, to_log_id};

/// The end of a log, and the membership there.
#[derive(Debug, Clone)]
pub struct LogTail {
    pub last: (Index, Term),
    /// The last entry that is known to be committed.
    pub committed: (Index, Term),
    pub members: Members,
}

impl Group {
    /// Returns the end of the log, after openraft has handled every request in its queue.
    ///
    /// # Errors
    /// Fails if Raft has stopped.
    pub async fn log_tail(&self) -> Result<LogTail, GroupError> {
        let tail = self.handle().with_raft_state(|state| {
            let membership = state.membership_state.effective().membership();
            let ids = |voters: &BTreeSet<u64>| voters.iter().copied().map(NodeId).collect();
            let nodes = membership.nodes().map(|(node, at)| (NodeId(*node), at.addr.clone()));
            LogTail {
                last: state.log_ids.last().map(from_log_id).unwrap_or_default(),
                committed: state.local_committed().map(from_log_id).unwrap_or_default(),
                members: Members {
                    voters: membership.get_joint_config().iter().map(ids).collect(),
                    nodes: nodes.collect(),
                },
            }
        });
        tail.await.map_err(|error| GroupError::Refused(error.to_string()))
    }

    /// Enters `era`, and durably appends `records` after `previous`, in place of any conflicting entries.
    ///
    /// # Errors
    /// Fails if the node is in a later term, if its log lacks `previous`, or if Raft has stopped.
    pub(super) async fn force_append(
        &self,
        era: Era,
        previous: (Index, Term),
        records: Vec<Record>,
        are_committed: bool,
    ) -> Result<(), GroupError> {
        let unknown = |error: &dyn std::fmt::Display| GroupError::Unknown(error.to_string());
        let entries: Result<Vec<_>, _> = records.into_iter().map(codec::from_record).collect();
        let entries = entries.map_err(|error| GroupError::Refused(error.to_string()))?;
        let request = AppendEntriesRequest {
            vote: Vote::new_committed(era.first_term().0, 0),
            prev_log_id: to_log_id(previous.0, previous.1),
            leader_commit: entries.last().map(|entry| entry.log_id).filter(|_| are_committed),
            entries,
        };
        let appended = self.handle().append_entries(request).await;
        let appended = appended.map_err(|error| unknown(&error))?;
        appended.map(drop).map_err(|error| unknown(&error))
    }

    /// Starts an election without waiting for a timeout, and without a pre-vote.
    pub async fn campaign(&self) {
        // The caller checks the result in the applied state.
        self.handle().trigger().elect(false).await.ok();
    }
}

/// Builds a membership record. Returns `None` if a voter is not among the nodes.
pub fn record_of_members(index: Index, term: Term, members: Members) -> Option<Record> {
    let ids = |voters: &BTreeSet<NodeId>| voters.iter().map(|node| node.0).collect();
    let nodes = members.nodes.into_iter();
    let nodes: BTreeMap<u64, BasicNode> = nodes.map(|(node, at)| (node.0, BasicNode::new(at))).collect();
    let membership = Membership::new(members.voters.iter().map(ids).collect(), nodes).ok()?;
    members_record(index, term, membership)
}

//! The openraft type configuration, and conversions to and from Seachange's types.

use std::collections::BTreeSet;
use std::fmt;

use bytes::Bytes;
use machine::{Index, NodeId, Output, Term};
use openraft::impls::{BasicNode, leader_id_std};
use openraft::type_config::alias::{LogIdOf, VoteOf};

use super::runtime::Runtime;

openraft::declare_raft_types!(
    /// The openraft type configuration: one leader per term, and opaque bytes as the payload.
    pub Types:
        D = Payload,
        R = Applied,
        NodeId = u64,
        Node = BasicNode,
        LeaderId = leader_id_std::LeaderId<u64, u64>,
        AsyncRuntime = Runtime,
);

pub type LogId = LogIdOf<Types>;
pub type Vote = VoteOf<Types>;
pub type Entry = openraft::type_config::alias::EntryOf<Types>;
pub type Membership = openraft::Membership<u64, BasicNode>;
pub type StoredMembership = openraft::type_config::alias::StoredMembershipOf<Types>;

/// An encoded state machine entry, which is opaque to openraft.
#[derive(Clone, PartialEq, Eq)]
pub struct Payload(pub Bytes);

impl fmt::Debug for Payload {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} bytes", self.0.len())
    }
}

impl fmt::Display for Payload {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, formatter)
    }
}

/// The applier's result for one entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Applied {
    /// The output of a state machine entry.
    Output(Output),
    /// A blank or membership entry, which has no output.
    Nothing,
    /// The outcome is unknown, for example because the node stopped.
    Unknown(String),
}

impl Applied {
    /// Returns the state machine's output, if there is one.
    pub fn output(&self) -> Option<&Output> {
        match self {
            Applied::Output(output) => Some(output),
            Applied::Nothing | Applied::Unknown(_) => None,
        }
    }
}

/// Converts an openraft index, which starts at 0, to an [`Index`], which starts at 1 so that 0 can mean "no entry".
pub fn to_index(raft_index: u64) -> Index {
    Index(raft_index + 1)
}

/// Converts an [`Index`] to an openraft index. Returns `None` for index 0.
pub fn from_index(index: Index) -> Option<u64> {
    index.0.checked_sub(1)
}

pub fn to_log_id(index: Index, term: Term) -> Option<LogId> {
    let leader_id = openraft::vote::RaftLeaderId::to_committed(&leader_id_std::LeaderId {
        term: term.0,
        voted_for: 0,
    });
    from_index(index).map(|index| LogId { leader_id, index })
}

pub fn from_log_id(id: &LogId) -> (Index, Term) {
    (to_index(id.index), Term(*id.leader_id))
}

/// Returns the voters and the learners of a membership.
pub fn members(membership: &Membership) -> (BTreeSet<NodeId>, BTreeSet<NodeId>) {
    let voters = membership.voter_ids().map(NodeId).collect();
    let learners = membership.non_write_voter_ids().map(NodeId).collect();
    (voters, learners)
}

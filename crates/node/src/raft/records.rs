//! Builds and reads the records of the log outside openraft.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use machine::{Index, NodeId, Term};
use openraft::impls::BasicNode;
use store::log::Record;

use super::codec;
use super::types::{Entry, Membership, Payload, to_log_id};

/// Builds the record in which the applier stores the membership with a checkpoint.
pub fn members_record(index: Index, term: Term, membership: Membership) -> Option<Record> {
    let log_id = to_log_id(index, term)?;
    let payload = openraft::EntryPayload::Membership(membership);
    Some(codec::to_record(Entry { log_id, payload }))
}

/// Builds a membership record in which `voter` is the only voter and the other nodes are learners.
pub fn lone_voter_record(index: Index, term: Term, voter: NodeId, nodes: BTreeMap<NodeId, String>) -> Option<Record> {
    let nodes: BTreeMap<u64, BasicNode> = nodes
        .into_iter()
        .map(|(node, at)| (node.0, BasicNode::new(at)))
        .collect();
    let membership = Membership::new(vec![BTreeSet::from([voter.0])], nodes).ok()?;
    members_record(index, term, membership)
}

/// Builds the log record for a state machine entry.
pub fn machine_record(index: Index, term: Term, entry: Bytes) -> Option<Record> {
    let log_id = to_log_id(index, term)?;
    let payload = openraft::EntryPayload::Normal(Payload(entry));
    Some(codec::to_record(Entry { log_id, payload }))
}

/// The members in a membership record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Members {
    /// The voter sets, each of which must provide a majority. A joint configuration has two.
    pub voters: Vec<BTreeSet<NodeId>>,
    /// All members, with the addresses at which they joined.
    pub nodes: BTreeMap<NodeId, String>,
}

/// Returns the members if `record` is a membership record.
pub fn members_of(record: Record) -> Option<Members> {
    let openraft::EntryPayload::Membership(membership) = codec::from_record(record).ok()?.payload else {
        return None;
    };
    let ids = |voters: &BTreeSet<u64>| voters.iter().copied().map(NodeId).collect();
    let nodes = membership.nodes().map(|(node, at)| (NodeId(*node), at.addr.clone()));
    Some(Members {
        voters: membership.get_joint_config().iter().map(ids).collect(),
        nodes: nodes.collect(),
    })
}

/// Returns the encoded state machine entry in `record`, if it contains one.
pub fn entry_of(record: &Record) -> Option<&[u8]> {
    codec::is_machine_entry(record).then_some(&record.payload)
}

//! The encoding of the node's vote.

use machine::{NodeId, Term};

use super::record::u64_at;
use super::slots::Value;

/// The vote of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Vote {
    /// The term of the vote.
    pub term: Term,
    /// The candidate that the node voted for.
    pub node: Option<NodeId>,
    /// Whether a quorum granted the vote, which means that the candidate became the leader.
    pub committed: bool,
}

impl Vote {
    pub(super) fn to_value(self) -> Value {
        let mut value = [0; 64];
        value[..8].copy_from_slice(&self.term.0.to_le_bytes());
        value[8..16].copy_from_slice(&self.node.unwrap_or_default().0.to_le_bytes());
        value[16] = u8::from(self.node.is_some());
        value[17] = u8::from(self.committed);
        value
    }

    pub(super) fn from_value(value: &Value) -> Vote {
        Vote {
            term: Term(u64_at(value, 0)),
            node: (value[16] != 0).then(|| NodeId(u64_at(value, 8))),
            committed: value[17] != 0,
        }
    }
}

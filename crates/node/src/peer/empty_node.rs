//! The status that a node without data reports to other such nodes, so that exactly one of them founds a cluster.

use std::io;

use machine::record;

/// The `peer_address` in the hello of a node without data. It shows that the caller understands an [`EmptyNode`]
/// response. Members, including those of earlier releases, ignore the address of a caller without an id.
pub const EMPTY_CALLER: &str = "empty-node";

/// The response to a hello from a node that has no data either. The caller receives it as a handshake error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the node has not joined a cluster yet")]
pub struct EmptyNode {
    /// A random number that identifies one attempt to start. It is never stored, so a restart voids all nominations.
    pub instance: u64,
    /// The node's list of founders, sorted. It is empty if the node only joins.
    pub founders: Vec<String>,
    /// The instance that may found the cluster, if this node's latest survey found every founder empty.
    pub nominee: Option<u64>,
}
record!(EmptyNode {
    instance,
    founders,
    nominee
});

impl EmptyNode {
    /// Returns the status, if `error` wraps one.
    pub fn of(error: &io::Error) -> Option<EmptyNode> {
        error.get_ref()?.downcast_ref().cloned()
    }
}

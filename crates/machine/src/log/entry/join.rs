//! The entry with which a node joins a cluster that restricts joining.

use super::RegisterNode;
use crate::record;

/// The registration of a joining node, with the names that its certificate proves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinNode {
    pub node: RegisterNode,
    /// The names in the certificate that the receiving member verified. Empty if the node presented none.
    pub certified: Vec<String>,
}
record!(JoinNode { node, certified });

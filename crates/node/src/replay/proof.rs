//! The production digests against which a replay is verified.

use std::collections::BTreeMap;

use machine::{Catalog, CheckpointMeta, Index, NodeId, StateDigest};
use store::snapshot::Header;

/// All sources of production digests, except the reports in the log.
#[derive(Debug, Clone, Default)]
pub(super) struct Witnesses {
    /// The headers of snapshots.
    pub snapshots: BTreeMap<Index, Header>,
    /// The metadata of the node's last checkpoint.
    pub checkpoint: Option<CheckpointMeta>,
    /// The digests that the node reported when it was copied.
    pub reported: BTreeMap<Index, StateDigest>,
}

/// The source of a production digest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Witness {
    /// A digest that a node reported through the log. It describes the node's state just before a mark.
    Node {
        /// The reporting node.
        node: NodeId,
        /// Index of the entry that contains the report.
        reported: Index,
    },
    /// The header of a snapshot.
    Snapshot,
    /// The node's own checkpoint.
    Checkpoint,
    /// The running node's response when it was copied.
    Requested,
}

/// A comparison of a production digest with the replay's digest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Proof {
    /// The index at which the digests apply. For a node's report, they apply before this entry.
    pub index: Index,
    /// The source of the production digest.
    pub witness: Witness,
    /// The production digest.
    pub theirs: StateDigest,
    /// The replay's digest.
    pub ours: StateDigest,
    /// Whether the streams have the same end offsets. It is always true for a source without offsets, such as a node's
    /// report. The reported digest covers the events.
    pub streams_equal: bool,
}

impl Proof {
    /// Returns whether the replay matches production.
    #[must_use]
    pub fn is_equal(&self) -> bool {
        self.theirs == self.ours && self.streams_equal
    }

    /// Describes the comparison. A reporting node is shown by name if `catalog` has it, and otherwise by id.
    #[must_use]
    pub fn describe(&self, catalog: &Catalog) -> String {
        let (index, theirs, ours) = (self.index, self.theirs, self.ours);
        let source = match self.witness {
            Witness::Node { node, reported } => {
                let name = catalog.node_name(node);
                format!("before entry {index}, reported by {name} in entry {reported}")
            }
            Witness::Snapshot => format!("at entry {index}, according to its snapshot"),
            Witness::Checkpoint => format!("at entry {index}, according to the node's checkpoint"),
            Witness::Requested => format!("at entry {index}, reported by the node when it was copied"),
        };
        if self.is_equal() {
            format!("{source}: equal ({ours})")
        } else if theirs == ours {
            format!("{source}: NOT EQUAL: the streams have different end offsets")
        } else {
            format!("{source}: NOT EQUAL: {theirs} in production, {ours} in the replay")
        }
    }
}

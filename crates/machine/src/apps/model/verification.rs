//! The assignments and reports of row verification.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;

use crate::{ChangeId, Index, NodeId, TimeMs, Unconverted, limits, record};

/// The leader's entry that names the nodes that verify their rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AssignVerification {
    /// The change to verify.
    pub change: ChangeId,
    /// The verifying nodes.
    pub nodes: BTreeSet<NodeId>,
}
record!(AssignVerification { change, nodes });

/// A node's report of its verification result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerificationReport {
    /// The reporting node.
    pub node: NodeId,
    /// The verified change.
    pub change: ChangeId,
    /// The result.
    pub rows: VerifiedRows,
}
record!(VerificationReport { node, change, rows });

/// The result of verifying all rows of an application, as of one entry.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct VerifiedRows {
    /// The index of the verified state. Later writes are not covered.
    pub as_of: Index,
    /// The number of rows examined: all rows of tables whose shape changes, and any other rows that are not stored in
    /// the new version's shape.
    pub rows: u64,
    /// The number of examined rows that cannot be converted, or that differ after the round trip.
    pub failed: u64,
    /// The first failed rows.
    pub samples: Vec<Unconverted>,
}
record!(VerifiedRows {
    as_of,
    rows,
    failed,
    samples
});

/// The progress of one change's verification.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Verification {
    /// The verifying nodes.
    pub nodes: BTreeSet<NodeId>,
    /// The log time of the latest assignment.
    pub since: TimeMs,
    /// The reports received so far.
    pub found: BTreeMap<NodeId, VerifiedRows>,
    /// Whether an operator has approved the failed rows.
    pub approved: bool,
}
record!(Verification {
    nodes,
    since,
    found,
    approved
});

impl Verification {
    /// Returns the nodes that have not reported yet.
    pub fn waiting(&self) -> impl Iterator<Item = NodeId> {
        let found = |node: &&NodeId| !self.found.contains_key(node);
        self.nodes.iter().filter(found).copied()
    }

    /// Returns whether all nodes have reported, and any failed rows were approved.
    #[must_use]
    pub fn has_passed(&self) -> bool {
        let is_whole = !self.nodes.is_empty() && self.waiting().next().is_none();
        is_whole && (self.approved || !self.has_failed())
    }

    /// Returns whether any node has reported a failed row.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.found.values().any(|rows| rows.failed > 0)
    }
}

/// A summary of a verification result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowTally {
    /// The number of rows examined.
    pub rows: u64,
    /// The number of rows that failed.
    pub failed: u64,
    /// The first row that failed.
    pub first: Option<Unconverted>,
}
record!(RowTally { rows, failed, first });

impl RowTally {
    pub(crate) fn of(found: &VerifiedRows) -> RowTally {
        RowTally {
            rows: found.rows,
            failed: found.failed,
            first: found.samples.first().cloned(),
        }
    }
}

/// The text is stored in change history, so it is frozen. Show it with [`crate::translate`].
impl fmt::Display for RowTally {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RowTally { rows, failed, first } = self;
        write!(
            formatter,
            "{rows} rows into the new shape and back, and {failed} of them did not come through"
        )?;
        match first {
            Some(first) => {
                let key = String::from_utf8_lossy(&first.key);
                write!(formatter, ", the first {key:?}: {}", first.reason)
            }
            None => Ok(()),
        }
    }
}

impl VerifiedRows {
    pub(crate) fn fail(&mut self, table: &str, key: &[u8], reason: String) {
        self.failed += 1;
        if self.samples.len() < limits::CONVERSION_SAMPLES_MAX {
            let key = Bytes::copy_from_slice(key);
            self.samples.push(Unconverted::new(key, format!("{table}: {reason}")));
        }
    }

    /// Returns whether the report is within the size limits that every correct node observes.
    pub(crate) fn is_valid(&self) -> bool {
        let fits = |sample: &Unconverted| {
            sample.key.len() <= limits::KEY_BYTES_MAX && sample.reason.len() <= limits::SAMPLE_BYTES_MAX
        };
        self.samples.len() <= limits::CONVERSION_SAMPLES_MAX && self.samples.iter().all(fits)
    }
}

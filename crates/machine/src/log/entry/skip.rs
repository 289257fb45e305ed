//! The entry that skips a failed entry, and the record that it leaves in the catalog.

use crate::{Digest, Index, TimeMs, record};

/// An operator's decision that every node skips an entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SkipEntry {
    /// The index of the entry to skip. It must precede this decision.
    pub entry: Index,
    /// The reason, which is recorded for later reference.
    pub reason: String,
}
record!(SkipEntry { entry, reason });

/// The permanent record of a skipped entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Skipped {
    /// The index of the entry that contains the decision.
    pub by: Index,
    /// The log time of the skipped entry.
    pub time: TimeMs,
    /// The digest of the skipped entry's bytes.
    pub digest: Digest,
    /// The number of commands in the entry, or `None` for a control entry.
    pub commands: Option<u64>,
    /// The reason that the operator gave.
    pub reason: String,
}
record!(Skipped {
    by,
    time,
    digest,
    commands,
    reason
});

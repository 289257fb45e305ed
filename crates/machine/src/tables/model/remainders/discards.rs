//! The counts of the values that an upgrade discards, if it is finalized at its switch.

use std::collections::BTreeMap;

use crate::{ChangeId, record};

/// The counts for an application's latest such upgrade. They are a forecast until the change is finalized.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Discards {
    pub change: ChangeId,
    /// The counts by the tables' names in the previous version.
    pub tables: BTreeMap<String, Discarded>,
}
record!(Discards { change, tables });

/// The counts for the first rows of one table, as they were when the scan reached them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Discarded {
    pub examined: u64,
    /// Whether the examined rows are the whole table.
    pub is_complete: bool,
    /// Whether a row could not be converted back. From then on, each value counts that is not copied unchanged.
    pub is_estimate: bool,
    pub values: u64,
    /// The number of values by JSON pointer, for the first pointers that were found.
    pub fields: BTreeMap<String, u64>,
}
record!(Discarded {
    examined,
    is_complete,
    is_estimate,
    values,
    fields
});

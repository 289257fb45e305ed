//! The record of a change feed, and the entry that enables or disables it.

use std::collections::BTreeMap;

use crate::{Index, TableId, record};

/// The enabled feeds of an application, by table.
pub type Feeds = BTreeMap<TableId, Feed>;

/// An enabled feed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Feed {
    /// The table's name.
    pub table: String,
    /// The index of the entry that enabled the feed. The feed contains the changes of all later entries.
    pub since: Index,
}
record!(Feed { table, since });

/// Enables or disables a table's feed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SwitchFeed {
    pub application: String,
    pub table: String,
    /// Whether to enable the feed.
    pub on: bool,
}
record!(SwitchFeed { application, table, on });

/// Returns the name of the stream that holds a table's feed. A manifest cannot declare a stream with such a name.
#[must_use]
pub fn feed_of(application: &str, table: &str) -> String {
    format!("{application}.{table}.changes")
}

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::wire::v1::FinalizePreview;

/// The response to `GET /v1/journals`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct JournalList {
    /// The log index that the response reflects.
    pub index: u64,
    /// Whether the cluster's level supports journals, and therefore verified migrations.
    pub enabled: bool,
    /// The id of the cluster's log history. It changes when the cluster is recovered or restored.
    pub history: u64,
    /// The journals, ordered by application.
    pub journals: Vec<JournalRecord>,
    /// The remainders that are not part of the copied rows, for all active applications.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remainders: Vec<RemainderCounts>,
    /// The retained tables that have rows, for all active applications. The list is empty below level 4.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub retained_tables: Vec<RetainedTable>,
    /// The applications whose timers and calls are held until an operator resumes or cancels them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub held_applications: Vec<String>,
    /// One page of the count of values that only a revert of an application's open upgrade would restore.
    /// Present only if the request has `previous`, which release 0.4.0 and earlier ignore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_values: Option<FinalizePreview>,
}

/// A table that no migration copies, because the active version does not declare it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct RetainedTable {
    /// The application's name.
    pub application: String,
    /// The table's name.
    pub table: String,
    /// The last version that declared the table, if that version was reverted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reverted_version: Option<u32>,
}

/// The values of reverted versions and the displaced values of one table.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct RemainderCounts {
    /// The application's name.
    pub application: String,
    /// The table's name.
    pub table: String,
    /// The number of rows with values of a reverted version, plus the number of displaced values.
    pub count: u64,
    /// The rows in `count` whose values a cutover can transfer if the target also uses `shape`.
    pub reverted: u64,
    /// The displaced values in `count` that a cutover can transfer.
    pub displaced: u64,
    /// The table's shape, if the active version declares the table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shape: Option<u16>,
    /// The source tables and their shapes, if the counts are those of a reverted move. A cutover can transfer the values
    /// if the target uses the same shapes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub sources: BTreeMap<String, u16>,
    /// Whether the counts are incomplete, because rows are still being converted after a revert.
    pub converting: bool,
    /// The id of the cluster that has these values in its rows, so that a cutover back to it need not transfer them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_by: Option<String>,
}

/// The journal of one application, which records its changes for the clusters that migrate it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct JournalRecord {
    /// The application's name.
    pub application: String,
    /// The ids of the clusters that read the journal. Changes are recorded only while there is a reader.
    pub readers: Vec<String>,
    /// Whether the digests of all tables cover their existing rows.
    pub has_digests: bool,
}

/// The response to a request that adds or removes a reader of a journal.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct JournalChanged {
    /// The index of the log entry that applied the request.
    pub index: u64,
}

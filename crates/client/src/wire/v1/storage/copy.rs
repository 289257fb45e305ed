use serde::{Deserialize, Serialize};

/// The response to `POST /v1/copies`: the log range and snapshots that can be copied from a node for offline replay.
/// All values are as of the start of the copy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct CopyRecord {
    /// The copy's id for subsequent requests, as 16 hexadecimal digits.
    pub copy: String,
    /// The cluster's id, as 16 hexadecimal digits.
    pub cluster: String,
    /// The node's id.
    pub node: u64,
    /// The node's name.
    pub name: String,
    /// The index of the first entry that the node's log contains, or will contain if the log is empty.
    pub first: u64,
    /// The index of the last entry in the copy. The entry is committed, but the node may not have applied it yet.
    pub last: u64,
    /// The index of the last entry that the node has applied.
    pub applied: u64,
    /// The node's digest at the `applied` index.
    pub digest: String,
    /// The version of the snapshot format.
    pub snapshot_format: u32,
    /// The node's snapshots, oldest first.
    pub snapshots: Vec<CopiedSnapshot>,
}

/// A snapshot that can be copied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct CopiedSnapshot {
    /// The log index at which the snapshot was taken.
    pub index: u64,
    /// The digest at that index.
    pub digest: String,
    /// The size of the snapshot file in bytes, excluding stream segments.
    pub bytes: u64,
}

/// Parameters of `GET /v1/copies/{copy}/log`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(default)]
pub struct EntriesParameters {
    /// The index of the first entry to return.
    pub from: u64,
}

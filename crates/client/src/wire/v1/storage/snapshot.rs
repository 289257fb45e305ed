use serde::{Deserialize, Serialize};

/// The response to `POST /v1/snapshots`: the downloadable files of a complete snapshot at one log index.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SnapshotRecord {
    /// The cluster's id, as 16 hexadecimal digits.
    pub cluster: String,
    /// The log index at which the snapshot was taken.
    pub index: u64,
    /// The digest at that index.
    pub digest: String,
    /// The files, starting with the snapshot file itself.
    pub files: Vec<SnapshotFile>,
}

/// One file of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SnapshotFile {
    /// The file's name, with `/` as the path separator.
    pub name: String,
    /// The file's size in bytes.
    pub bytes: u64,
}

/// Parameters of `GET /v1/snapshots/{index}/files/{file}`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(default)]
pub struct ChunkParameters {
    /// The byte offset to start from.
    pub from: u64,
}

/// The response to `POST /v1/verify`: the result of scanning all data on a node's disk and comparing it with the other
/// members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct VerifyRecord {
    /// The node's name.
    pub name: String,
    /// The log index of the state that was verified.
    pub index: u64,
    /// The number of rows scanned.
    pub rows: u64,
    /// Human-readable descriptions of inconsistencies, one sentence each. They identify members whose data differs from
    /// that of the others.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub troubles: Vec<String>,
}

/// The complete response to `POST /v1/verify`: the result of scanning all data on a node's disk and comparing it with the
/// other members.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = VerifyRecord))]
#[non_exhaustive]
pub struct VerifyReport {
    /// The node's name.
    pub name: String,
    /// The log index of the state that was verified.
    pub index: u64,
    /// The number of rows scanned.
    pub rows: u64,
    /// Human-readable descriptions of inconsistencies, one sentence each. They identify members whose data differs from
    /// that of the others.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub troubles: Vec<String>,
    /// The damage that the check has repaired, one sentence each.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub repairs: Vec<String>,
}

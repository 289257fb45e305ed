use serde::{Deserialize, Serialize};

/// The response to `GET /v1/migrations/{migration}/progress`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct MigrationProgress {
    /// The migration's id.
    pub migration: u64,
    /// The replication lag in milliseconds, which is measured once per second. Absent during the initial copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_ms: Option<u64>,
    /// The reason why the source cluster's counts are missing, if they are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_error: Option<String>,
    /// The source tables, in the migration's order. The counts are numbers of rows.
    pub tables: Vec<CopyProgress>,
    /// The streams. The counts are end offsets.
    pub streams: Vec<CopyProgress>,
    /// The plain topics. Each count is the sum of the partitions' end offsets.
    pub topics: Vec<CopyProgress>,
}

/// The progress of the copy of one table, stream or topic.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct CopyProgress {
    /// The name in the source cluster.
    pub name: String,
    /// The count that this cluster has processed.
    pub copied: u64,
    /// The count in the source cluster. For a table, it is known only if the source has computed the table's digest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total: Option<u64>,
}

impl CopyProgress {
    /// Returns the progress of a copy whose total is not known.
    #[must_use]
    pub fn new(name: String, copied: u64) -> CopyProgress {
        let total = None;
        CopyProgress { name, copied, total }
    }
}

/// The response to `POST /v1/migrations/{migration}/withdraw`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct MigrationWithdrawn {
    /// Whether the source cluster no longer expects a takeover by this cluster. It is false if another migration still
    /// follows the source, or if either cluster has taken over from the other.
    pub takeover_withdrawn: bool,
}

use serde::{Deserialize, Serialize};

/// The progress of copying one stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MigrationStreamRecord {
    /// The stream's name, which is the same in both clusters.
    pub name: String,
    /// The number of events copied.
    pub taken: u64,
}

/// The progress of copying one table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MigrationTableRecord {
    /// The table's name in the source cluster.
    pub from: String,
    /// The table's name in this cluster.
    pub to: String,
    /// The jq program that computes the target documents.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub program: Option<String>,
    /// The jq program that converts documents back to the source format.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undo: Option<String>,
    /// The application command that receives the rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
    /// The number of rows and row changes read from the source.
    pub read: u64,
    /// The number of rows written.
    pub written: u64,
    /// The number of rows deleted.
    pub deleted: u64,
    /// The number of rows skipped.
    pub left_out: u64,
    /// The source log index up to which all writes have been copied. Absent until the initial copy is complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reached: Option<u64>,
    /// The row that cannot be imported, and the reason. That row blocks all later rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stuck: Option<String>,
}

/// The response to `POST /v1/migrations/{migration}/rows`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MigrationRowsTaken {
    /// The index of the log entry that applied the batch.
    pub index: u64,
    /// The number of rows accepted.
    pub taken: u64,
    /// The reason that the next row was rejected, if one was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stuck: Option<String>,
}

/// The request body of `POST /v1/migrations/{migration}`, which pauses, resumes or throttles a migration.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct MigrationStep {
    /// Whether to pause the migration. Resuming retries a row that could not be imported. If omitted, the setting is
    /// unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused: Option<bool>,
    /// The rate limit, in rows per second. If omitted, the limit is unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rows_per_second: Option<u64>,
    /// When resuming, skip the row that could not be imported.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip: bool,
}

/// The response to a [`MigrationStep`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = MigrationSteered))]
pub struct MigrationControlled {
    /// The index of the log entry that applied the request.
    pub index: u64,
}

//! The engine, options, counts and verdict of a migration.

use serde::{Deserialize, Serialize};

/// The method by which a migration copies rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum MigrationEngine {
    /// Rows come from table feeds or from a client, and are not verified.
    Feed,
    /// Rows come from the source's journal, and are verified with digests. Both clusters are at level 3.
    Journal,
    /// The migration copies Kafka topics instead of rows.
    Topics,
}

/// The result of comparing the digests of a migration's tables in both clusters.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct MigrationVerdict {
    /// Whether the tables match.
    pub state: MigrationVerdictState,
    /// The index in the source's log as of which the tables were compared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u64>,
    /// The tables that differ.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tables: Vec<String>,
}

/// Whether a migration's tables match those of the source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum MigrationVerdictState {
    /// No comparison has been possible since the last scan began.
    #[default]
    Pending,
    /// All tables match.
    Equal,
    /// Some tables differ.
    Different,
}

/// The options of a migration that uses the journal engine.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct MigrationOptions {
    /// Whether source rows may replace rows that this cluster wrote or changed.
    pub overwrite: bool,
    /// Whether an operator has accepted a restored or recovered source.
    pub accept_restored_source: bool,
    /// The number of tables that are copied at the same time.
    pub concurrency: u64,
    /// The maximum number of rows that are read and written at once. Absent if the leader chooses it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub page_size: Option<u64>,
    /// For a reverse migration, whether a resynchronization deletes every row that the source lacks.
    pub mirrors_source: bool,
}

/// The row counts of one source table.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct MigrationSourceCounts {
    /// The table's name in the source cluster.
    pub table: String,
    /// The number of current source rows that have been processed, including filtered and skipped ones.
    pub rows: u64,
    /// The number of current source rows for which the mapping produces nothing.
    pub filtered: u64,
    /// The number of current source rows that an operator has skipped.
    pub skipped: u64,
    /// The number of changes for which a reverse migration did not find the earlier rows, which may remain outdated.
    #[serde(default)]
    pub untraced: u64,
    /// The number of rows and changes that a program, a move or a shape conversion has transformed.
    pub transformed: u64,
    /// The number of times that a failed row has been retried.
    pub retried: u64,
}

/// The row counts of one table that receives rows.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct MigrationTargetCounts {
    /// The table's name in this cluster.
    pub table: String,
    /// The number of rows that derive from the source.
    pub rows: u64,
    /// The number of rows that exist only in this cluster. The migration leaves them alone.
    pub target_only: u64,
}

/// The request body of `POST /v1/migrations/{migration}/resynchronize`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ResynchronizeRequest {
    /// From now on, let source rows replace rows that this cluster wrote or changed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub overwrite: bool,
    /// Confirms that the migration continues although the source has been restored or recovered. Rows that the source
    /// lost are then deleted in this cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_restored_source: bool,
}

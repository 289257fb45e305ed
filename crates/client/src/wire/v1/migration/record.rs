use serde::{Deserialize, Serialize};

use crate::wire::v1::Stage;

/// A table to copy in a migration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct MigrationTableSpec {
    /// The table's name in the source cluster.
    pub from: String,
    /// The table's name in this cluster. Defaults to the source name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// A jq program that computes the target document from `{"key", "document"}`. If it outputs `null`, the row is
    /// skipped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub program: Option<String>,
    /// A jq program that converts a document back to the source format, for reverting. If omitted, reverting is
    /// possible only if documents are copied unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undo: Option<String>,
    /// An application command that receives each row, either as `{"key", "document"}` or as the output of `program`. A
    /// deleted row has the document `null`. If omitted, rows are written directly.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
}

/// The response to `GET /v1/migrations`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MigrationList {
    /// The log index that the response reflects.
    pub index: u64,
    /// The migrations, ordered by id.
    pub migrations: Vec<MigrationRecord>,
}

/// The configuration and progress of a migration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MigrationRecord {
    /// The migration's id, which is also its change id.
    pub id: u64,
    /// `preparing` during the initial copy, `ready` while the source's writes are being replicated, `finalized` when
    /// the migration is complete, and `aborted` if it was stopped.
    pub stage: Stage,
    /// The application's name.
    pub application: String,
    /// The addresses of the source cluster.
    pub from: Vec<String>,
    /// The source cluster's id.
    pub cluster: String,
    /// Whether the source's writes are replicated after the initial copy.
    pub follow: bool,
    /// Whether the entire application is being migrated. If so, it accepts no commands in this cluster during the
    /// migration.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub whole: bool,
    /// Whether the migration is paused until an operator resumes it.
    pub paused: bool,
    /// The rate limit, in rows per second.
    pub rows_per_second: u64,
    /// The problem that currently prevents progress, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trouble: Option<String>,
    /// The tables, in the order in which they are copied.
    pub tables: Vec<MigrationTableRecord>,
    /// The streams that are copied.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub streams: Vec<MigrationStreamRecord>,
    /// The index of the log entry that ended the migration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended: Option<u64>,
}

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

/// The request body of `POST /v1/migrations/{migration}/rows`: the next batch of rows for a migration that has no
/// source cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct MigrationRows {
    /// The name of the target table.
    pub table: String,
    /// The rows, in the order in which they are applied.
    pub rows: Vec<MigrationRow>,
    /// Whether this is the last batch for the table.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub all: bool,
}

/// A row to import.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct MigrationRow {
    /// The row's key.
    pub key: String,
    /// The row's document, as a string. If omitted, the row is deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub document: Option<String>,
}

/// The response to a [`MigrationRows`] request.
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

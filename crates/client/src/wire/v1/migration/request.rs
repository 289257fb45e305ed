//! The request that starts a migration.

use serde::{Deserialize, Serialize};

use crate::wire::v1::MappingSpec;

/// The request body of `POST /v1/migrations`, which starts copying rows from another cluster.
// Older nodes reject unknown fields, so every optional field must be omitted while it has its default.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "openapi", schema(as = MigrationRequest))]
#[non_exhaustive]
pub struct MigrationPlan {
    /// The HTTP addresses of the source cluster's nodes. If empty, a client sends the rows with `POST
    /// /v1/migrations/{migration}/rows`.
    pub from: Vec<String>,
    /// The application, which must exist in both clusters.
    pub application: String,
    /// The tables to copy, in order. If empty, the whole application is copied.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tables: Vec<MigrationTableSpec>,
    /// After the initial copy, continue to replicate the source's writes until the migration is stopped.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follow: bool,
    /// Whether to copy the application's streams as well, preserving offsets. By default, streams are copied if
    /// all tables are followed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub events: Option<bool>,
    /// The rate limit, in rows per second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rows_per_second: Option<u64>,
    /// The time limit for the initial copy, in milliseconds, after which the migration is stopped. By default,
    /// there is no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub within_ms: Option<u64>,
    /// A jq program like a table's `program`, for all tables except those that store files and earlier versions.
    /// Requires that `tables` is empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub program: Option<String>,
    /// The inverse of `program`, for reverting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undo: Option<String>,
    /// The filters, maps and lookups. Requires level 3 in both clusters.
    #[serde(default, skip_serializing_if = "MappingSpec::is_empty")]
    pub mapping: MappingSpec,
    /// The number of tables that are copied at the same time. Requires level 3 in both clusters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub concurrency: Option<u64>,
    /// The maximum number of rows that are read and written at once. Requires level 3 in both clusters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub page_size: Option<u64>,
    /// Whether source rows may replace rows that this cluster wrote or changed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub overwrite: bool,
    /// Confirms that the source replaces the source of earlier migrations, although it has been restored or
    /// recovered since. Rows that the source lost are then deleted in this cluster. Requires level 3 in both
    /// clusters.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_restored_source: bool,
}

impl MigrationPlan {
    /// Creates a plan that copies a whole application once from the cluster at the addresses `from`.
    pub fn new(from: Vec<String>, application: impl Into<String>) -> Self {
        MigrationPlan {
            from,
            application: application.into(),
            ..MigrationPlan::default()
        }
    }

    /// Makes the migration replicate the source's writes after the initial copy.
    #[must_use]
    pub fn following(mut self) -> Self {
        self.follow = true;
        self
    }
}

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

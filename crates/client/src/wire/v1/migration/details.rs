//! The parts of the migration API that release 0.3.0 added.

use serde::{Deserialize, Serialize};

use crate::wire::v1::{MappingSpec, MigrationRecord};

/// The response to `GET /v1/migrations/{migration}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct MigrationDetails {
    /// The log index that the response reflects.
    pub index: u64,
    /// The fields that `GET /v1/migrations` lists.
    #[serde(flatten)]
    pub record: MigrationRecord,
    /// The method by which the rows are copied.
    pub engine: MigrationEngine,
    /// For a reverse migration, the index in the source's log at which the source took over from this cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reverse_since: Option<u64>,
    /// The result of the latest comparison with the source. Present only for the journal engine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verdict: Option<MigrationVerdict>,
    /// The migration's options. Present only for the journal engine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub options: Option<MigrationOptions>,
    /// The filters, maps, lookups and moves, if there are any.
    #[serde(default, skip_serializing_if = "MappingSpec::is_empty")]
    pub mapping: MappingSpec,
    /// The mapping in the binary format from which the source cluster plans the reverse migration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mapping_base64: Option<String>,
    /// The counts for each source table, in the order of `tables`. Present only for the journal engine.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sources: Vec<MigrationSourceCounts>,
    /// The counts for each table of this cluster that receives rows. Present only for the journal engine.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub targets: Vec<MigrationTargetCounts>,
    /// The number of times that the migration has started to scan the source again.
    #[serde(default)]
    pub resynchronizations: u64,
}

impl MigrationDetails {
    /// Returns the details of a migration that uses the feed engine.
    #[must_use]
    pub fn new(index: u64, record: MigrationRecord) -> Self {
        MigrationDetails {
            index,
            record,
            engine: MigrationEngine::Feed,
            reverse_since: None,
            verdict: None,
            options: None,
            mapping: MappingSpec::default(),
            mapping_base64: None,
            sources: Vec::new(),
            targets: Vec::new(),
            resynchronizations: 0,
        }
    }
}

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

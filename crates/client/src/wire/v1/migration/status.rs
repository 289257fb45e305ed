use serde::{Deserialize, Serialize};

use crate::wire::v1::{
    MappingSpec, MigrationEngine, MigrationOptions, MigrationSourceCounts, MigrationStreamRecord, MigrationTableRecord,
    MigrationTargetCounts, MigrationVerdict, Stage,
};

/// The configuration and progress of a migration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = MigrationDetails))]
#[non_exhaustive]
pub struct MigrationStatus {
    /// The log index that the response reflects.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub index: u64,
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
    /// The method by which the rows are copied. Releases before 0.4.0 omit it from `GET /v1/migrations`, together with
    /// the verdict, options, mapping, counts and `reverse_since`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = MigrationEngine, required = true))]
    pub engine: Option<MigrationEngine>,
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
    /// Present only for the most recent migration from Kafka.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kafka: Option<super::KafkaMigrationState>,
}

impl MigrationStatus {
    /// Creates a status whose other fields are empty.
    pub fn new(id: u64, stage: Stage, application: impl Into<String>) -> Self {
        MigrationStatus {
            index: 0,
            id,
            stage,
            application: application.into(),
            engine: None,
            from: Vec::new(),
            cluster: String::new(),
            follow: false,
            whole: false,
            paused: false,
            rows_per_second: 0,
            trouble: None,
            tables: Vec::new(),
            streams: Vec::new(),
            ended: None,
            reverse_since: None,
            verdict: None,
            options: None,
            mapping: MappingSpec::default(),
            mapping_base64: None,
            sources: Vec::new(),
            targets: Vec::new(),
            resynchronizations: 0,
            kafka: None,
        }
    }
}

/// The response to `GET /v1/migrations`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = MigrationList))]
#[non_exhaustive]
pub struct MigrationStatusList {
    /// The log index that the response reflects.
    pub index: u64,
    /// The migrations, ordered by id.
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<listed::MigrationRecord>))]
    pub migrations: Vec<MigrationStatus>,
}

#[cfg(feature = "openapi")]
mod listed {
    use utoipa::openapi::{RefOr, Schema};
    use utoipa::{PartialSchema, ToSchema};

    use super::MigrationStatus;

    /// The schema of a status in a list. It has its released name, and does not require what older nodes omit.
    pub(super) enum MigrationRecord {}

    impl PartialSchema for MigrationRecord {
        fn schema() -> RefOr<Schema> {
            let mut schema = MigrationStatus::schema();
            if let RefOr::T(Schema::Object(object)) = &mut schema {
                object.required.retain(|field| field != "index" && field != "engine");
            }
            schema
        }
    }

    impl ToSchema for MigrationRecord {
        fn schemas(schemas: &mut Vec<(String, RefOr<Schema>)>) {
            MigrationStatus::schemas(schemas);
        }
    }
}

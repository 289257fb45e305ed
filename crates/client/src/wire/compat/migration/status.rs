use serde::{Deserialize, Serialize};

use crate::wire::v1::{
    MappingSpec, MigrationEngine, MigrationOptions, MigrationSourceCounts, MigrationStatus, MigrationStatusList,
    MigrationStreamRecord, MigrationTableRecord, MigrationTargetCounts, MigrationVerdict, Stage,
};

/// A [`MigrationStatusList`] in the form of release 0.2.0.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MigrationList {
    /// The log index that the response reflects.
    pub index: u64,
    /// The migrations, ordered by id.
    pub migrations: Vec<MigrationRecord>,
}

/// The fields of a [`MigrationStatus`] that release 0.2.0 has.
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

/// A [`MigrationStatus`] in the form of release 0.3.0.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct MigrationDetails {
    /// The log index that the response reflects.
    pub index: u64,
    /// The fields that release 0.2.0 has.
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

impl From<MigrationStatus> for MigrationDetails {
    fn from(status: MigrationStatus) -> Self {
        let record = MigrationRecord {
            id: status.id,
            stage: status.stage,
            application: status.application,
            from: status.from,
            cluster: status.cluster,
            follow: status.follow,
            whole: status.whole,
            paused: status.paused,
            rows_per_second: status.rows_per_second,
            trouble: status.trouble,
            tables: status.tables,
            streams: status.streams,
            ended: status.ended,
        };
        MigrationDetails {
            index: status.index,
            record,
            engine: status.engine.unwrap_or(MigrationEngine::Feed),
            reverse_since: status.reverse_since,
            verdict: status.verdict,
            options: status.options,
            mapping: status.mapping,
            mapping_base64: status.mapping_base64,
            sources: status.sources,
            targets: status.targets,
            resynchronizations: status.resynchronizations,
        }
    }
}

impl From<MigrationStatus> for MigrationRecord {
    fn from(status: MigrationStatus) -> Self {
        MigrationDetails::from(status).record
    }
}

impl From<MigrationStatusList> for MigrationList {
    fn from(list: MigrationStatusList) -> Self {
        MigrationList {
            index: list.index,
            migrations: list.migrations.into_iter().map(Into::into).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STATUS: &str = r#"{
        "index": 9, "id": 3, "stage": "ready", "application": "shop", "from": ["blue:1"], "cluster": "ab",
        "follow": true, "whole": true, "paused": false, "rows_per_second": 5, "trouble": "unreachable",
        "tables": [{"from": "a", "to": "b", "read": 1, "written": 2, "deleted": 3, "left_out": 4}],
        "streams": [{"name": "shop.sales", "taken": 6}], "ended": 8, "engine": "journal", "reverse_since": 7,
        "verdict": {"state": "equal", "index": 7},
        "options": {"overwrite": true, "accept_restored_source": false, "concurrency": 1, "mirrors_source": false},
        "mapping": {"history": true}, "mapping_base64": "AA==",
        "sources": [{"table": "a", "rows": 1, "filtered": 2, "skipped": 3, "transformed": 4, "retried": 5}],
        "targets": [{"table": "b", "rows": 1, "target_only": 2}], "resynchronizations": 2
    }"#;

    #[test]
    fn status_has_its_released_json() {
        let status: MigrationStatus = serde_json::from_str(STATUS).unwrap();
        let released: MigrationDetails = serde_json::from_str(STATUS).unwrap();
        assert_eq!(
            serde_json::to_string(&status).unwrap(),
            serde_json::to_string(&released).unwrap()
        );
        assert_eq!(MigrationDetails::from(status), released);
    }

    #[test]
    fn released_record_has_no_engine() {
        let released: MigrationRecord = serde_json::from_str(STATUS).unwrap();
        let status: MigrationStatus = serde_json::from_str(&serde_json::to_string(&released).unwrap()).unwrap();
        assert_eq!(status.engine, None);
        assert_eq!(MigrationRecord::from(status), released);
    }
}

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::wire::v1::{ConversionRecord, IndexSpec, Manifest, MoveSpec};

/// The source of a version's code: `{"module":"<sha256>"}` or `{"native":true}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "CodeSourceJson", try_from = "CodeSourceJson")]
pub enum CodeSource {
    /// A WASM module.
    Module {
        /// The module's SHA-256 digest, as 64 hexadecimal digits.
        digest: String,
        /// The version of the fuel meter under which the module runs. It is absent in requests, because the server
        /// chooses it.
        meter: Option<u16>,
    },
    /// A native application, which is linked into the server binary.
    Native,
}

impl CodeSource {
    /// Returns the source for the module with the given digest.
    #[must_use]
    pub fn module(digest: impl Into<String>) -> Self {
        CodeSource::Module {
            digest: digest.into(),
            meter: None,
        }
    }
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct CodeSourceJson {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    module: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    meter: Option<u16>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    native: bool,
}

#[cfg(feature = "openapi")]
crate::wire::v1::schema::shown_as!(CodeSource as "CodeSource" in CodeSourceJson);

impl From<CodeSource> for CodeSourceJson {
    fn from(from: CodeSource) -> Self {
        match from {
            CodeSource::Module { digest, meter } => CodeSourceJson {
                module: Some(digest),
                meter,
                native: false,
            },
            CodeSource::Native => CodeSourceJson {
                module: None,
                meter: None,
                native: true,
            },
        }
    }
}

impl TryFrom<CodeSourceJson> for CodeSource {
    type Error = &'static str;
    fn try_from(from: CodeSourceJson) -> Result<Self, &'static str> {
        match (from.module, from.native) {
            (Some(digest), false) => Ok(CodeSource::Module {
                digest,
                meter: from.meter,
            }),
            (None, true) => Ok(CodeSource::Native),
            (Some(_), true) => Err("code cannot be both a module and native: specify only one of them"),
            (None, false) => Err(r#"code names no source: give {"module":"<sha256>"} or {"native":true}"#),
        }
    }
}

/// One retained version of an application.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct VersionInfo {
    /// The version's manifest, which declares its commands, queries, tables and streams.
    #[serde(deserialize_with = "crate::wire::v1::nested::deserialize")]
    pub manifest: Manifest,
    /// The source of the version's code.
    pub code: CodeSource,
    /// Whether the version is retired: it was once active, and its code can no longer be called.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub let_go: bool,
    /// The secondary indexes, by table. They are reported outside the manifest because 0.1.0 clients could not parse it
    /// otherwise.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub indexes: BTreeMap<String, Vec<IndexSpec>>,
    /// The moves from the previous version's tables, each with its programs. They are reported outside the manifest for
    /// compatibility with 0.1.0 clients.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<MoveSpec>,
    /// The configuration that the version's code can read. It is reported outside the manifest for compatibility with
    /// 0.1.0 clients.
    #[serde(default, skip_serializing_if = "serde_json::Map::is_empty")]
    #[serde(deserialize_with = "crate::wire::v1::nested::deserialize_object")]
    #[cfg_attr(feature = "openapi", schema(value_type = Object))]
    pub config: serde_json::Map<String, serde_json::Value>,
}

impl VersionInfo {
    /// Returns the manifest as it was planned, including its indexes, moves and configuration.
    #[must_use]
    pub fn planned(&self) -> Manifest {
        let mut manifest = self.manifest.clone();
        manifest.moves.extend(self.moves.iter().cloned());
        manifest.config.clone_from(&self.config);
        for table in &mut manifest.tables {
            let indexes = self.indexes.get(&table.name).into_iter().flatten();
            table.indexes.extend(indexes.cloned());
        }
        manifest
    }
}

/// The activation of an application version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct VersionSwitch {
    /// The index of the switch entry. The version is active from the next entry on.
    pub index: u64,
    /// The version number.
    pub version: u32,
}

/// The response to `GET /v1/apps/{app}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ApplicationInfo {
    /// The application's name.
    pub name: String,
    /// The active version. It is null before the first switch.
    pub in_force: Option<u32>,
    /// The retained versions, ordered by number.
    pub versions: Vec<VersionInfo>,
    /// The id of the change that is in progress.
    pub change: Option<u64>,
    /// The id of the change that can still be reverted.
    pub reversible: Option<u64>,
    /// The versions that have been active, with the indexes of their switches.
    pub history: Vec<VersionSwitch>,
    /// The removal that took the application out of service, if it was removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub removed: Option<RemovedAt>,
    /// The progress of converting rows to the newest shapes, for tables that had rows in older shapes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conversions: Vec<ConversionRecord>,
    /// Tables of earlier versions that the active version does not declare. Their rows are retained until they are
    /// purged.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kept_tables: Vec<String>,
    /// The secondary indexes of the application's tables, including those of a pending version.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub indexes: Vec<IndexRecord>,
    /// Moves of rows to the tables of a pending version, and completed moves that can still be reverted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<MoveRecord>,
}

/// The progress of moving rows from one table to another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MoveRecord {
    /// The id of the change that performs the move.
    pub change: u64,
    /// The source table.
    pub from: String,
    /// The target table.
    pub to: String,
    /// Whether the target table is in service, and writes to it are propagated back to the source table.
    pub switched: bool,
    /// The number of rows that have been moved.
    pub looked: u64,
    /// The log time at which the move began, in milliseconds since the Unix epoch.
    pub since_ms: u64,
    /// The log time at which all rows had been moved, in milliseconds since the Unix epoch.
    pub done_ms: Option<u64>,
    /// The number of rows whose target conflicts with that of another row.
    pub clashes: u64,
    /// The number of rows that cannot be moved.
    pub failed: u64,
    /// Examples of conflicting and failed rows, with their errors.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub samples: Vec<String>,
    /// Whether the move is paused until an operator resumes it.
    pub paused: bool,
    /// The maximum number of rows that are moved per second.
    pub rows_per_second: u64,
}

/// A secondary index and the progress of building it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct IndexRecord {
    /// The indexed table.
    pub table: String,
    /// The name of the index.
    pub name: String,
    /// The id of the change that introduces the index, if that change has not switched yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change: Option<u64>,
    /// The number of existing rows that the build has scanned.
    pub looked: u64,
    /// The log time at which the build completed, in milliseconds since the Unix epoch.
    pub done_ms: Option<u64>,
    /// The number of rows that violate the index's uniqueness constraint.
    pub duplicates: u64,
    /// The number of rows that cannot be converted to the index's shape.
    pub failed: u64,
    /// Examples of duplicate and failed rows, with their errors.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub samples: Vec<String>,
    /// Whether the build is paused until an operator resumes it.
    pub paused: bool,
    /// The maximum number of rows that are scanned per second.
    pub rows_per_second: u64,
}

/// The removal of an application from service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RemovedAt {
    /// The index of the log entry that removed the application.
    pub index: u64,
    /// The log time of the removal, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The version that was active at the time.
    pub version: u32,
    /// The human-readable reason for the removal.
    pub reason: String,
}

/// The optional request body of `POST /v1/apps/{app}/remove`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RemovalRequest {
    /// The human-readable reason for the removal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// The response to `POST /v1/apps/{app}/remove`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ApplicationRemoved {
    /// The application's name.
    pub application: String,
    /// The index of the log entry that removed the application.
    pub index: u64,
}

/// The response to the purge of an application or a table, with its warnings.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct PurgeResponse {
    /// The application's name.
    pub application: String,
    /// The table's name, if only a table is purged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub table: Option<String>,
    /// The index of the log entry that deleted the batch.
    pub index: u64,
    /// Whether the purge is complete. If not, repeat the request.
    pub gone: bool,
    /// Descriptions of the data that the purge could not delete.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The response to `POST /v1/apps/{app}/purge`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ApplicationPurged {
    /// The application's name.
    pub application: String,
    /// The index of the log entry for this purge step.
    pub index: u64,
    /// Whether the application has been deleted completely. If not, repeat the request.
    pub gone: bool,
}

/// The response to `POST /v1/apps/{app}/tables/{table}/purge`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TablePurged {
    /// The application's name.
    pub application: String,
    /// The table's name.
    pub table: String,
    /// The index of the log entry for this purge step.
    pub index: u64,
    /// Whether the table has been deleted completely. If not, repeat the request.
    pub gone: bool,
}

/// The response to `GET /v1/apps/{app}/usage`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct UsageList {
    /// The log index that the response reflects.
    pub index: u64,
    /// The application's name.
    pub application: String,
    /// The usage of each command, ordered by name and version.
    pub commands: Vec<CommandUsage>,
    /// The consumers of the application's events, ordered by stream and name.
    #[serde(default)]
    pub consumers: Vec<ConsumerUsage>,
}

/// The usage of one payload version of a command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct CommandUsage {
    /// The command's name.
    pub command: String,
    /// The version of the command's payload.
    pub version: u16,
    /// The number of commands that were run, including refused and failed ones.
    pub count: u64,
    /// The log time of the last such command, in milliseconds since the Unix epoch.
    pub last_ms: u64,
}

/// A named consumer of one of an application's streams.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ConsumerUsage {
    /// The stream's name.
    pub stream: String,
    /// The consumer's name.
    pub name: String,
    /// The event version that the consumer receives: its pinned version, or else the emitted version.
    pub event_version: u16,
    /// Whether the consumer is pinned to that version.
    pub pinned: bool,
    /// The log time of the consumer's last commit, in milliseconds since the Unix epoch.
    pub last_ms: u64,
}

/// The response to `GET /v1/apps`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ApplicationList {
    /// The log index that the response reflects.
    pub index: u64,
    /// The applications, ordered by name.
    pub apps: Vec<ApplicationInfo>,
}

/// The response to `PUT /v1/modules/{sha256}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ModuleStored {
    /// The module's SHA-256 digest.
    pub module: String,
    /// The module's size in bytes.
    pub bytes: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deepest_stored_schemas_are_parsed() {
        let schema = |depth: usize| format!("{}true{}", r#"{"not":"#.repeat(depth), "}".repeat(depth));
        let (of_command, of_collection) = (schema(121), schema(123));
        let command = format!(r#"{{"name":"put","schemas":[{{"version":1,"schema":{of_command}}}]}}"#);
        let manifest = format!(r#"{{"application":"a","version":1,"commands":[{command}]}}"#);
        let config = format!(r#"{{"deep":{{"schema":{of_collection}}}}}"#);
        let version = format!(r#"{{"manifest":{manifest},"code":{{"native":true}},"config":{config}}}"#);
        let list = format!(r#"{{"index":1,"apps":[{{"name":"a","versions":[{version}],"history":[]}}]}}"#);
        let list: ApplicationList = serde_json::from_str(&list).unwrap();
        let version = &list.apps[0].versions[0];
        assert_eq!(version.manifest.commands[0].schemas[0].schema.to_string(), of_command);
        assert_eq!(version.config["deep"]["schema"].to_string(), of_collection);
    }
}

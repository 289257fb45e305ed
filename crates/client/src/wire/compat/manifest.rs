//! The manifest types of releases up to 0.3.0.
//!
//! Released clients reject unknown fields in these types, even in a response. The responses that contain them
//! ([`VersionInfo`](crate::wire::VersionInfo) and [`TableList`](crate::wire::TableList)) therefore keep this form.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::convert_all;
use crate::wire::{
    AppManifest, CommandDeclaration, DifferenceSpec, IndexSpec, ManifestError, MoveDeclaration, Named, SchemaSpec,
    StreamSpec, TableDeclaration, UpcastSpec,
};

/// The fields of [`AppManifest`] that release 0.2.0 had.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    /// The application's name.
    pub application: String,
    /// The version number, starting at 1.
    pub version: u32,
    /// A one-line, human-readable description.
    #[serde(default)]
    pub about: String,
    /// The path of the module, relative to the manifest. Only the CLI uses this field; servers ignore it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub module: Option<String>,
    /// The commands that this version accepts.
    #[serde(default)]
    pub commands: Vec<CommandSpec>,
    /// The queries that this version accepts.
    #[serde(default)]
    pub queries: Vec<Named>,
    /// The tables that this version uses.
    #[serde(default)]
    pub tables: Vec<TableSpec>,
    /// The streams that this version writes to. Each name starts with the application's name and a dot.
    #[serde(default)]
    pub streams: Vec<StreamSpec>,
    /// Intended differences from the previous version's results, which a rehearsal tolerates.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expected_differences: Vec<DifferenceSpec>,
    /// Moves of rows or fields from the previous version's tables to this version's tables.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<MoveSpec>,
    /// Named JSON values that the application can read through `context.config`.
    #[serde(default, skip_serializing_if = "serde_json::Map::is_empty")]
    #[serde(deserialize_with = "json::field::object")]
    pub config: serde_json::Map<String, serde_json::Value>,
}

#[cfg(feature = "openapi")]
crate::wire::v1::schema::shown_as!(Manifest as "Manifest" in AppManifest);

impl Manifest {
    /// Parses a `manifest.toml` that has only these fields. [`AppManifest::from_toml`] accepts every manifest.
    /// Row schemas are ignored, because the SDKs add them to the manifests of existing applications.
    ///
    /// # Errors
    /// Returns an error with the line number and reason if `text` is not a valid manifest.
    pub fn from_toml(text: &str) -> Result<Manifest, ManifestError> {
        crate::wire::toml_text::parse(text).or_else(|error| {
            let mut complete = AppManifest::from_toml(text)?.without_row_schemas();
            complete.migrations.take_if(|it| it.is_empty());
            let manifest = Manifest::from(complete.clone());
            if AppManifest::from(manifest.clone()) != complete {
                return Err(ManifestError(error.to_string()));
            }
            Ok(manifest)
        })
    }
}

impl From<Manifest> for AppManifest {
    fn from(manifest: Manifest) -> Self {
        AppManifest {
            application: manifest.application,
            version: manifest.version,
            about: manifest.about,
            module: manifest.module,
            commands: convert_all(manifest.commands),
            queries: manifest.queries,
            tables: convert_all(manifest.tables),
            streams: manifest.streams,
            expected_differences: manifest.expected_differences,
            moves: convert_all(manifest.moves),
            steps: Vec::new(),
            migrations: None,
            baseline: None,
            config: manifest.config,
            endpoints: BTreeSet::new(),
            propagate_idempotency_keys: false,
        }
    }
}

impl From<AppManifest> for Manifest {
    fn from(manifest: AppManifest) -> Self {
        Manifest {
            application: manifest.application,
            version: manifest.version,
            about: manifest.about,
            module: manifest.module,
            commands: convert_all(manifest.commands),
            queries: manifest.queries,
            tables: convert_all(manifest.tables),
            streams: manifest.streams,
            expected_differences: manifest.expected_differences,
            moves: convert_all(manifest.moves),
            config: manifest.config,
        }
    }
}

/// The fields of [`CommandDeclaration`] that release 0.2.0 had.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CommandSpec {
    /// The command's name.
    pub name: String,
    /// The payload versions that the code accepts.
    #[serde(default = "first")]
    pub versions: Vec<u16>,
    /// Programs that convert other payload versions into the accepted ones, so that clients can still send those
    /// versions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub upcasts: Vec<UpcastSpec>,
    /// JSON Schemas of the payload, for authors of clients.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub schemas: Vec<SchemaSpec>,
}

#[cfg(feature = "openapi")]
crate::wire::v1::schema::shown_as!(CommandSpec as "CommandSpec" in CommandDeclaration);

impl From<CommandSpec> for CommandDeclaration {
    fn from(command: CommandSpec) -> Self {
        CommandDeclaration {
            name: command.name,
            versions: command.versions,
            upcasts: command.upcasts,
            schemas: command.schemas,
            internal: false,
        }
    }
}

impl From<CommandDeclaration> for CommandSpec {
    fn from(command: CommandDeclaration) -> Self {
        CommandSpec {
            name: command.name,
            versions: command.versions,
            upcasts: command.upcasts,
            schemas: command.schemas,
        }
    }
}

/// The fields of [`TableDeclaration`] that release 0.2.0 had.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TableSpec {
    /// The table's name.
    pub name: String,
    /// The shape in which the version writes and reads its documents.
    #[serde(default = "one")]
    pub shape: u16,
    /// Other shapes that the version's `migrate` converts from and back to.
    #[serde(default)]
    pub converts: Vec<u16>,
    /// The table's secondary indexes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub indexes: Vec<IndexSpec>,
}

#[cfg(feature = "openapi")]
crate::wire::v1::schema::shown_as!(TableSpec as "TableSpec" in TableDeclaration);

impl From<TableSpec> for TableDeclaration {
    fn from(table: TableSpec) -> Self {
        TableDeclaration {
            name: table.name,
            shape: table.shape,
            converts: table.converts,
            chain: Vec::new(),
            schema: None,
            indexes: table.indexes,
        }
    }
}

impl From<TableDeclaration> for TableSpec {
    fn from(table: TableDeclaration) -> Self {
        TableSpec {
            name: table.name,
            shape: table.shape,
            converts: table.converts,
            indexes: table.indexes,
        }
    }
}

/// The fields of [`MoveDeclaration`] that release 0.2.0 had.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MoveSpec {
    /// The source table, in the previous version.
    pub from: String,
    /// The target table, in this version.
    pub to: String,
    /// The first version with the new layout. An upgrade from that version or a later one moves nothing. Defaults to
    /// this version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<u32>,
    /// The fields to move, as JSON pointers with an optional leading slash. If this version still declares the source
    /// table, that table retains the other fields. Without fields or a program, whole rows are moved.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fields: Vec<String>,
    /// A program that computes the row's key in the target table. By default, the key is unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// A program that computes the document in the target table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub document: Option<String>,
    /// A query of the module that computes the document in the target table. An alternative to `document`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub query: Option<String>,
    /// A program for the reverse direction, which computes the row's key in the source table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub back_key: Option<String>,
    /// A program for the reverse direction, which computes the document in the source table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub back: Option<String>,
    /// A query of the module that computes the document in the source table. An alternative to `back`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub back_query: Option<String>,
}

#[cfg(feature = "openapi")]
crate::wire::v1::schema::shown_as!(MoveSpec as "MoveSpec" in MoveDeclaration);

impl From<MoveSpec> for MoveDeclaration {
    fn from(declared: MoveSpec) -> Self {
        MoveDeclaration {
            from: declared.from,
            to: declared.to,
            since: declared.since,
            fields: declared.fields,
            key: declared.key,
            document: declared.document,
            query: declared.query,
            back_key: declared.back_key,
            back: declared.back,
            back_query: declared.back_query,
        }
    }
}

impl From<MoveDeclaration> for MoveSpec {
    fn from(declared: MoveDeclaration) -> Self {
        MoveSpec {
            from: declared.from,
            to: declared.to,
            since: declared.since,
            fields: declared.fields,
            key: declared.key,
            document: declared.document,
            query: declared.query,
            back_key: declared.back_key,
            back: declared.back,
            back_query: declared.back_query,
        }
    }
}

/// A [`Manifest`] that may mark commands as `internal`, and may list `endpoints`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExtendedManifest {
    /// The manifest, including the internal commands.
    pub manifest: Manifest,
    /// The names of the internal commands.
    pub internal_commands: BTreeSet<String>,
    /// The names of the endpoints that the version may call.
    pub endpoints: BTreeSet<String>,
}

impl From<Manifest> for ExtendedManifest {
    fn from(manifest: Manifest) -> Self {
        ExtendedManifest {
            manifest,
            internal_commands: BTreeSet::new(),
            endpoints: BTreeSet::new(),
        }
    }
}

impl ExtendedManifest {
    /// Parses `manifest.toml`. Row schemas are ignored.
    ///
    /// # Errors
    /// Returns an error with the line number and reason if `text` is not a valid manifest, and an error if it has
    /// fields that only [`AppManifest`] can represent.
    pub fn from_toml(text: &str) -> Result<ExtendedManifest, ManifestError> {
        AppManifest::from_toml(text)?.without_row_schemas().try_into()
    }
}

impl TryFrom<AppManifest> for ExtendedManifest {
    type Error = ManifestError;

    fn try_from(mut complete: AppManifest) -> Result<Self, ManifestError> {
        let extended = ExtendedManifest {
            internal_commands: complete.internal_commands(),
            endpoints: std::mem::take(&mut complete.endpoints),
            manifest: complete.clone().into(),
        };
        complete
            .commands
            .iter_mut()
            .for_each(|command| command.internal = false);
        // Deploying the result must not silently omit a declaration.
        if AppManifest::from(extended.manifest.clone()) != complete {
            return Err(ManifestError(
                "it has fields that were added after release 0.3.0; use `AppManifest`".to_owned(),
            ));
        }
        Ok(extended)
    }
}

impl From<ExtendedManifest> for AppManifest {
    fn from(extended: ExtendedManifest) -> Self {
        let mut manifest = AppManifest::from(extended.manifest);
        manifest.endpoints = extended.endpoints;
        for command in &mut manifest.commands {
            command.internal = extended.internal_commands.contains(&command.name);
        }
        manifest
    }
}

fn first() -> Vec<u16> {
    vec![1]
}

fn one() -> u16 {
    1
}

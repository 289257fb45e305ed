//! Manifests. Nodes reject unknown fields, so a new field must be omitted from the JSON while it has its default value.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::wire::{BaselineDeclaration, MigrationDeclaration, TableSpec};

/// An error that occurred while parsing a manifest.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the manifest cannot be read: {0}")]
pub struct ManifestError(pub(in crate::wire) String);

/// The declaration of an application version and its commands, queries, tables and streams. It is the content of
/// `manifest.toml`, and the `manifest` field of a plan. Unknown fields are rejected, so that a typo is not silently
/// ignored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Manifest))]
#[non_exhaustive]
pub struct AppManifest {
    /// The application's name.
    #[cfg_attr(feature = "openapi", schema(pattern = "^[a-z][a-z0-9_-]{0,63}$"))]
    pub application: String,
    /// The version number, starting at 1.
    #[cfg_attr(feature = "openapi", schema(minimum = 1))]
    pub version: u32,
    /// A one-line, human-readable description.
    #[serde(default)]
    pub about: String,
    /// The path of the module, relative to the manifest. Only the CLI uses this field; servers ignore it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub module: Option<String>,
    /// The commands that this version accepts.
    #[serde(default)]
    pub commands: Vec<CommandDeclaration>,
    /// The queries that this version accepts.
    #[serde(default)]
    pub queries: Vec<Named>,
    /// The tables that this version uses.
    #[serde(default)]
    pub tables: Vec<TableDeclaration>,
    /// The streams that this version writes to. Each name starts with the application's name and a dot.
    #[serde(default)]
    pub streams: Vec<StreamSpec>,
    /// Intended differences from the previous version's results, which a rehearsal tolerates.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expected_differences: Vec<DifferenceSpec>,
    /// Moves of rows or fields from the previous version's tables to this version's tables.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<MoveDeclaration>,
    /// Conversions of groups of rows from earlier layouts. Requires level 4. Responses omit this field; see
    /// `GET /v1/apps/{app}/internal-commands`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<StepDeclaration>,
    /// The migrations, oldest first. They take the place of `moves`, `steps`, and the tables' shapes and conversions. Requires
    /// level 5 unless the list is empty. Responses omit this field; see `GET /v1/apps/{app}/internal-commands`.
    #[serde(default, skip_serializing_if = "has_no_migration")]
    pub migrations: Option<Vec<MigrationDeclaration>>,
    /// The layout at which `migrations` starts, unless that is the application's first one. Responses omit this field too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub baseline: Option<BaselineDeclaration>,
    /// Named JSON values that the application can read through `context.config`.
    #[serde(default, skip_serializing_if = "serde_json::Map::is_empty")]
    #[serde(deserialize_with = "json::field::object")]
    #[cfg_attr(feature = "openapi", schema(value_type = Object))]
    pub config: serde_json::Map<String, serde_json::Value>,
    /// The names of the endpoints that the version may call. Requires level 3. Responses omit this field; see
    /// `GET /v1/apps/{app}/internal-commands`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<String>))]
    pub endpoints: BTreeSet<String>,
    /// Whether the `Idempotency-Key` of a call derives from that of its command. Requires level 5. Responses omit this field;
    /// see `GET /v1/apps/{app}/internal-commands`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub propagate_idempotency_keys: bool,
}

impl AppManifest {
    /// Returns a manifest that declares nothing yet.
    #[must_use]
    pub fn new(application: impl Into<String>, version: u32) -> Self {
        AppManifest {
            application: application.into(),
            version,
            about: String::new(),
            module: None,
            commands: Vec::new(),
            queries: Vec::new(),
            tables: Vec::new(),
            streams: Vec::new(),
            expected_differences: Vec::new(),
            moves: Vec::new(),
            steps: Vec::new(),
            migrations: None,
            baseline: None,
            config: serde_json::Map::new(),
            endpoints: BTreeSet::new(),
            propagate_idempotency_keys: false,
        }
    }

    /// Parses `manifest.toml`. Dates and times become strings in the format of RFC 3339.
    ///
    /// # Errors
    /// Returns an error with the line number and reason if `text` is not a valid manifest.
    pub fn from_toml(text: &str) -> Result<Self, ManifestError> {
        crate::wire::toml_text::parse(text).map_err(|error| ManifestError(error.to_string()))
    }

    /// Returns the manifest without the schemas of its tables.
    #[must_use]
    pub fn without_row_schemas(mut self) -> Self {
        self.tables.iter_mut().for_each(|table| table.schema = None);
        self
    }

    /// Returns the names of the commands that only the application's timers and calls can run.
    #[must_use]
    pub fn internal_commands(&self) -> BTreeSet<String> {
        let internal = self.commands.iter().filter(|command| command.internal);
        internal.map(|command| command.name.clone()).collect()
    }
}

/// A move of rows or fields from a table of the previous version (the source) to a table of this version (the target).
///
/// Programs are written in jq. The input is an object with the row's `key` and `document`. Programs that produce a
/// document also receive `target`, the document currently stored at the destination. Null represents a deleted or
/// missing row.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = MoveSpec))]
#[non_exhaustive]
pub struct MoveDeclaration {
    /// The source table, in the previous version.
    #[cfg_attr(feature = "openapi", schema(pattern = "^[a-z][a-z0-9_-]{0,63}$"))]
    pub from: String,
    /// The target table, in this version.
    #[cfg_attr(feature = "openapi", schema(pattern = "^[a-z][a-z0-9_-]{0,63}$"))]
    pub to: String,
    /// The first version with the new layout. It identifies the move, which runs only if it has not been applied yet.
    /// Defaults to this version.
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

impl MoveDeclaration {
    /// Returns a move of whole rows, with unchanged keys.
    #[must_use]
    pub fn new(from: impl Into<String>, to: impl Into<String>) -> Self {
        MoveDeclaration {
            from: from.into(),
            to: to.into(),
            ..MoveDeclaration::default()
        }
    }
}

/// A named conversion of groups of rows, from tables of the previous version to tables of this one.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct StepDeclaration {
    /// The step's identity. It runs only if the application has not applied a step of this name.
    #[cfg_attr(feature = "openapi", schema(pattern = "^[a-z][a-z0-9_-]{0,63}$"))]
    pub name: String,
    /// The tables of the previous version, each with its grouping: `key`, `prefix:SEPARATOR` or `field:NAME`.
    pub from: BTreeMap<String, String>,
    /// The tables of this version, each with its grouping or with `shared`.
    pub to: BTreeMap<String, String>,
    /// The tables that the functions look up, each with the fields that they need, or with `*` for all fields.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub reads: BTreeMap<String, Vec<String>>,
    /// A jq program that outputs a group's new rows. Without programs, the module has both functions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub up: Option<String>,
    /// A jq program that outputs a group's old rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub down: Option<String>,
    /// The effect of this version on a collection's conversion: `prepare`, `switch`, `revert` or `finalize`. Nodes set it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub action: Option<String>,
}

/// A command that a version accepts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = CommandSpec))]
#[non_exhaustive]
pub struct CommandDeclaration {
    /// The command's name.
    #[cfg_attr(feature = "openapi", schema(pattern = "^[a-z][a-z0-9_-]{0,63}$"))]
    pub name: String,
    /// The payload versions that the code accepts.
    #[serde(default = "first")]
    pub versions: Vec<u16>,
    /// Programs that convert other payload versions into these.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub upcasts: Vec<UpcastSpec>,
    /// JSON Schemas of the payload, for authors of clients.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub schemas: Vec<SchemaSpec>,
    /// Whether only the application's timers and calls can run the command. Requires level 3. Responses omit this field; see
    /// `GET /v1/apps/{app}/internal-commands`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub internal: bool,
}

impl CommandDeclaration {
    /// Returns a command that accepts payload version 1 from any client.
    #[must_use]
    pub fn new(name: impl Into<String>) -> Self {
        CommandDeclaration {
            name: name.into(),
            versions: first(),
            upcasts: Vec::new(),
            schemas: Vec::new(),
            internal: false,
        }
    }
}

/// The JSON Schema of one version of a command's payload.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct SchemaSpec {
    /// The payload version.
    #[serde(default = "one")]
    pub version: u16,
    /// The path of a file that contains the schema, relative to the manifest. Only the CLI uses this field; servers
    /// ignore it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// A JSON Schema.
    #[serde(default, deserialize_with = "json::field::value")]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub schema: serde_json::Value,
}

/// An intended difference from the previous version's results, which a rehearsal tolerates.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct DifferenceSpec {
    /// Location: `reply:COMMAND`, `events:STREAM`, `rows:TABLE`, `way-back:TABLE`, `timers:COMMAND`, `expiry:TABLE` or `calls:COMMAND`, optionally
    /// followed by a JSON pointer to the part that may differ.
    #[cfg_attr(
        feature = "openapi",
        schema(pattern = "^(reply|events|rows|way-back|timers|expiry|calls):[a-z][a-z0-9._-]*(/.*)?$")
    )]
    pub at: String,
    /// A jq predicate that returns `true` if the difference is intended. Its input is an object with `command`, `key`,
    /// and the two versions' values at the location as `old` and `new`. If omitted, every difference at the location is
    /// intended.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub when: String,
}

/// A program that converts a command's payload to a newer version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct UpcastSpec {
    /// The payload version that clients send.
    pub from: u16,
    /// The resulting payload version. It must be an accepted version, or the input of another upcast.
    pub to: u16,
    /// The jq program. It receives the payload and must output exactly one document.
    pub program: String,
}

/// A table that a version uses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = TableSpec))]
#[non_exhaustive]
pub struct TableDeclaration {
    /// The table's name.
    #[cfg_attr(feature = "openapi", schema(pattern = "^[a-z][a-z0-9_-]{0,63}$"))]
    pub name: String,
    /// The shape in which the version writes and reads its documents.
    #[serde(default = "one")]
    pub shape: u16,
    /// Other shapes that the version's `migrate` converts from and back to.
    #[serde(default)]
    pub converts: Vec<u16>,
    /// Earlier shapes, oldest first. The version's `migrate` converts between each shape and the next, ending with `shape`,
    /// and the host chains these conversions. Requires level 4. Responses omit this field; see
    /// `GET /v1/apps/{app}/internal-commands`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub chain: Vec<u16>,
    /// A JSON Schema of the table's rows. In `manifest.toml`, it can also be the path of a file, relative to the manifest.
    /// Responses omit this field; see `GET /v1/apps/{app}/internal-commands`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "json::field::optional_value")]
    pub schema: Option<serde_json::Value>,
    /// The table's secondary indexes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub indexes: Vec<IndexSpec>,
}

impl TableDeclaration {
    /// Returns a table without conversions or indexes.
    #[must_use]
    pub fn new(name: impl Into<String>, shape: u16) -> Self {
        TableDeclaration {
            name: name.into(),
            shape,
            converts: Vec::new(),
            chain: Vec::new(),
            schema: None,
            indexes: Vec::new(),
        }
    }
}

/// A secondary index of a table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct IndexSpec {
    /// The index's name.
    #[cfg_attr(feature = "openapi", schema(pattern = "^[a-z][a-z0-9_-]{0,63}$"))]
    pub name: String,
    /// The indexed document fields, most significant first. Each is a JSON pointer with an optional leading slash.
    pub fields: Vec<String>,
    /// Whether the indexed values must be unique across rows.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unique: bool,
}

/// The response to `GET /v1/apps/{app}/tables`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TableList {
    /// The log index that the response reflects.
    pub index: u64,
    /// The application's name.
    pub application: String,
    /// The active version, which declares these tables.
    pub version: u32,
    /// The tables, as declared in the manifest.
    pub tables: Vec<TableSpec>,
    /// The secondary indexes, by table name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub indexes: BTreeMap<String, Vec<IndexSpec>>,
}

/// A stream that a version writes to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct StreamSpec {
    /// The stream's name.
    #[cfg_attr(
        feature = "openapi",
        schema(pattern = "^[a-z][a-z0-9_-]{0,63}[.][a-z][a-z0-9_-]{0,63}$")
    )]
    pub name: String,
    /// The version of the events that are emitted.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub event_version: u16,
    /// Programs that convert events to older versions, for consumers that read those versions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub downcasts: Vec<DowncastSpec>,
}

/// A program that converts an event's value to an older version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct DowncastSpec {
    /// The input version: the emitted version, the output of another downcast, or the version of stored events.
    pub from: u16,
    /// The output version.
    pub to: u16,
    /// The jq program. It receives the event's value and must output exactly one document.
    pub program: String,
}

/// A query that a version accepts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Named {
    /// The query's name.
    #[cfg_attr(feature = "openapi", schema(pattern = "^[a-z][a-z0-9_-]{0,63}$"))]
    pub name: String,
}

#[expect(clippy::ref_option, reason = "Serde passes a reference to the field")]
fn has_no_migration(migrations: &Option<Vec<MigrationDeclaration>>) -> bool {
    migrations.as_ref().is_none_or(Vec::is_empty)
}

fn first() -> Vec<u16> {
    vec![1]
}

fn one() -> u16 {
    1
}

fn is_one(number: &u16) -> bool {
    *number == one()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_become_strings() {
        let text = "application = 'a'\nversion = 1\n[config]\na = [{ day = 2027-01-05 }, 2027-01-05 07:30Z]\n";
        let expected = serde_json::json!([{"day": "2027-01-05"}, "2027-01-05T07:30:00Z"]);
        assert_eq!(AppManifest::from_toml(text).unwrap().config["a"], expected);
        let error = AppManifest::from_toml(&text.replace("= 1", "= 'x'")).unwrap_err();
        assert!(error.to_string().contains("line 2"), "{error}");
    }

    #[test]
    fn toml_and_json_are_equivalent() {
        let manifest = AppManifest::from_toml(
            r#"
            application = "ledger"
            version = 2
            about = "Accounts and transfers"
            module = "ledger.wasm"
            [[commands]]
            name = "transfer"
            [[commands]]
            name = "open"
            versions = [2, 3]
            [[commands.upcasts]]
            from = 1
            to = 2
            program = '.balance //= 0'
            [[commands.schemas]]
            version = 2
            schema = { type = "object" }
            [[queries]]
            name = "total"
            [[tables]]
            name = "accounts"
            shape = 2
            converts = [1]
            [[streams]]
            name = "ledger.transfers"
            [[streams]]
            name = "ledger.audit"
            event_version = 2
            [[streams.downcasts]]
            from = 2
            to = 1
            program = 'del(.fee)'
            [[expected_differences]]
            at = "reply:transfer/fee"
            when = '.new <= 5'
            [[expected_differences]]
            at = "rows:accounts/name"
            [[moves]]
            from = "books"
            to = "accounts"
            fields = ["balance"]
            "#,
        )
        .unwrap();
        let json = serde_json::to_string(&manifest).unwrap();
        expect_test::expect![[r#"{"application":"ledger","version":2,"about":"Accounts and transfers","module":"ledger.wasm","commands":[{"name":"transfer","versions":[1]},{"name":"open","versions":[2,3],"upcasts":[{"from":1,"to":2,"program":".balance //= 0"}],"schemas":[{"version":2,"schema":{"type":"object"}}]}],"queries":[{"name":"total"}],"tables":[{"name":"accounts","shape":2,"converts":[1]}],"streams":[{"name":"ledger.transfers"},{"name":"ledger.audit","event_version":2,"downcasts":[{"from":2,"to":1,"program":"del(.fee)"}]}],"expected_differences":[{"at":"reply:transfer/fee","when":".new <= 5"},{"at":"rows:accounts/name"}],"moves":[{"from":"books","to":"accounts","fields":["balance"]}]}"#]]
        .assert_eq(&json);
        assert_eq!(serde_json::from_str::<AppManifest>(&json).unwrap(), manifest);
        // Released nodes parse the request with this type.
        let released: crate::wire::Manifest = serde_json::from_str(&json).unwrap();
        assert_eq!(released, manifest.clone().into());
        assert_eq!(AppManifest::from(released), manifest);
    }

    #[test]
    fn released_types_ignore_row_schemas() {
        use crate::wire::{ExtendedManifest, Manifest};
        let plain = "application = 'a'\nversion = 1\n[[tables]]\nname = 't'";
        let expected = Manifest::from_toml(plain).unwrap();
        let text = format!("{plain}\nschema = 't.json'");
        assert_eq!(Manifest::from_toml(&text).unwrap(), expected);
        assert_eq!(ExtendedManifest::from_toml(&text).unwrap().manifest, expected);
        assert!(Manifest::from_toml(&format!("{text}\nchain = [1]")).is_err());
    }

    #[test]
    fn error_names_its_line() {
        for (mistake, expected) in [
            ("endpoint = []", "`endpoints`"),
            ("endpoints = 'payments'", "sequence"),
            ("tables = [{ nmae = 'a' }]", "nmae"),
            ("moves = [{ from = 'a' }]", "`to`"),
        ] {
            let text = format!("application = 'a'\nversion = 1\n{mistake}\n[[commands]]\nname = 'a'\ninternal = true");
            let error = AppManifest::from_toml(&text).unwrap_err().to_string();
            assert!(error.contains("line 3") && error.contains(expected), "{error}");
        }
    }
}

//! The migrations in a manifest.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// One entry of an application's ordered history. All of its parts read the layout before it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct MigrationDeclaration {
    /// A timestamp of 14 digits, an underscore, and a description.
    #[cfg_attr(feature = "openapi", schema(pattern = "^[0-9]{14}_[a-z0-9_-]{1,45}$"))]
    pub name: String,
    /// The tables whose rows are converted one by one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rows: Vec<String>,
    /// The new names of tables, by their old names. A migration with renames has no other part.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub renames: BTreeMap<String, String>,
    /// The commands whose timers' payloads are converted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub timers: Vec<String>,
    /// The commands whose calls' contexts are converted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub calls: Vec<String>,
    /// The conversions of groups of rows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<GroupsDeclaration>,
}

/// A part of a migration that converts groups of rows.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct GroupsDeclaration {
    /// The tables of the old layout, each with its grouping: `key`, `prefix:SEPARATOR` or `field:NAME`.
    pub from: BTreeMap<String, String>,
    /// The tables of the new layout, each with its grouping or with `shared`.
    pub to: BTreeMap<String, String>,
    /// The tables that the functions look up, each with the fields that they need, or with `*` for all fields.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub reads: BTreeMap<String, Vec<String>>,
    /// Whether `up` gives rows generated keys.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub changes_keys: bool,
    /// Whether `up` gives rows keys that it computes itself.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub computes_keys: bool,
    /// The aggregates that `up` looks up, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub aggregates: BTreeMap<String, AggregateDeclaration>,
}

/// A function over the rows of an old table that have the same values in some fields.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct AggregateDeclaration {
    /// `count`, `sum`, `min`, `max`, or `first` for the key of the first row.
    pub function: String,
    /// A table of the old layout.
    pub table: String,
    /// The fields that select the rows. Without any, the aggregate covers the whole table.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub by: Vec<String>,
    /// The operand, or the field that orders the rows for `first`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub field: Option<String>,
}

/// The layout at which a history starts. `seachange app migration baseline` generates it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct BaselineDeclaration {
    /// The last version with a move, if the layout was adopted from shapes, moves and steps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
    /// The steps that an adopted layout includes.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<String>))]
    pub steps: BTreeSet<String>,
    /// The state of each table. `timers/COMMAND` and `calls/COMMAND` are listed as tables.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tables: BTreeMap<String, BaselineTable>,
}

/// The state of a table in a baseline.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct BaselineTable {
    /// The number of the table's document format.
    pub shape: u16,
    /// The name of the table's last migration, if it has had one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub migration: Option<String>,
    /// The identity of that migration, as 32 hexadecimal digits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<String>,
}

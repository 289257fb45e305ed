use serde::{Deserialize, Serialize};

/// The rules by which a migration derives this cluster's rows from the source cluster's rows.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct MappingSpec {
    /// A jq program that selects the rows of all tables. It receives `{"key", "document"}`, and a row is copied if it
    /// outputs a value other than `false` and `null`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter: Option<String>,
    /// The rules for individual source tables.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tables: Vec<TableRules>,
    /// Whether to copy the earlier versions of the documents in the selected collections. A migration of all
    /// collections always copies them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub history: bool,
    /// In a response, the moves that run on arriving rows, because the clusters run different versions of the
    /// application. A request must omit it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<MigrationMove>,
}

impl MappingSpec {
    /// Returns whether there are no rules.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == MappingSpec::default()
    }

    /// Returns whether there is a jq program, which requires the `transform` application in the target cluster.
    #[must_use]
    pub fn has_programs(&self) -> bool {
        self.programs().next().is_some()
    }

    /// Returns whether there is a reverse map, which requires the `transform` application in the source cluster.
    #[must_use]
    pub fn has_reverse_programs(&self) -> bool {
        self.tables.iter().any(|rules| rules.reverse_map.is_some())
    }

    /// Returns all jq programs.
    pub fn programs(&self) -> impl Iterator<Item = &String> {
        let tables = self.tables.iter().flat_map(|rules| {
            let programs = [&rules.filter, &rules.map, &rules.reverse_map].into_iter().flatten();
            programs.chain(rules.lookups.iter().map(|lookup| &lookup.key))
        });
        self.filter.iter().chain(tables)
    }
}

/// The rules for the rows of one source table.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct TableRules {
    /// The table's name in the source cluster.
    pub table: String,
    /// A jq program that selects rows, in addition to the filter for all tables.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter: Option<String>,
    /// A jq program that outputs any number of target rows as `{"table", "key", "document"}`. The table and the key are
    /// optional.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub map: Option<String>,
    /// The inverse of `map`, which receives the rows of all its target tables. Without it, a switch cannot be reverted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reverse_map: Option<String>,
    /// The tables that `map` may write in addition to the table's own target.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub targets: Vec<String>,
    /// The other source rows that the programs receive.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lookups: Vec<LookupSpec>,
}

impl TableRules {
    /// Creates empty rules for a source table.
    #[must_use]
    pub fn new(table: impl Into<String>) -> TableRules {
        TableRules {
            table: table.into(),
            ..TableRules::default()
        }
    }
}

/// A source row that is looked up for each row of a table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct LookupSpec {
    /// The programs receive the document as `.lookup.NAME`. It is null if there is no such row.
    pub name: String,
    /// The source table that contains the row.
    pub table: String,
    /// A jq program that computes the row's key from `{"key", "document"}`.
    pub key: String,
}

impl LookupSpec {
    /// Creates a lookup.
    #[must_use]
    pub fn new(name: impl Into<String>, table: impl Into<String>, key: impl Into<String>) -> LookupSpec {
        LookupSpec {
            name: name.into(),
            table: table.into(),
            key: key.into(),
        }
    }
}

/// A move that a migration runs on arriving rows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct MigrationMove {
    /// The table in the source cluster's version.
    pub from: String,
    /// The table in this cluster's version.
    pub to: String,
}

impl MigrationMove {
    /// Creates the description of a move.
    #[must_use]
    pub fn new(from: impl Into<String>, to: impl Into<String>) -> MigrationMove {
        MigrationMove {
            from: from.into(),
            to: to.into(),
        }
    }
}

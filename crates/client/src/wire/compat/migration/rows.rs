use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::wire::v1::{ImportBatch, ImportRow};

/// An [`ImportBatch`] in the form of release 0.2.0.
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

/// An [`ImportRow`] in the form of release 0.2.0.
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

impl From<MigrationRow> for ImportRow {
    fn from(row: MigrationRow) -> Self {
        ImportRow::new(row.key, row.document.map(Bytes::from))
    }
}

impl From<MigrationRows> for ImportBatch {
    fn from(batch: MigrationRows) -> Self {
        ImportBatch {
            table: batch.table,
            rows: batch.rows.into_iter().map(Into::into).collect(),
            all: batch.all,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_type_parses_rows_without_extensions() {
        let plain = ImportRow::new("a", Some("{\n\"n\": 1.0}".into()));
        let with = |change: fn(&mut ImportRow)| {
            let mut row = plain.clone();
            change(&mut row);
            row
        };
        for (row, is_extended) in [
            (plain.clone(), false),
            (with(|row| row.document = None), false),
            (with(|row| row.document = Some(Bytes::new())), false),
            (with(|row| row.key = Bytes::from_static(b"\xff")), true),
            (with(|row| row.document = Some(Bytes::from_static(b"\0"))), true),
            (with(|row| row.shape = Some(2)), true),
            (with(|row| row.expires_at_ms = Some(7)), true),
        ] {
            let text = serde_json::to_string(&row).unwrap();
            assert_eq!(serde_json::from_str::<ImportRow>(&text).unwrap(), row);
            assert_eq!(row.extension().is_some(), is_extended, "{text}");
            let released = serde_json::from_str::<MigrationRow>(&text).ok();
            assert_eq!(released.map(Into::into), (!is_extended).then_some(row));
        }
    }
}

//! The conventions of a file of documents for a collection: reserved fields, and column titles that declare a type.

/// The field with a document's id.
pub const ID: &str = "_id";
/// The field with a whole document that cannot be written as separate fields.
pub const DOCUMENT: &str = "_document";
/// The field with a document's expiry time.
pub const EXPIRES: &str = "_expires_at_ms";
/// The fields that are not part of the document.
pub const RESERVED: [&str; 3] = [ID, DOCUMENT, EXPIRES];

/// The way in which the cells of a column are read. An empty cell of a declared type is a missing field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ColumnType {
    /// The schema or the cell's appearance determines the type.
    Inferred,
    /// Each cell is a string.
    Text,
    /// Each cell is a JSON value.
    Json,
}

impl ColumnType {
    /// Splits a column's title into its field and its type.
    #[must_use]
    pub fn split(title: &str) -> (&str, ColumnType) {
        match (title, title.rsplit_once(':')) {
            (_, Some((field, "text"))) => (field, ColumnType::Text),
            (_, Some((field, "json"))) => (field, ColumnType::Json),
            _ if title.eq_ignore_ascii_case(ID) => (ID, ColumnType::Text),
            (DOCUMENT | EXPIRES, _) => (title, ColumnType::Json),
            _ => (title, ColumnType::Inferred),
        }
    }

    /// Returns the title of a column of this type.
    #[must_use]
    pub fn title(self, field: &str) -> String {
        match self {
            ColumnType::Text | ColumnType::Json if ColumnType::split(field).1 == self => field.to_owned(),
            ColumnType::Inferred => field.to_owned(),
            ColumnType::Text => format!("{field}:text"),
            ColumnType::Json => format!("{field}:json"),
        }
    }
}

use serde::Deserialize;

use crate::{Refusal, json};

/// A client's command.
#[derive(Debug, Clone, Copy)]
pub struct Command<'a> {
    /// The command's name, which is one that the manifest lists.
    pub name: &'a str,
    /// The payload's version, which is one that the manifest lists for the command.
    pub version: u16,
    /// The payload as the client sent it.
    pub payload: &'a [u8],
}

impl<'a> Command<'a> {
    /// Deserializes the payload from JSON. Strings in `T` may borrow from the payload. A struct must be encoded as an
    /// object, because an array would fill its fields by position. Fields that `T` does not have are ignored, unless
    /// `T` has `#[serde(deny_unknown_fields)]`.
    ///
    /// # Errors
    /// Refuses if the payload is malformed, with the cause and position of the error.
    pub fn json<T: Deserialize<'a>>(&self) -> Result<T, Refusal> {
        json::decode_payload(self.payload, || format!("the payload of command {}", self.name))
    }

    /// Returns the refusal for a command that the manifest declares but the application does not handle.
    #[must_use]
    pub fn unknown(&self) -> Refusal {
        Refusal::coded(
            "unknown_command",
            format!(
                "the manifest names command {} in version {}, but the application does not handle it: correct either",
                self.name, self.version
            ),
        )
    }
}

/// A client's query.
#[derive(Debug, Clone, Copy)]
pub struct Query<'a> {
    /// The query's name, which is one that the manifest lists.
    pub name: &'a str,
    /// The payload as the client sent it. It may be empty.
    pub payload: &'a [u8],
}

impl<'a> Query<'a> {
    /// Deserializes the payload from JSON. Strings in `T` may borrow from the payload.
    ///
    /// # Errors
    /// Refuses if the payload is malformed, with the cause and position of the error.
    pub fn json<T: Deserialize<'a>>(&self) -> Result<T, Refusal> {
        json::decode_payload(self.payload, || format!("the payload of query {}", self.name))
    }

    /// Returns the refusal for a query that the manifest declares but the application does not handle.
    #[must_use]
    pub fn unknown(&self) -> Refusal {
        Refusal::coded(
            "unknown_query",
            format!(
                "the manifest names query {}, but the application does not handle it: correct either",
                self.name
            ),
        )
    }
}

/// A document to convert from one shape to another.
#[derive(Debug, Clone, Copy)]
pub struct Migration<'a> {
    /// The table's name.
    pub table: &'a str,
    /// The document's current shape.
    pub from: u16,
    /// The target shape.
    pub to: u16,
    /// The row's key, which the conversion does not change.
    pub key: &'a [u8],
    /// The document in shape `from`.
    pub document: &'a [u8],
}

impl<'a> Migration<'a> {
    /// Deserializes the document from JSON.
    ///
    /// # Errors
    /// Refuses if the document cannot be deserialized as a `T`.
    pub fn json<T: Deserialize<'a>>(&self) -> Result<T, Refusal> {
        json::decode(self.document, || {
            format!(
                "the document under {} in table {}, shape {},",
                String::from_utf8_lossy(self.key),
                self.table,
                self.from
            )
        })
    }

    /// Returns the refusal for a conversion that the manifest declares but the application does not handle.
    #[must_use]
    pub fn unknown(&self) -> Refusal {
        Refusal::coded(
            "unknown_migration",
            format!(
                "the application does not convert documents of table {} from shape {} to shape {}: correct its manifest \
                 or its `migrate`",
                self.table, self.from, self.to
            ),
        )
    }
}

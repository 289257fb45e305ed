//! Rows with everything that a table stores about them, for exports and imports.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::wire::v1::{content, from_base64, to_base64};

/// A row of an import or export. Release 0.2.0 rejects a row that has a binary key or document, a shape or an expiry
/// time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "ImportRowJson", try_from = "ImportRowJson")]
#[non_exhaustive]
pub struct ImportRow {
    /// The row's key.
    pub key: Bytes,
    /// The row's document, or `None` to delete the row.
    pub document: Option<Bytes>,
    /// The document's shape. An import converts the document to the shape of the active version, which is the default.
    pub shape: Option<u16>,
    /// The time at which the row expires, in milliseconds since the Unix epoch.
    pub expires_at_ms: Option<u64>,
}

impl ImportRow {
    /// Creates a row without a shape or an expiry time.
    pub fn new(key: impl Into<Bytes>, document: Option<Bytes>) -> Self {
        ImportRow {
            key: key.into(),
            document,
            shape: None,
            expires_at_ms: None,
        }
    }

    /// Returns a description of the first property of the row that release 0.2.0 does not support, if there is one.
    #[must_use]
    pub fn extension(&self) -> Option<&'static str> {
        if std::str::from_utf8(&self.key).is_err() {
            Some("a binary key")
        } else if self.document.as_deref().is_some_and(|bytes| as_text(bytes).is_none()) {
            Some("a binary document")
        } else if self.expires_at_ms.is_some() {
            Some("an expiry time")
        } else {
            self.shape.map(|_| "another shape")
        }
    }
}

/// The request body of `POST /v1/migrations/{migration}/rows`: the next batch of rows for a migration that has no
/// source cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = MigrationRows))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ImportBatch {
    /// The name of the target table.
    pub table: String,
    /// The rows, in the order in which they are applied.
    pub rows: Vec<ImportRow>,
    /// Whether this is the last batch for the table.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub all: bool,
}

/// The query string of `GET /v1/apps/{app}/tables/{table}/export`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[non_exhaustive]
pub struct ExportParameters {
    /// Return only keys with this prefix.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// The `next` value of the previous page. The prefix must be unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", param(pattern = "^(f([0-9a-f]{2})*)?$"))]
    pub cursor: Option<String>,
}

/// The response to `GET /v1/apps/{app}/tables/{table}/export`: one page of rows.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ExportedRows {
    /// The log index at which the documents were read.
    pub index: u64,
    /// The rows, in key order.
    pub rows: Vec<ImportRow>,
    /// The `cursor` for the next page, if more rows follow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// A row of an export or import.
#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct ImportRowJson {
    /// The row's key. Either this field or `key_base64` is required.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    /// The row's key in base64, if it is not text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    /// The row's document, as a string. If both this field and `document_base64` are omitted, the row is deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    document: Option<String>,
    /// The row's document in base64, if it is not text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    document_base64: Option<String>,
    /// The document's shape. An import converts the document to the shape of the active version, which is the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    shape: Option<u16>,
    /// The time at which the row expires, in milliseconds since the Unix epoch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expires_at_ms: Option<u64>,
}

#[cfg(feature = "openapi")]
crate::wire::v1::schema::shown_as!(ImportRow as "MigrationRow" in ImportRowJson);

/// Returns a document as a string, unless it is not UTF-8 or has control characters that JSON would expand sixfold.
fn as_text(document: &[u8]) -> Option<&str> {
    let is_control = |byte: &u8| *byte < b' ' && !b"\n\r\t".contains(byte);
    let text = std::str::from_utf8(document).ok()?;
    (!document.iter().any(is_control)).then_some(text)
}

impl From<ImportRow> for ImportRowJson {
    fn from(row: ImportRow) -> Self {
        let (key, key_base64) = content::key_of(&row.key);
        let bytes = row.document.as_deref();
        let text = bytes.and_then(as_text);
        ImportRowJson {
            key,
            key_base64,
            document: text.map(str::to_owned),
            document_base64: bytes.filter(|_| text.is_none()).map(to_base64),
            shape: row.shape,
            expires_at_ms: row.expires_at_ms,
        }
    }
}

impl TryFrom<ImportRowJson> for ImportRow {
    type Error = String;

    fn try_from(json: ImportRowJson) -> Result<Self, String> {
        let document = match (json.document, json.document_base64) {
            (Some(_), Some(_)) => {
                return Err("document and document_base64 are mutually exclusive: specify only one of them".to_owned());
            }
            (None, Some(encoded)) => {
                let decoded = from_base64(&encoded);
                Some(decoded.map_err(|error| format!("document_base64 is not valid base64: {error}"))?)
            }
            (text, None) => text.map(String::into_bytes),
        };
        if document.is_none() && (json.shape.is_some() || json.expires_at_ms.is_some()) {
            return Err("a row with a shape or an expiry time must have a document".to_owned());
        }
        Ok(ImportRow {
            key: content::key_from((json.key, json.key_base64))?.ok_or("a row must have `key` or `key_base64`")?,
            document: document.map(Bytes::from),
            shape: json.shape,
            expires_at_ms: json.expires_at_ms,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contradictory_rows_are_rejected() {
        for text in [
            r#"{"document":"1"}"#,
            r#"{"key":"a","document":"1","document_base64":"MQ=="}"#,
            r#"{"key":"a","document_base64":"?"}"#,
            r#"{"key":"a","expires_at_ms":7}"#,
        ] {
            assert!(serde_json::from_str::<ImportRow>(text).is_err(), "{text}");
        }
    }
}

/// The body of `POST /v1/imports/dry-run`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ImportDryRunRequest {
    /// The application's name.
    pub application: String,
    /// The name of the target table.
    pub table: String,
    /// The jq program that transforms each row. It requires the application `transform`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub program: Option<String>,
    /// At most 100 rows.
    pub rows: Vec<ImportRow>,
}

impl ImportDryRunRequest {
    /// The maximum number of rows in a request.
    pub const ROWS_MAX: usize = 100;
}

/// The response to `POST /v1/imports/dry-run`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ImportDryRun {
    /// For each row of the request, the reason why an import would reject it, or `null`.
    pub errors: Vec<Option<String>>,
}

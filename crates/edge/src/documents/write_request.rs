//! The writes of a request. These types extend the released ones of `client::wire`, which cannot gain variants.

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

/// The kind of a document write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum DocumentHow {
    /// Creates the document, which must not exist yet.
    Create,
    /// Creates the document, or replaces the existing one.
    Replace,
    /// Applies a JSON merge patch (RFC 7396).
    Merge,
    /// Applies a JSON Patch (RFC 6902).
    Patch,
    /// Deletes the document.
    Delete,
}

/// One write in the request body of `POST /v1/collections/{collection}/bulk`.
#[derive(Debug, Clone, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct DocumentWrite {
    /// The document's id. If omitted, an id is generated for a new document.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The kind of write.
    pub how: DocumentHow,
    /// The document, or the patch.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Value>)]
    pub document: Option<Box<RawValue>>,
    /// The ETags of which the document must match one. `*` requires only that the document exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub if_match: Option<Vec<String>>,
    /// The time at which the document is deleted, in milliseconds since the Unix epoch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at_ms: Option<u64>,
}

/// The request body of `POST /v1/collections/{collection}/bulk`.
#[derive(Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct DocumentWrites {
    /// The writes, which are applied atomically.
    pub writes: Vec<DocumentWrite>,
}

/// Reads `null` as a document, instead of as an omitted one.
fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Box::deserialize(deserializer).map(Some)
}

impl DocumentWrites {
    /// Returns the writes. A deletion loses a `null` document, so that a node of 0.2.0 encodes the same command for it.
    pub fn into_writes(mut self) -> Vec<DocumentWrite> {
        for write in self.writes.iter_mut().filter(|write| write.how == DocumentHow::Delete) {
            write.document.take_if(|document| document.get() == "null");
        }
        self.writes
    }
}

use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use super::IndexSpec;

/// The rules of a document collection, and the request body of `PUT /v1/collections/{collection}`. An omitted rule is
/// disabled.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct CollectionRules {
    /// The secondary indexes by which documents can be found and listed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub indexes: Vec<IndexSpec>,
    /// The JSON Schema (draft 2020-12) that documents must match. Remote references are not supported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "json::field::optional_value")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<Object>))]
    pub schema: Option<Value>,
    /// The number of earlier versions to retain for each document.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub versions: Option<u64>,
    /// The retention time of earlier versions, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub versions_for_ms: Option<u64>,
    /// The time after its last write at which a document is deleted, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expire_after_ms: Option<u64>,
}

/// A collection of documents.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Collection {
    /// The collection's name.
    pub name: String,
    /// The collection's rules.
    pub rules: CollectionRules,
}

/// The response to `GET /v1/collections`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct CollectionList {
    /// The log index that the response reflects.
    pub index: u64,
    /// The collections, ordered by name.
    pub collections: Vec<Collection>,
}

/// The response to a request that changes a collection.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct CollectionChanged {
    /// The collection's name.
    pub name: String,
    /// The id of the change to the `documents` application that applies the request. It is absent if nothing had to
    /// change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change: Option<u64>,
    /// Whether the change is complete. Indexing many documents can take a while.
    pub done: bool,
}

/// A stored document with its metadata.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Document {
    /// The document's id.
    pub id: String,
    /// The version number, which counts the writes to the document.
    pub version: u64,
    /// The entity tag, which is unique to this state of the document.
    pub etag: String,
    /// The time of the last write, in milliseconds since the Unix epoch.
    pub changed_ms: u64,
    /// The document, as it was written.
    #[cfg_attr(feature = "openapi", schema(value_type = Value))]
    pub document: Box<RawValue>,
    /// A description of the value, if it is not JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<DocumentValue>,
}

/// A description of a document that is not JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DocumentValue {
    /// The value's content type.
    pub media: String,
    /// The value's size in bytes.
    pub bytes: u64,
}

/// The response to `GET /v1/collections/{collection}/documents`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DocumentList {
    /// The log index that the response reflects.
    pub index: u64,
    /// The documents, in the requested order.
    pub documents: Vec<Document>,
    /// Whether more documents follow this page.
    pub more: bool,
    /// The `cursor` for the next page, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// The query string of `GET /v1/collections/{collection}/documents`. Values are parsed as JSON, and treated as strings
/// if they are not valid JSON.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub struct DocumentsParameters {
    /// The index by which to filter and order the documents. If omitted, the document id is used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// The values that the index's leading fields must equal: a single value, or a list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub equals: Option<String>,
    /// The prefix with which string values must begin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// The inclusive start of the range.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<String>,
    /// The exclusive end of the range.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end: Option<String>,
    /// The maximum number of documents to return.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", param(minimum = 1))]
    pub limit: Option<usize>,
    /// Whether to return the documents in reverse order.
    #[serde(default)]
    pub reverse: bool,
    /// The `next` value of the previous page. All other parameters must be unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
    /// The consistency of the read.
    #[serde(default)]
    pub consistency: super::Consistency,
}

/// The query string of a request that reads a document.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub struct DocumentReadParameters {
    /// The earlier version to read, which must still be retained. If omitted, the current version is returned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
    /// The consistency of the read.
    #[serde(default)]
    pub consistency: super::Consistency,
}

/// The query string of a request that writes a document.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub struct DocumentParameters {
    /// The time at which the document is deleted, in milliseconds since the Unix epoch. If omitted, the collection's
    /// rule applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at_ms: Option<u64>,
}

/// The kind of a document write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum DocumentHow {
    /// Creates the document, which must not exist yet.
    Create,
    /// Creates the document, or replaces the existing one.
    Replace,
    /// Applies a JSON merge patch (RFC 7396).
    Merge,
    /// Deletes the document.
    Delete,
}

/// One write in the request body of `POST /v1/collections/{collection}/bulk`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct DocumentWrite {
    /// The document's id. If omitted, an id is generated for a new document.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The kind of write.
    pub how: DocumentHow,
    /// The document, or the patch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<Value>))]
    pub document: Option<Box<RawValue>>,
    /// The ETags of which the document must match one. `*` requires only that the document exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub if_match: Option<Vec<String>>,
    /// The time at which the document is deleted, in milliseconds since the Unix epoch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at_ms: Option<u64>,
}

/// The request body of `POST /v1/collections/{collection}/bulk`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct DocumentWrites {
    /// The writes, which are applied atomically.
    pub writes: Vec<DocumentWrite>,
}

/// The result of a document write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DocumentWritten {
    /// The document's id.
    pub id: String,
    /// The new version number, which counts the writes to the document. It is absent if the document was deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
    /// The entity tag, which is unique to this state of the document.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etag: Option<String>,
    /// Whether the write created the document.
    pub created: bool,
}

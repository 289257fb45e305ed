//! Reads and writes of the documents in a collection.

mod erase;
mod first_write;
pub(super) mod search;
mod write;

use client::wire::{Blob, Code, DocumentValue};
use machine::Index;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

pub(super) use self::erase::{erase, needs_erase};
pub(super) use self::write::write;
use super::collections::{APPLICATION, manifest, permanent_drop};
use crate::codes::ApiError;
use crate::service::Api;
use crate::tables;

/// A document with its metadata.
// This type and the next extend the released types of `client::wire`, which cannot gain fields.
#[derive(Serialize, utoipa::ToSchema)]
pub(crate) struct Document {
    /// The document's id.
    id: String,
    /// The number of times that the document has been written.
    version: u64,
    /// The entity tag of this version.
    etag: String,
    /// The time of the write, in milliseconds since the Unix epoch.
    changed_ms: u64,
    /// The expiry time, in milliseconds since the Unix epoch. Absent if the document does not expire, and for earlier versions.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at_ms: Option<u64>,
    /// Present if the expiry time is the one that the collection's rule gives this version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) expires_by_rule: Option<bool>,
    /// The document as it was sent.
    #[schema(value_type = Value)]
    document: Box<RawValue>,
    /// The content type and length, if the document is a file.
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<DocumentValue>,
}

/// A page of documents or versions.
#[derive(Serialize, utoipa::ToSchema)]
pub(crate) struct DocumentList {
    /// The log index as of which the page was read.
    pub index: u64,
    /// The documents, in the requested order.
    pub documents: Vec<Document>,
    /// Whether another page follows.
    pub more: bool,
    /// The `cursor` of the next page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The fields of the filter that no examined document has. Only a first page without matches has warnings.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A row of a collection, as the application writes it.
#[derive(Deserialize)]
pub(crate) struct Stored {
    pub version: u64,
    pub etag: String,
    pub changed_ms: u64,
    pub document: Box<RawValue>,
    #[serde(default)]
    pub value: Option<Blob>,
}

impl Stored {
    pub fn read(row: &[u8]) -> Result<Stored, ApiError> {
        serde_json::from_slice(row).map_err(|error| {
            let detail = format!("a row of the documents application is not a valid document: {error}");
            ApiError::new(Code::Internal, detail)
        })
    }

    /// Returns whether the row contains exactly this JSON document, and no file.
    pub fn has_document(&self, document: &RawValue) -> bool {
        self.value.is_none() && self.document.get() == document.get()
    }

    pub fn show(self, id: String, expires_at_ms: Option<u64>) -> Document {
        Document {
            id,
            version: self.version,
            etag: self.etag,
            changed_ms: self.changed_ms,
            expires_at_ms,
            expires_by_rule: None,
            document: self.document,
            value: self.value.map(|value| DocumentValue {
                media: value.media,
                bytes: value.bytes,
            }),
        }
    }
}

pub(super) async fn read_row(
    api: &Api,
    table: &str,
    key: &str,
    consistency: machine::Consistency,
) -> Result<(Index, Option<Stored>), ApiError> {
    let result = api.get(APPLICATION, table, key.to_owned(), consistency).await;
    let (index, row) = result.map_err(|error| as_unknown_collection(error, table))?;
    reject_dropped(api, table)?;
    Ok((index, row.map(|row| Stored::read(&row)).transpose()?))
}

/// Fails for a collection that is being deleted. Call it after a read, so that the catalog is at least as fresh as the rows.
fn reject_dropped(api: &Api, collection: &str) -> Result<(), ApiError> {
    if permanent_drop::is_pending(&api.cluster.catalog(), collection) {
        return Err(manifest::unknown(collection));
    }
    Ok(())
}

/// Returns the expiry time of a document that this node has just read.
pub(super) async fn expires_at(api: &Api, collection: &str, id: &str) -> Result<Option<u64>, ApiError> {
    let catalog = api.read_catalog();
    let application = catalog.applications.get(APPLICATION);
    let table = application.and_then(|application| application.tables.get(collection));
    if table.is_some_and(|table| !catalog.expiring.contains(table)) {
        return Ok(None);
    }
    tables::service::expires_at(api, APPLICATION, collection, id.to_owned().into()).await
}

/// Reports a missing `documents` application or table as an unknown collection.
pub(super) fn as_unknown_collection(error: ApiError, collection: &str) -> ApiError {
    match error.code() {
        Code::UnknownApplication | Code::UnknownTable | Code::ApplicationMisuse => manifest::unknown(collection),
        _ => error,
    }
}

pub(super) fn missing(collection: &str, id: &str) -> ApiError {
    ApiError::new(
        Code::RowNotFound,
        format!("there is no document {id:?} in {collection}"),
    )
}

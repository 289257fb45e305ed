//! Converts documents imported from files or etcd into collection rows, which carry a version counter.

use client::wire::Code;
use machine::{Consistency, Read, ReadValue, TimeMs};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::codes::ApiError;
use crate::documents::Stored;
use crate::documents::collections;
use crate::http::Api;

/// The row for a document that is new or differs from the stored one.
#[derive(Serialize)]
struct NewRow<'d> {
    version: u64,
    etag: String,
    changed_ms: u64,
    document: &'d RawValue,
}

/// Converts a document into a collection row. Input that is already a row, as written by `seachange migrate export`, is
/// returned unchanged. If the same document is already stored, its existing row is returned.
pub(crate) async fn as_row(api: &Api, collection: &str, key: &str, document: String) -> Result<String, ApiError> {
    if serde_json::from_str::<Stored>(&document).is_ok() {
        return Ok(document);
    }
    let document = RawValue::from_string(document).map_err(|error| {
        let message = format!("document {key:?} is not valid JSON: {error}; nothing was done");
        ApiError::new(Code::Malformed, message)
    })?;
    let read = Read::Get {
        application: collections::APPLICATION.to_owned(),
        table: collection.to_owned(),
        key: key.to_owned().into(),
    };
    let before = match api.read(read, Consistency::Stale).await?.value {
        ReadValue::Document(row) => row,
        _ => None,
    };
    let known = before.as_ref().and_then(|row| Stored::read(row).ok());
    if let Some((row, _)) = before
        .as_ref()
        .zip(known.as_ref())
        .filter(|(_, known)| known.has_document(&document))
    {
        return Ok(String::from_utf8_lossy(row).into_owned());
    }
    let new = NewRow {
        version: known.map_or(1, |known| known.version + 1),
        etag: format!("{:016x}", api.environment.chance.next_u64()),
        changed_ms: api.now().log.0,
        document: &document,
    };
    serde_json::to_string(&new).map_err(|error| ApiError::new(Code::Internal, error.to_string()))
}

/// Returns the expiry time that a client set for the document in a row. The host enforces only the time that is stored beside the row.
pub(crate) fn explicit_expiry(row: &str) -> Option<TimeMs> {
    #[derive(Deserialize)]
    struct Origin {
        explicit_expiry_ms: Option<u64>,
    }
    serde_json::from_str::<Origin>(row).ok()?.explicit_expiry_ms.map(TimeMs)
}

//! Evaluates writes against an empty collection, so that a rejected request does not create one.
//!
//! The checks mirror those of the module, in the same order. A new collection has no rules, so they need no state.

use std::collections::BTreeSet;

use client::wire::Code;
use machine::limits::DOCUMENT_BYTES_MAX;

use crate::codes::ApiError;
use crate::documents::collections::manifest;
use crate::documents::input::invalid;
use crate::documents::write_request::{DocumentHow, DocumentWrite};

/// The stored row of a document's first version, with the document itself omitted.
const ROW_METADATA: &str = r#"{"version":1,"etag":"0123456789abcdef","changed_ms":1000000000000,"document":}"#;

/// Returns the error that the writes would produce in a collection that does not exist yet, or `Ok` if the collection
/// should be created for them.
pub(super) fn check(collection: &str, writes: &[DocumentWrite], is_file: bool) -> Result<(), ApiError> {
    if writes.iter().all(|write| write.how == DocumentHow::Delete) {
        return Err(manifest::unknown(collection));
    }
    // The ids that earlier writes of the request have created.
    let mut ids = BTreeSet::new();
    for write in writes {
        let id = write.id.as_deref();
        if id == Some("") {
            return Err(invalid("the id is empty"));
        }
        check_state(collection, write, id.is_some_and(|id| ids.contains(id)))?;
        if write.how == DocumentHow::Delete {
            ids.remove(id.unwrap_or_default());
            continue;
        }
        if id.is_some_and(|id| id.contains('\0')) {
            return Err(invalid("the id must not contain a NUL character"));
        }
        if !is_file {
            check_document(write)?;
        }
        ids.extend(id);
    }
    Ok(())
}

fn check_state(collection: &str, write: &DocumentWrite, exists: bool) -> Result<(), ApiError> {
    // The ETag of a document that this request creates is random, so only `*` can match it.
    let matches = |tags: &Vec<String>| exists && tags.iter().any(|tag| tag == "*");
    let (code, problem) = match (write.how, exists) {
        _ if !write.if_match.as_ref().is_none_or(matches) => {
            (Code::PreconditionFailed, "does not match the precondition")
        }
        (DocumentHow::Create, true) => (Code::PreconditionFailed, "already exists"),
        (DocumentHow::Merge | DocumentHow::Patch | DocumentHow::Delete, false) => (Code::RowNotFound, "does not exist"),
        _ => return Ok(()),
    };
    let id = write.id.as_deref().unwrap_or_default();
    let detail = format!("document {id:?} of {collection} {problem}; the request had no effect");
    Err(ApiError::new(code, detail))
}

fn check_document(write: &DocumentWrite) -> Result<(), ApiError> {
    let Some(document) = write.document.as_ref().map(|document| document.get()) else {
        return Err(invalid("the write has no document"));
    };
    let bytes = ROW_METADATA.len() + document.len();
    if bytes > DOCUMENT_BYTES_MAX {
        let detail = format!(
            "the document has {bytes} bytes with its metadata, but the limit is {DOCUMENT_BYTES_MAX}: store it \
                 as a file; the request had no effect"
        );
        return Err(ApiError::new(Code::TooLarge, detail));
    }
    Ok(())
}

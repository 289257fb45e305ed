//! Maintains the metadata of a collection's rows when a mapping changes the clients' documents.
//!
//! A mapped document can change while its source row does not, through a lookup or another part. Its ETag is therefore
//! a hash of its content, so that a stale precondition fails.

use bytes::Bytes;
use xxhash_rust::xxh3::Xxh3;

use super::Imports;
use crate::tables::model::json;
use crate::tables::model::moves::fields::with_fields_of;

/// The version of a document that consists only of parts with `fields`. The application starts at version 1.
const NO_VERSION: &[u8] = b"0";

impl Imports<'_> {
    /// Returns whether the rows belong to the built-in `documents` application.
    pub(super) fn has_collections(&self) -> bool {
        let application = &self.tables.version.manifest.application;
        self.tables.catalog.is_builtin_documents(application)
    }
}

/// Completes a row that a program has derived from `source`. If the document is unchanged, the source row's ETag still
/// identifies it.
pub(super) fn complete_output(row: Bytes, source: &[u8]) -> Bytes {
    if json::member(&row, "document") == json::member(source, "document") {
        row
    } else {
        with_content_etag(row)
    }
}

/// Completes a row after a part was added, replaced or removed. A row without a main part takes its time from `origin`,
/// and is deleted with its last field.
pub(super) fn complete_patched(mut row: Bytes, origin: &[u8]) -> Option<Bytes> {
    if json::member(&row, "version").is_none() {
        row = with_member(row, "version", NO_VERSION);
        row = with_member(row, "changed_ms", json::member(origin, "changed_ms").unwrap_or(b"0"));
    }
    if json::member(&row, "document").is_none() {
        if json::member(&row, "version") == Some(NO_VERSION) {
            return None;
        }
        row = with_member(row, "document", b"{}");
    }
    Some(with_content_etag(row))
}

/// Replaces the ETag. The previous one is not an input, so that the order in which parts arrive does not matter.
fn with_content_etag(row: Bytes) -> Bytes {
    let mut hash = Xxh3::new();
    for name in ["version", "changed_ms", "document"] {
        hash.update(json::member(&row, name).unwrap_or_default());
        hash.update(b",");
    }
    with_member(row, "etag", format!("\"{:016x}\"", hash.digest()).as_bytes())
}

/// Sets a member of a row. A row that is not an object is returned unchanged.
fn with_member(row: Bytes, name: &str, value: &[u8]) -> Bytes {
    let member = [format!("{{\"{name}\":").as_bytes(), value, b"}"].concat();
    let changed = with_fields_of(Some(&row[..]), Some(&member[..]), &[format!("/{name}")], false);
    changed.map_or(row, Bytes::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(document: &str) -> Bytes {
        format!(r#"{{"version":1,"etag":"e","changed_ms":5,"document":{document}}}"#).into()
    }

    #[test]
    fn etag_follows_the_content() {
        let source = row("0");
        let outputs = ["0", "1", "2"].map(|document| complete_output(row(document), &source));
        assert_eq!(outputs[0], source);
        let [first, second, third] = outputs.each_ref().map(|output| json::member(output, "etag"));
        assert!(first != second && second != third);
        assert_eq!(complete_patched(outputs[1].clone(), &source), Some(outputs[1].clone()));
    }

    #[test]
    fn partial_rows_remain_valid() {
        let complete = |partial: &'static str| complete_patched(partial.into(), &row("0"));
        let only_fields = complete(r#"{"document":{"a":1}}"#).unwrap();
        assert!(only_fields.starts_with(br#"{"document":{"a":1},"version":0,"changed_ms":5,"etag":""#));
        assert_eq!(complete(r#"{"version":0,"changed_ms":5,"etag":"e"}"#), None);
        let only_main = complete(r#"{"version":1,"etag":"e","changed_ms":5}"#).unwrap();
        assert_eq!(json::member(&only_main, "document"), Some(&b"{}"[..]));
    }
}

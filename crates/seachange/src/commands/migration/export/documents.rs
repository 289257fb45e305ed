//! The layout of collections in the tables of the `documents` application.
//!
//! A collection has its own table. Its earlier versions and the chunks of its files are in two tables that all
//! collections share.

use client::wire::{Blob, ImportRow};
use machine::{Digest, upload_name};
use serde::Deserialize;
use serde_json::value::RawValue;

/// The table of earlier versions. A key starts with the [`history_prefix`] of its collection.
pub const HISTORY: &str = "history";
/// The table of the chunks of files. A key starts with the [`chunk_prefix`] of its file.
pub const CHUNKS: &str = "pieces";

pub fn is_internal(table: &str) -> bool {
    [HISTORY, CHUNKS].contains(&table)
}

pub fn history_prefix(collection: &str) -> String {
    format!("{collection}/")
}

pub fn chunk_prefix(upload: &str) -> String {
    format!("{upload}/")
}

/// Splits a key of an internal table into the collection or upload name, and the rest.
pub fn split_key(key: &[u8]) -> Option<(&str, &[u8])> {
    let at = key.iter().position(|byte| *byte == b'/')?;
    Some((std::str::from_utf8(&key[..at]).ok()?, &key[at + 1..]))
}

/// Returns the file that a stored document or version refers to.
pub fn file_of(row: &ImportRow) -> Option<Blob> {
    serde_json::from_str(file_reference(row.document.as_deref()?)?).ok()
}

/// Returns the name of a file's copy in another collection. Two collections must not share chunks, because deleting a
/// document deletes the chunks of its file.
pub fn upload_in(collection: &str, upload: &str) -> String {
    upload_name(Some(collection), Digest::of(upload.as_bytes()))
}

/// Makes a stored document refer to the copy of its file in `collection`. All other bytes stay the same.
pub fn move_file(row: &mut ImportRow, collection: &str) {
    let moved = || {
        let (stored, mut file) = (row.document.as_deref()?, file_of(row)?);
        file.upload = upload_in(collection, &file.upload);
        let reference = file_reference(stored)?;
        let start = reference.as_ptr().addr() - stored.as_ptr().addr();
        let renamed = serde_json::to_vec(&file).ok()?;
        Some([&stored[..start], &renamed[..], &stored[start + reference.len()..]].concat())
    };
    if let Some(moved) = moved() {
        row.document = Some(moved.into());
    }
}

/// Returns the part of a stored document that describes its file.
fn file_reference(stored: &[u8]) -> Option<&str> {
    #[derive(Deserialize)]
    struct Stored<'a> {
        #[serde(borrow)]
        value: &'a RawValue,
    }
    Some(serde_json::from_slice::<Stored<'_>>(stored).ok()?.value.get())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moved_document_refers_to_new_upload() {
        let stored = |upload: &str| {
            let file = format!(r#"{{"media":"a/b","bytes":1,"upload":"{upload}","pieces":1}}"#);
            let document = format!(r#"{{"document":{{"value": 1.0}},"value":{file},"successor":2}}"#);
            ImportRow::new("k", Some(document.into()))
        };
        let mut row = stored("a.01");
        move_file(&mut row, "b");
        assert_eq!(row, stored(&upload_in("b", "a.01")));
        assert_ne!(upload_in("b", "a.01"), upload_in("b", "a.02"));
    }
}

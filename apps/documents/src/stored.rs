//! The stored format of documents.

use sdk::{Blob, Context, Refusal};
use serde::{Deserialize, Serialize, Serializer};

use crate::page::{self, Page, Range, Row};

/// The table of earlier versions of documents.
pub const HISTORY: &str = "history";
/// The table of the chunks of files.
const PIECES: &str = "pieces";
/// The host's limit on the length of a key.
pub const KEY_BYTES_MAX: usize = 1 << 10;
/// The host's limit on the length of a row.
const ROW_BYTES_MAX: usize = 1 << 20;

/// A row: a document and its metadata.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Stored {
    /// The version number, which increases with each write.
    pub version: u64,
    /// A random tag that identifies this state of the document, across all collections.
    pub etag: String,
    /// The log time of the last write.
    pub changed_ms: u64,
    /// The JSON text as it was sent. Serde sees `null` in its place: see [`locate_document`].
    #[serde(serialize_with = "placeholder", skip_deserializing)]
    pub document: String,
    /// The file, if the value is not JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<Blob>,
    /// The expiry time that the client set. It records the origin of the row's expiry time, which the host stores.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub explicit_expiry_ms: Option<u64>,
    /// The rule from which the row's expiry time was computed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expire_after_ms: Option<u64>,
    /// In an earlier version: the highest version number that was issued while it was the newest in the history. A document that
    /// expires leaves no version, so this keeps its number from being issued again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successor: Option<u64>,
}

fn placeholder<S: Serializer>(_: &str, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_unit()
}

/// Returns the position of a row's document. Parsing a large document can take more than half of a call's fuel, and a write
/// handles several, so stored documents are skipped without validating them again.
fn locate_document(row: &[u8]) -> Option<std::ops::Range<usize>> {
    let (mut depth, mut start, mut at) = (0_usize, None, 0);
    loop {
        match *row.get(at)? {
            b'"' => {
                let string = at;
                at += 1;
                while *row.get(at)? != b'"' {
                    at += if row[at] == b'\\' { 2 } else { 1 };
                }
                if start.is_none() && depth == 1 && &row[string..=at] == b"\"document\"" {
                    let value = row[at + 1..].trim_ascii_start().strip_prefix(b":");
                    start = value.map(|value| row.len() - value.len());
                }
            }
            b'{' | b'[' => depth += 1,
            b',' | b'}' if depth == 1 && start.is_some() => return Some(start?..at),
            b'}' | b']' => depth = depth.checked_sub(1)?,
            _ => {}
        }
        at += 1;
    }
}

fn splice(row: &[u8], place: &std::ops::Range<usize>, document: &[u8]) -> Vec<u8> {
    [&row[..place.start], document, &row[place.end..]].concat()
}

impl Stored {
    /// Parses a row. Returns `None` for a row in another format, which only a migration can have written.
    pub fn decode(row: &[u8]) -> Option<Stored> {
        let place = locate_document(row)?;
        let mut stored: Stored = serde_json::from_slice(&splice(row, &place, b"null")).ok()?;
        std::str::from_utf8(row[place].trim_ascii())
            .ok()?
            .clone_into(&mut stored.document);
        Some(stored)
    }

    fn encode(&self) -> Result<Vec<u8>, Refusal> {
        let row = sdk::to_json(self)?;
        let place = locate_document(&row).ok_or_else(|| Refusal::coded("malformed", "the row has no document"))?;
        Ok(splice(&row, &place, self.document.as_bytes()))
    }

    /// Reads a document's row.
    pub fn get(context: &mut Context<'_>, collection: &str, id: &str) -> Result<Option<Stored>, Refusal> {
        let mut row = Vec::new();
        if !context.host().get(collection, id.as_bytes(), &mut row) {
            return Ok(None);
        }
        let malformed = || Refusal::coded("malformed", format!("row {id} of {collection} is not a document"));
        Stored::decode(&row).ok_or_else(malformed).map(Some)
    }

    /// Writes the row, to expire at `until`. A row at the size limit omits the metadata that rows of 0.2.0 lack.
    pub fn put(
        &mut self,
        context: &mut Context<'_>,
        table: &str,
        key: &[u8],
        until: Option<u64>,
    ) -> Result<(), Refusal> {
        let mut row = self.encode()?;
        if row.len() > ROW_BYTES_MAX {
            (self.explicit_expiry_ms, self.expire_after_ms, self.successor) = (None, None, None);
            row = self.encode()?;
        }
        if row.len() > ROW_BYTES_MAX {
            let why = format!(
                "the document has {} bytes with its metadata, and the limit is {ROW_BYTES_MAX}: store it as a file",
                row.len()
            );
            return Err(Refusal::coded("too_large", why));
        }
        context.host().put(table, key, &row);
        if let Some(until) = until {
            context.table::<Stored>(table).expire(key, until);
        }
        Ok(())
    }
}

/// Refuses the tables that all collections share, and the names under which the host provides timers, expiry times and indexes.
pub fn check_name(collection: &str) -> Result<(), Refusal> {
    if [HISTORY, PIECES].contains(&collection) || collection.contains('/') {
        return Err(Refusal::coded("malformed", format!("{collection} is not a collection")));
    }
    Ok(())
}

/// Retains a file until `until`, or until it is deleted if that is `None`.
pub fn keep(value: &Blob, context: &mut Context<'_>, until: Option<u64>) -> Result<(), Refusal> {
    match until {
        Some(until) => value.keep_until(context, until),
        None => value.keep(context),
    }
}

/// Deletes one page of a collection's documents with their files, or else one page of their versions. Returns whether it
/// deleted anything.
pub fn clear(context: &mut Context<'_>, collection: &str) -> bool {
    clear_page(context, collection, &Range::after(None)) || clear_page(context, HISTORY, &history_of(collection, None))
}

/// Returns the keys of a collection's versions in [`HISTORY`] that follow the cursor `after`.
pub fn history_of(collection: &str, after: Option<&str>) -> Range {
    Range {
        start: after.map_or_else(|| format!("{collection}/").into_bytes(), page::key_after),
        // '0' is the character after '/'.
        end: Some(format!("{collection}0").into_bytes()),
    }
}

fn clear_page(context: &mut Context<'_>, table: &str, range: &Range) -> bool {
    let page = Page::read(context, table, range, page::ROWS_MAX);
    for row in &page.rows {
        delete(context, table, row);
    }
    !page.rows.is_empty()
}

/// Deletes a row and its file.
pub fn delete(context: &mut Context<'_>, table: &str, row: &Row) {
    context.table::<Stored>(table).delete(&row.key);
    if let Some(file) = row.stored().and_then(|stored| stored.value) {
        file.delete(context);
    }
}

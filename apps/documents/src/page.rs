//! Scans that are bounded by rows and by bytes, so that a call's fuel suffices for documents of any size.

use sdk::Context;

use crate::stored::Stored;

/// The maximum number of rows in a page.
pub const ROWS_MAX: usize = 500;
/// The maximum size of a page in bytes. A larger row is returned as a single-row page.
const BYTES_MAX: usize = 256 << 10;
/// Rows to request from the host at once. The host charges for every row that it reads, even if the page is full.
const SCAN_ROWS: u32 = 16;
/// The total size of the files whose expiry time one call may change. The SDK reads a file to change its expiry time.
const FILE_BYTES_MAX: u64 = 16 << 20;
/// The first character of a cursor whose other characters each stand for one byte.
const ESCAPE: char = char::REPLACEMENT_CHARACTER;

/// Encodes a key as a string without loss. A migration can write keys that are not UTF-8.
fn cursor(key: &[u8]) -> String {
    match std::str::from_utf8(key) {
        Ok(text) if !text.starts_with(ESCAPE) => text.to_owned(),
        Ok(_) | Err(_) => std::iter::once(ESCAPE)
            .chain(key.iter().copied().map(char::from))
            .collect(),
    }
}

/// Returns the first key that follows a [`cursor`].
pub fn key_after(cursor: &str) -> Vec<u8> {
    let mut key: Vec<u8> = match cursor.strip_prefix(ESCAPE) {
        Some(escaped) => escaped
            .chars()
            .map(|byte| u8::try_from(byte).unwrap_or(u8::MAX))
            .collect(),
        None => cursor.into(),
    };
    key.push(0);
    key
}

/// Keys from `start` (inclusive) to `end` (exclusive).
pub struct Range {
    pub start: Vec<u8>,
    pub end: Option<Vec<u8>>,
}

impl Range {
    /// Returns the keys that follow the cursor `after`, or all keys.
    pub fn after(after: Option<&str>) -> Range {
        Range {
            start: after.map_or_else(Vec::new, key_after),
            end: None,
        }
    }
}

/// An unparsed row.
pub struct Row {
    pub key: Vec<u8>,
    bytes: Vec<u8>,
}

impl Row {
    /// See [`Stored::decode`].
    pub fn stored(&self) -> Option<Stored> {
        Stored::decode(&self.bytes)
    }
}

/// The first rows of a range.
pub struct Page {
    pub rows: Vec<Row>,
    /// Whether the range has further rows.
    more: bool,
}

impl Page {
    /// Reads at most `rows_max` rows, and at least one unless the range is empty.
    pub fn read(context: &mut Context<'_>, table: &str, range: &Range, rows_max: usize) -> Page {
        let (mut rows, mut bytes, mut more) = (Vec::new(), 0, false);
        let mut start = range.start.clone();
        let end = range.end.as_deref();
        loop {
            let mut next = None;
            context
                .host()
                .scan(table, &start, end, SCAN_ROWS, false, &mut |key, row| {
                    bytes += key.len() + row.len();
                    more |= !rows.is_empty() && (rows.len() >= rows_max || bytes > BYTES_MAX);
                    if !more {
                        next = Some([key, b"\0"].concat());
                        rows.push(Row {
                            key: key.to_vec(),
                            bytes: row.to_vec(),
                        });
                    }
                });
            match next {
                Some(next) if !more => start = next,
                Some(_) | None => return Page { rows, more },
            }
        }
    }

    /// Returns the cursor for the next page, if there is one.
    pub fn next(&self) -> Option<String> {
        self.rows.last().filter(|_| self.more).map(|row| cursor(&row.key))
    }

    /// Visits the rows until their files exhaust the budget of one call. Returns the cursor at which to continue.
    pub fn visit_with_files(&self, mut visit: impl FnMut(&[u8], Stored)) -> Option<String> {
        let mut file_bytes = 0_u64;
        for row in &self.rows {
            let Some(stored) = row.stored() else { continue };
            file_bytes = file_bytes.saturating_add(stored.value.as_ref().map_or(0, |file| file.bytes));
            visit(&row.key, stored);
            if file_bytes >= FILE_BYTES_MAX {
                return Some(cursor(&row.key));
            }
        }
        self.next()
    }
}

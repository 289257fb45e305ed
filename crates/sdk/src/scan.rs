use std::marker::PhantomData;

use serde::de::DeserializeOwned;

use crate::unknown::UnknownFields;
use crate::{Host, Refusal, index::row_key, table::decode_row};

/// The size of a page of scan results, in bytes. A scan reads one page at a time, so its memory use does not grow with
/// the table.
pub(crate) const PAGE_BYTES: usize = 32 << 10;
/// The number of rows requested for the first page. Rows that do not fit in the page are still read and charged, so
/// later requests are sized by the average row so far.
const FIRST_PAGE_ROWS: usize = 32;
/// The maximum number of rows requested for any page.
const PAGE_ROWS_MAX: usize = 1024;

/// One row of a scan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row<T> {
    /// The row's key.
    pub key: Vec<u8>,
    /// The row's document.
    pub document: T,
}

impl<T> Row<T> {
    /// Returns the key as a string, replacing invalid UTF-8 with U+FFFD.
    #[must_use]
    pub fn key_text(&self) -> String {
        String::from_utf8_lossy(&self.key).into_owned()
    }
}

/// A scan of a table's rows in key order. Each row costs fuel: about 6,000 units for a 75-byte document with four
/// fields. One call has 200 million units, so it can scan about 30,000 such rows. Scan a larger table in several calls,
/// each starting where the previous one ended.
#[must_use = "a scan reads nothing before `rows` or `each`"]
pub struct Scan<'c, T> {
    host: &'c mut dyn Host,
    unknown: &'c mut UnknownFields,
    table: &'c str,
    start: Vec<u8>,
    end: Option<Vec<u8>>,
    limit: usize,
    reverse: bool,
    /// Whether the host returns index positions, each of which ends with the row's key.
    indexed: bool,
    documents: PhantomData<fn() -> T>,
}

impl<'c, T: DeserializeOwned> Scan<'c, T> {
    pub(crate) fn new(host: &'c mut dyn Host, unknown: &'c mut UnknownFields, table: &'c str) -> Self {
        Scan {
            host,
            unknown,
            table,
            start: Vec::new(),
            end: None,
            limit: usize::MAX,
            reverse: false,
            indexed: false,
            documents: PhantomData,
        }
    }

    pub(crate) fn of_index(mut self) -> Self {
        self.indexed = true;
        self
    }

    /// Sets the inclusive lower bound of the keys.
    pub fn start(mut self, key: impl AsRef<[u8]>) -> Self {
        self.start = key.as_ref().to_vec();
        self
    }

    /// Sets the exclusive upper bound of the keys.
    pub fn end(mut self, key: impl AsRef<[u8]>) -> Self {
        self.end = Some(key.as_ref().to_vec());
        self
    }

    /// Selects keys that start with `prefix`. This overrides `start` and `end`.
    pub fn prefix(mut self, prefix: impl AsRef<[u8]>) -> Self {
        self.start = prefix.as_ref().to_vec();
        self.end = after_prefix(prefix.as_ref());
        self
    }

    /// Limits the number of rows.
    pub fn limit(mut self, rows: usize) -> Self {
        self.limit = rows;
        self
    }

    /// Scans in descending key order.
    pub fn reverse(mut self) -> Self {
        self.reverse = true;
        self
    }

    /// Returns the matching rows.
    ///
    /// # Errors
    /// Refuses if a document cannot be deserialized as a `T`.
    pub fn rows(self) -> Result<Vec<Row<T>>, Refusal> {
        let mut rows = Vec::new();
        self.each(|key, document| {
            rows.push(Row {
                key: key.to_vec(),
                document,
            });
            Ok(())
        })?;
        Ok(rows)
    }

    /// Calls `visit` for each row, holding at most one page of rows in memory. Returns the number of rows.
    ///
    /// # Errors
    /// Refuses if a document cannot be deserialized as a `T`, or if `visit` refuses.
    pub fn each(mut self, mut visit: impl FnMut(&[u8], T) -> Result<(), Refusal>) -> Result<usize, Refusal> {
        let (mut count, mut bytes) = (0, 0);
        let mut last = Vec::new();
        while count < self.limit {
            let page = page_rows(count, bytes).min(self.limit - count);
            let before = count;
            let mut refused = None;
            let (table, indexed, unknown) = (self.table, self.indexed, &mut *self.unknown);
            // An index's name has the form `TABLE/INDEX`.
            let of = table.split('/').next().unwrap_or(table);
            let visit_row = &mut |key: &[u8], document: &[u8]| {
                if refused.is_none() {
                    count += 1;
                    bytes += key.len() + document.len() + 8;
                    last.clear();
                    last.extend_from_slice(key);
                    let key = if indexed { row_key(key) } else { key };
                    refused = decode_row(unknown, of, key, document)
                        .and_then(|row| visit(key, row))
                        .err();
                }
            };
            let end = self.end.as_deref();
            self.host
                .scan(table, &self.start, end, page as u32, self.reverse, visit_row);
            if let Some(refusal) = refused {
                return Err(refusal);
            }
            if count == before {
                break;
            }
            if self.reverse {
                self.end = Some(last.clone());
            } else {
                // Appending a zero byte gives the smallest key after the last one.
                self.start.clone_from(&last);
                self.start.push(0);
            }
        }
        Ok(count)
    }
}

/// Returns the number of rows to request next, given that `count` rows totaling `bytes` have been read.
fn page_rows(count: usize, bytes: usize) -> usize {
    match count {
        0 => FIRST_PAGE_ROWS,
        count => (PAGE_BYTES / bytes.div_ceil(count)).clamp(1, PAGE_ROWS_MAX),
    }
}

/// Returns the smallest key greater than all keys that start with `prefix`, or `None` if there is no such key.
fn after_prefix(prefix: &[u8]) -> Option<Vec<u8>> {
    let keep = prefix.iter().rposition(|byte| *byte != 0xff)?;
    let mut end = prefix[..=keep].to_vec();
    end[keep] += 1;
    Some(end)
}

#[cfg(test)]
mod tests {
    use super::{after_prefix, page_rows};

    #[test]
    fn page_size_follows_average_row_size() {
        assert_eq!(page_rows(0, 0), 32);
        assert_eq!(page_rows(32, 3200), 327);
        assert_eq!(page_rows(32, 32 * 9), 1024);
        assert_eq!(page_rows(1, 1 << 20), 1);
    }

    #[test]
    fn after_prefix_is_exclusive_upper_bound() {
        assert_eq!(after_prefix(b"ab"), Some(b"ac".to_vec()));
        assert_eq!(after_prefix(b"a\xff\xff"), Some(b"b".to_vec()));
        assert_eq!(after_prefix(b"\xff"), None);
        assert_eq!(after_prefix(b""), None);
    }
}

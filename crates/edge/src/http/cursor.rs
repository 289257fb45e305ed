//! Pagination cursors for row scans. A cursor consists of the scan direction and the page's last key in hexadecimal. It
//! works for arbitrary key bytes, and stays valid if that row changes or is deleted.

use bytes::Bytes;
use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use machine::limits::KEY_BYTES_MAX;

use crate::codes::ApiError;

/// A key range from `start` (inclusive) to `end` (exclusive). An `end` of `None` means the end of the table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Range {
    pub start: Bytes,
    pub end: Option<Bytes>,
}

impl Range {
    /// Returns the range of all keys that are greater than `key`.
    pub fn after(key: &[u8]) -> Range {
        // Appending a zero byte gives the smallest such key.
        let start = [key, &[0]].concat().into();
        Range { start, end: None }
    }

    /// Returns the range of all keys that start with `prefix`.
    pub fn with_prefix(prefix: impl Into<Bytes>) -> Range {
        let start = prefix.into();
        let end = after_prefix(&start);
        Range { start, end }
    }
}

/// Returns the cursor for a page whose last key is `last`.
pub(crate) fn at(last: &[u8], reverse: bool) -> String {
    format!("{}{}", direction(reverse), to_hex(last))
}

/// Encodes bytes in hexadecimal.
pub(crate) fn to_hex(bytes: &[u8]) -> String {
    HEXLOWER.encode(bytes)
}

/// Returns the part of `range` that follows the cursor in scan order.
pub(crate) fn remaining_range(cursor: &str, range: Range, reverse: bool) -> Result<Range, ApiError> {
    let last = last_key(cursor, reverse).filter(|last| last.len() <= KEY_BYTES_MAX);
    let last = last.ok_or_else(|| invalid_cursor(cursor))?;
    let inside = last >= range.start && range.end.as_ref().is_none_or(|end| last < *end);
    if !inside {
        return Err(ApiError::malformed(
            "the cursor is outside the requested key range: use the same parameters as for the previous page",
        ));
    }
    Ok(if reverse {
        Range {
            end: Some(last),
            ..range
        }
    } else {
        Range {
            end: range.end,
            ..Range::after(&last)
        }
    })
}

/// Returns the error for a cursor that the previous page did not produce.
pub(crate) fn invalid_cursor(cursor: &str) -> ApiError {
    ApiError::malformed(format!(
        "{cursor:?} is not a valid cursor for this scan: use the previous page's `next`, and leave all other \
             parameters unchanged, including reverse"
    ))
}

/// Decodes a cursor to the last key of its page.
pub(crate) fn last_key(cursor: &str, reverse: bool) -> Option<Bytes> {
    from_hex(cursor.strip_prefix(direction(reverse))?)
}

/// Decodes the output of [`to_hex`]. Uppercase digits are accepted too.
pub(crate) fn from_hex(digits: &str) -> Option<Bytes> {
    HEXLOWER_PERMISSIVE.decode(digits.as_bytes()).ok().map(Bytes::from)
}

fn direction(reverse: bool) -> char {
    if reverse { 'r' } else { 'f' }
}

/// Returns the first key after all keys that start with `prefix`, or `None` if there is no such key.
pub(crate) fn after_prefix(prefix: &[u8]) -> Option<Bytes> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
    let mut after = prefix[..=last].to_vec();
    after[last] += 1;
    Some(after.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(start: &'static [u8], end: Option<&'static [u8]>) -> Range {
        Range {
            start: Bytes::from_static(start),
            end: end.map(Bytes::from_static),
        }
    }

    #[test]
    fn next_page_starts_after_last_key() {
        for last in [&b"a"[..], b"\xff\x00", b"", "ü".as_bytes(), &[7; KEY_BYTES_MAX]] {
            let forward = remaining_range(&at(last, false), range(b"", None), false).unwrap();
            assert_eq!(forward.start, [last, &[0]].concat());
            assert_eq!(forward.end, None);
            let back = remaining_range(&at(last, true), range(b"", None), true).unwrap();
            assert_eq!(
                back,
                Range {
                    start: Bytes::new(),
                    end: Some(last.to_vec().into())
                }
            );
        }
    }

    #[test]
    fn hex_accepts_only_digit_pairs() {
        assert_eq!(from_hex("aBCd").unwrap(), b"\xab\xcd"[..]);
        for digits in ["a", "+a", "ab ", "0x"] {
            assert_eq!(from_hex(digits), None, "{digits}");
        }
    }

    #[test]
    fn invalid_cursor_is_rejected() {
        let all = || range(b"b", Some(b"d"));
        assert!(remaining_range(&at(b"b", false), all(), false).is_ok());
        let long = at(&[7; KEY_BYTES_MAX + 1], false);
        for cursor in ["", "f6", "f6x", "x61", "r62", "f61", "f64", "ü", "f6ü", &long] {
            assert!(remaining_range(cursor, all(), false).is_err(), "{cursor}");
        }
    }

    #[test]
    fn after_prefix_increments_last_byte() {
        assert_eq!(after_prefix(b"ab"), Some(Bytes::from_static(b"ac")));
        assert_eq!(after_prefix(b"a\xff\xff"), Some(Bytes::from_static(b"b")));
        assert_eq!(after_prefix(b"\xff"), None);
        assert_eq!(after_prefix(b""), None);
    }
}

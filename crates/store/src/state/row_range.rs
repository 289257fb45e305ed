//! A range of keys that can span tables.

use std::ops::Bound;

use bytes::Bytes;
use machine::{TableId, record};

use super::key::FullKey;
use super::stored::Bounds;

/// A range of stored keys, each of which starts with its table's id. It includes `start` and excludes `end`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RowRange {
    pub(super) start: Bytes,
    pub(super) end: Bytes,
}
record!(RowRange { start, end });

/// Returns the first key after `key`.
pub(super) fn successor(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

impl RowRange {
    /// Returns the range from one stored key to another, including both.
    pub(super) fn inclusive(first: &[u8], last: &[u8]) -> RowRange {
        RowRange {
            start: Bytes::copy_from_slice(first),
            end: successor(last),
        }
    }

    #[must_use]
    pub fn contains(&self, table: TableId, key: &[u8]) -> bool {
        (&self.start[..]..&self.end[..]).contains(&&*FullKey::new(table, key))
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.start >= self.end
    }

    /// Returns the part of the range after a row.
    #[must_use]
    pub fn after(&self, table: TableId, key: &[u8]) -> RowRange {
        RowRange {
            start: successor(&FullKey::new(table, key)),
            end: self.end.clone(),
        }
    }

    pub(super) fn bounds(&self) -> Bounds {
        (
            Bound::Included((&self.start[..]).into()),
            Bound::Excluded((&self.end[..]).into()),
        )
    }

    /// Sorts ranges, and joins those that touch.
    pub(super) fn merge(ranges: &mut Vec<RowRange>) {
        ranges.sort_unstable();
        ranges.dedup_by(|later, earlier| {
            let touches = later.start <= earlier.end;
            if touches {
                earlier.end = later.end.clone().max(earlier.end.clone());
            }
            touches
        });
    }
}

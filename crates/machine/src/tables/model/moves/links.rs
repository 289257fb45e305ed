//! Links between source and target rows, for moves that change keys or merge tables. Links detect two rows that map to
//! the same target key, and locate a row's copy even after its document has changed.
//!
//! Each link is stored under both of its keys. The same table also marks the rows that cannot be moved.

use std::ops::Range;

use bytes::Bytes;

use crate::TableId;
use crate::tables::model::indexes::bounds::prefix_range;

const BY_OLD: u8 = 1;
const BY_NEW: u8 = 2;
const FAILED: u8 = 3;
const PARTIAL: u8 = 4;
const EXPIRY_CONFLICT: u8 = 5;

/// A link between a source row and the target row that the move `number` produced from it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Pair {
    pub(crate) number: usize,
    pub(crate) old: Bytes,
    pub(crate) new: Bytes,
}

impl Pair {
    /// Returns the two keys under which the link is stored.
    pub(crate) fn keys(&self, to: TableId) -> [Vec<u8>; 2] {
        let number = [number_of(self.number)];
        [
            [&of_old(self.number, &self.old), &self.new[..]].concat(),
            [&of_new(to, &self.new), &number[..], &self.old[..]].concat(),
        ]
    }

    /// Decodes a link from a key in the range of a source row.
    pub(crate) fn by_old(number: usize, old: &[u8], link_key: &[u8]) -> Pair {
        let new = link_key.get(of_old(number, old).len()..).unwrap_or_default();
        Pair {
            number,
            old: Bytes::copy_from_slice(old),
            new: Bytes::copy_from_slice(new),
        }
    }

    /// Decodes a link from a key in the range of a target row.
    pub(crate) fn by_new(to: TableId, new: &[u8], link_key: &[u8]) -> Pair {
        let rest = link_key.get(of_new(to, new).len()..).unwrap_or_default();
        let (number, old) = rest.split_first().unwrap_or((&0, &[]));
        Pair {
            number: usize::from(*number),
            old: Bytes::copy_from_slice(old),
            new: Bytes::copy_from_slice(new),
        }
    }
}

/// Returns the key range of all links from a source row.
pub(crate) fn of_old_row(number: usize, old: &[u8]) -> Range<Vec<u8>> {
    prefix_range(of_old(number, old))
}

/// Returns the key range of all links to a target row.
pub(crate) fn of_new_row(to: TableId, new: &[u8]) -> Range<Vec<u8>> {
    prefix_range(of_new(to, new))
}

/// Returns the key that marks a row as impossible to move.
pub(crate) fn failed(number: usize, key: &[u8]) -> Vec<u8> {
    [&[FAILED, number_of(number)], key].concat()
}

/// Returns the key that marks a row of the original table as missing the part that move `number` holds.
pub(crate) fn partial(number: usize, key: &[u8]) -> Vec<u8> {
    [&[PARTIAL, number_of(number)], key].concat()
}

/// Returns the key that marks a target row whose parts have different expiry times.
pub(crate) fn expiry_conflict(number: usize, key: &[u8]) -> Vec<u8> {
    [&[EXPIRY_CONFLICT, number_of(number)], key].concat()
}

fn of_old(number: usize, old: &[u8]) -> Vec<u8> {
    [&[BY_OLD, number_of(number)], &length(old)[..], old].concat()
}

fn of_new(to: TableId, new: &[u8]) -> Vec<u8> {
    [&[BY_NEW], &to.0.to_be_bytes()[..], &length(new), new].concat()
}

/// Returns a move's number as a byte. It fits, because there are at most [`crate::limits::MOVES_MAX`] moves.
fn number_of(number: usize) -> u8 {
    u8::try_from(number).unwrap_or(u8::MAX)
}

/// Returns the length prefix of a key, which prevents one key from matching the start of another.
fn length(key: &[u8]) -> [u8; 2] {
    u16::try_from(key.len()).unwrap_or(u16::MAX).to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_is_found_only_by_its_keys() {
        let pair = Pair {
            number: 3,
            old: Bytes::from_static(b"ada"),
            new: Bytes::from_static(b"eu/ada"),
        };
        let [by_old, by_new] = pair.keys(TableId(7));
        assert!(of_old_row(3, b"ada").contains(&by_old));
        assert!(of_new_row(TableId(7), b"eu/ada").contains(&by_new));
        assert_eq!(Pair::by_old(3, b"ada", &by_old), pair);
        assert_eq!(Pair::by_new(TableId(7), b"eu/ada", &by_new), pair);
        for (number, old) in [(3, &b"ad"[..]), (3, b"adae"), (2, b"ada")] {
            assert!(!of_old_row(number, old).contains(&by_old));
        }
        assert!(!of_new_row(TableId(7), b"eu/").contains(&by_new));
        assert!(!of_new_row(TableId(8), b"eu/ada").contains(&by_new));
    }
}

//! Digests that show whether two nodes have the same state.

use std::fmt;

use xxhash_rust::xxh3::xxh3_128;

use crate::{Row, TableId, record};

/// A checksum of a node's state. It is equal on every node at the same index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct StateDigest {
    /// The sum of the hashes of all rows. It does not depend on the order of the writes.
    pub rows: u128,
    /// A hash chain over every reply and event so far.
    pub history: u128,
}
record!(StateDigest { rows, history });

/// One row's contribution to the digest of all rows.
///
/// A row cache stores the hash next to the row, so that replacing the row does not require reading its document again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RowHash([u8; 16]);

impl RowHash {
    /// Computes the hash of `row`, stored under `key` in `table`.
    #[must_use]
    pub fn of(table: TableId, key: &[u8], row: &Row) -> RowHash {
        RowHash(hash(table, key, row).to_ne_bytes())
    }

    pub(crate) fn from_number(number: u128) -> RowHash {
        RowHash(number.to_ne_bytes())
    }

    /// Returns the hash as the number that is added to the digest.
    #[must_use]
    pub fn number(self) -> u128 {
        u128::from_ne_bytes(self.0)
    }
}

impl StateDigest {
    /// Adds a row to the digest.
    pub fn add(&mut self, row: RowHash) {
        self.rows = self.rows.wrapping_add(row.number());
    }

    /// Removes a row from the digest.
    pub fn remove(&mut self, row: RowHash) {
        self.rows = self.rows.wrapping_sub(row.number());
    }

    /// Appends `bytes` to the history hash chain.
    pub fn chain(&mut self, bytes: &[u8]) {
        let before = self.history.to_le_bytes();
        let mut hasher = xxhash_rust::xxh3::Xxh3Default::new();
        hasher.update(&before);
        hasher.update(bytes);
        self.history = hasher.digest128();
    }
}

/// Rows up to this size are copied and hashed at once, which is faster than hashing their parts.
const SMALL_ROW_BYTES: usize = 512;

/// The offset of the key in the hashed bytes. The table id and the key length come first, so that the encoding is
/// unambiguous.
const KEY_AT: usize = 8;
const SHAPE_BYTES: usize = size_of_val(&crate::Shape(0).0);

fn hash(table: TableId, key: &[u8], row: &Row) -> u128 {
    let (table, key_bytes, shape) = (
        table.0.to_le_bytes(),
        (key.len() as u32).to_le_bytes(),
        row.shape.0.to_le_bytes(),
    );
    let shape_at = KEY_AT + key.len();
    let document_at = shape_at + SHAPE_BYTES;
    let mut small = [0; SMALL_ROW_BYTES];
    let Some(whole) = small.get_mut(..document_at + row.document.len()) else {
        return hash_parts(&[&table, &key_bytes, key, &shape, &row.document]);
    };
    whole[..4].copy_from_slice(&table);
    whole[4..KEY_AT].copy_from_slice(&key_bytes);
    whole[KEY_AT..shape_at].copy_from_slice(key);
    whole[shape_at..document_at].copy_from_slice(&shape);
    whole[document_at..].copy_from_slice(&row.document);
    xxh3_128(whole)
}

#[inline(never)]
fn hash_parts(parts: &[&[u8]]) -> u128 {
    let mut hasher = xxhash_rust::xxh3::Xxh3Default::new();
    parts.iter().for_each(|part| hasher.update(part));
    hasher.digest128()
}

impl fmt::Display for StateDigest {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:032x}-{:032x}", self.rows, self.history)
    }
}

impl StateDigest {
    /// Parses the `Display` form of a digest. Returns `None` if `text` is malformed.
    #[must_use]
    pub fn parse(text: &str) -> Option<StateDigest> {
        let (rows, history) = text.split_once('-')?;
        let number = |digits: &str| {
            if digits.len() == 32 && digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
                u128::from_str_radix(digits, 16).ok()
            } else {
                None
            }
        };
        Some(StateDigest {
            rows: number(rows)?,
            history: number(history)?,
        })
    }
}

/// Returns the first 128 bits of the SHA-256 of `parts`, each of which is preceded by its length.
pub(crate) fn sha256_of_parts(parts: &[&[u8]]) -> u128 {
    use sha2::Digest as _;
    let mut hasher = sha2::Sha256::new();
    for part in parts {
        hasher.update((part.len() as u64).to_le_bytes());
        hasher.update(part);
    }
    hasher
        .finalize()
        .first_chunk()
        .map_or(0, |bytes| u128::from_be_bytes(*bytes))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::Shape;

    /// Nodes compare row hashes, so every release must hash the same concatenation of fields.
    #[test]
    fn row_hash_matches_concatenated_fields() {
        for (key, document) in [(1, 0), (16, 1), (16, 486), (16, 487), (498, 0), (499, 0), (700, 3000)] {
            let (key, document) = (vec![b'k'; key], Bytes::from(vec![b'd'; document]));
            let parts: [&[u8]; 5] = [
                &7_u32.to_le_bytes(),
                &(key.len() as u32).to_le_bytes(),
                &key,
                &3_u16.to_le_bytes(),
                &document,
            ];
            let shape = Shape(3);
            assert_eq!(
                hash(
                    TableId(7),
                    &key,
                    &Row {
                        shape,
                        document: document.clone()
                    }
                ),
                xxh3_128(&parts.concat())
            );
        }
    }

    #[test]
    fn parse_accepts_only_display_format() {
        let digest = StateDigest {
            rows: 1 << 100,
            history: 7,
        };
        let text = digest.to_string();
        assert_eq!(StateDigest::parse(&text), Some(digest));
        for wrong in [
            "",
            "-",
            "7-7",
            &text[1..],
            &format!("{text}0"),
            &text.replacen('0', "+", 1),
        ] {
            assert_eq!(StateDigest::parse(wrong), None, "{wrong:?}");
        }
    }
}

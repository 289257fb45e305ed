use std::borrow::Borrow;
use std::cmp::Ordering;
use std::hash::{BuildHasher, Hasher};
use std::ops::Deref;

use bytes::Bytes;
use foldhash::quality::FixedState;
use machine::TableId;

/// The size of the table id that precedes a row's key.
pub(super) const TABLE_BYTES: usize = 4;
/// Keys up to this length are built without a heap allocation.
const SHORT_KEY_BYTES: usize = 124;
/// Full keys up to this length are stored inline in a map.
const INLINE_BYTES: usize = 38;

// The hasher has a fixed seed, so that behavior is the same in every run.
const HASHER: FixedState = FixedState::with_seed(0);

/// A row's full key: its table id followed by its key. The id is big-endian, so that a table is one range.
pub(super) struct FullKey {
    short: [u8; TABLE_BYTES + SHORT_KEY_BYTES],
    bytes: usize,
    /// Used instead of `short` if the key does not fit.
    long: Vec<u8>,
}

impl FullKey {
    #[inline(always)]
    pub(super) fn new(table: TableId, key: &[u8]) -> FullKey {
        let mut full_key = FullKey {
            short: [0; TABLE_BYTES + SHORT_KEY_BYTES],
            bytes: TABLE_BYTES + key.len(),
            long: Vec::new(),
        };
        if key.len() <= SHORT_KEY_BYTES {
            let [first, second, third, fourth, ..] = &mut full_key.short;
            [*first, *second, *third, *fourth] = table.0.to_be_bytes();
            full_key.short[TABLE_BYTES..full_key.bytes].copy_from_slice(key);
        } else {
            full_key.long = [&table.0.to_be_bytes()[..], key].concat();
        }
        full_key
    }
}

impl Deref for FullKey {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        if self.long.is_empty() {
            &self.short[..self.bytes]
        } else {
            &self.long
        }
    }
}

/// A full key with its hash, which is computed once for all map lookups.
pub(super) struct HashedKey {
    full_key: FullKey,
    hash: u64,
}

impl HashedKey {
    // The key is built in place, because moving its buffer costs more than hashing it.
    #[inline(always)]
    pub(super) fn new(table: TableId, key: &[u8]) -> HashedKey {
        let mut hashed = HashedKey {
            full_key: FullKey::new(table, key),
            hash: 0,
        };
        // `hash_one` would also hash the slice's length, which only separates consecutive fields.
        let mut hasher = HASHER.build_hasher();
        hasher.write(&hashed.full_key);
        hashed.hash = hasher.finish();
        hashed
    }

    pub(super) fn hash(&self) -> u64 {
        self.hash
    }
}

impl Deref for HashedKey {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.full_key
    }
}

/// A full key that is stored in a map. Short keys are stored inline, so comparing them needs no pointer dereference.
#[derive(Clone)]
pub(super) enum StoredKey {
    Inline(u8, [u8; INLINE_BYTES]),
    Heap(Bytes),
}

impl StoredKey {
    /// Creates a stored key. `copy` is called to copy a key that is too long to store inline.
    pub(super) fn new(full_key: &[u8], copy: impl FnOnce(&[u8]) -> Bytes) -> StoredKey {
        let mut within = [0; INLINE_BYTES];
        match within.get_mut(..full_key.len()) {
            Some(prefix) => {
                prefix.copy_from_slice(full_key);
                StoredKey::Inline(full_key.len() as u8, within)
            }
            None => StoredKey::Heap(copy(full_key)),
        }
    }
}

impl Deref for StoredKey {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            StoredKey::Inline(bytes, within) => &within[..usize::from(*bytes)],
            StoredKey::Heap(full_key) => full_key,
        }
    }
}

// Lookups, equality and ordering use the key's bytes.
impl Borrow<[u8]> for StoredKey {
    fn borrow(&self) -> &[u8] {
        self
    }
}

impl PartialEq for StoredKey {
    fn eq(&self, other: &StoredKey) -> bool {
        **self == **other
    }
}

impl Eq for StoredKey {}

impl Ord for StoredKey {
    fn cmp(&self, other: &StoredKey) -> Ordering {
        (**self).cmp(&**other)
    }
}

impl PartialOrd for StoredKey {
    fn partial_cmp(&self, other: &StoredKey) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Splits a full key into its table and its row key.
pub(super) fn parts(full_key: &[u8]) -> (TableId, &[u8]) {
    match full_key.split_first_chunk::<TABLE_BYTES>() {
        Some((table, key)) => (TableId(u32::from_be_bytes(*table)), key),
        // This is unreachable, because every full key starts with a table id.
        None => (TableId(0), full_key),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_keys_compare_like_their_bytes() {
        let stored = |full_key: &[u8]| StoredKey::new(full_key, Bytes::copy_from_slice);
        let mut keys: Vec<Vec<u8>> = (0..2 * INLINE_BYTES).map(|length| vec![7; length]).collect();
        keys.extend((0..2 * INLINE_BYTES).map(|length| [&vec![7; length][..], &[0]].concat()));
        let mut map: std::collections::BTreeMap<StoredKey, usize> = std::collections::BTreeMap::new();
        map.extend(keys.iter().enumerate().map(|(at, full_key)| (stored(full_key), at)));
        for (at, full_key) in keys.iter().enumerate() {
            assert_eq!(map.get(&full_key[..]), Some(&at), "{full_key:?}");
            assert_eq!(&*stored(full_key), &full_key[..]);
            for other in &keys {
                assert_eq!(
                    stored(full_key).cmp(&stored(other)),
                    full_key.cmp(other),
                    "{full_key:?} {other:?}"
                );
            }
        }
        assert_eq!(size_of::<StoredKey>(), INLINE_BYTES + 2);
    }

    #[test]
    fn full_keys_split_into_table_and_key() {
        for length in [0, 1, SHORT_KEY_BYTES, SHORT_KEY_BYTES + 1, 2000] {
            let key = vec![7; length];
            let full_key = FullKey::new(TableId(3), &key);
            assert_eq!(full_key.len(), TABLE_BYTES + length);
            assert_eq!(parts(&full_key), (TableId(3), &key[..]), "{length}");
        }
    }
}

use std::collections::HashMap;

use bytes::Bytes;
use foldhash::quality::FixedState;
use machine::Row;
use parking_lot::Mutex;

use super::key::HashedKey;
use crate::limits::STATE_CACHED_ROW_OVERHEAD_BYTES;

/// The number of shards. Sharding reduces lock contention and keeps each eviction short.
const SHARDS: usize = 64;

/// A size-bounded cache of backend rows by full key, including negative entries for missing rows. Entries that are
/// unused for one generation are evicted.
///
/// Invariant: every cached value is current, so writers must remove the keys that they write.
pub(super) struct Cache {
    shards: Vec<Mutex<Shard>>,
}

// The hasher has a fixed seed, so that the reads that reach the backend are the same in every run.
type Generation = HashMap<Bytes, Option<Row>, FixedState>;

/// A shard with two generations. Used entries move to the young generation. When that is full, it replaces the old
/// generation, whose entries are evicted.
#[derive(Default)]
struct Shard {
    young: Generation,
    old: Generation,
    young_bytes: usize,
    young_bytes_max: usize,
    /// The numbers of lookups that hit and missed this shard.
    hits: u64,
    misses: u64,
}

impl Cache {
    pub(super) fn new(bytes_max: usize) -> Cache {
        let shard = || {
            Mutex::new(Shard {
                young_bytes_max: bytes_max / SHARDS / 2,
                ..Shard::default()
            })
        };
        Cache {
            shards: (0..SHARDS).map(|_| shard()).collect(),
        }
    }

    /// Looks up a key. Returns `Some(None)` if the row is known not to exist, and `None` on a cache miss.
    #[inline(always)]
    pub(super) fn get(&self, full_key: &HashedKey) -> Option<Option<Row>> {
        let mut shard = self.shards[shard_of(full_key)].lock();
        let found = shard.get(full_key);
        match found {
            Some(_) => shard.hits += 1,
            None => shard.misses += 1,
        }
        found
    }

    /// Returns the numbers of hits and misses.
    pub(super) fn hits_and_misses(&self) -> (u64, u64) {
        let each = self.shards.iter().map(|shard| {
            let shard = shard.lock();
            (shard.hits, shard.misses)
        });
        each.fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1))
    }

    /// Caches a row, or the absence of a row.
    pub(super) fn set(&self, full_key: &HashedKey, row: Option<Row>) {
        let key = Bytes::copy_from_slice(full_key);
        self.shards[shard_of(full_key)].lock().set(key, row);
    }

    /// Removes and returns the cached value of a key that is about to be written.
    pub(super) fn take(&mut self, full_key: &HashedKey) -> Option<Option<Row>> {
        let shard = self.shards[shard_of(full_key)].get_mut();
        let found = shard.take(full_key);
        match found {
            Some(_) => shard.hits += 1,
            None => shard.misses += 1,
        }
        found
    }
}

fn shard_of(full_key: &HashedKey) -> usize {
    // Use the top bits, because the hash maps use the low ones.
    (full_key.hash() >> 58) as usize % SHARDS
}

impl Shard {
    #[inline(always)]
    fn get(&mut self, full_key: &[u8]) -> Option<Option<Row>> {
        if let Some(row) = self.young.get(full_key) {
            return Some(row.clone());
        }
        let (key, row) = self.old.remove_entry(full_key)?;
        self.set(key, row.clone());
        Some(row)
    }

    fn take(&mut self, full_key: &[u8]) -> Option<Option<Row>> {
        // Invariant: a key is in at most one generation.
        let Some(row) = self.young.remove(full_key) else {
            return self.old.remove(full_key);
        };
        self.young_bytes -= cost(full_key, &row);
        Some(row)
    }

    fn set(&mut self, full_key: Bytes, row: Option<Row>) {
        // Remove the stale value even if the new one is too large to cache.
        self.old.remove(&full_key);
        let bytes = cost(&full_key, &row);
        let before = self.young.get(&full_key).map(|row| cost(&full_key, row));
        if bytes > self.young_bytes_max {
            self.young.remove(&full_key);
            self.young_bytes -= before.unwrap_or(0);
            return;
        }
        if self.young_bytes + bytes > self.young_bytes_max + before.unwrap_or(0) {
            self.old = std::mem::take(&mut self.young);
            self.old.remove(&full_key);
            self.young_bytes = 0;
        } else {
            self.young_bytes -= before.unwrap_or(0);
        }
        self.young_bytes += bytes;
        self.young.insert(full_key, row);
    }
}

fn cost(key: &[u8], row: &Option<Row>) -> usize {
    STATE_CACHED_ROW_OVERHEAD_BYTES + key.len() + row.as_ref().map_or(0, |row| row.document.len())
}

#[cfg(test)]
mod tests {
    use machine::{Shape, TableId};

    use super::*;

    fn row(bytes: usize) -> Option<Row> {
        Some(Row {
            shape: Shape(1),
            document: vec![1; bytes].into(),
        })
    }

    fn key(key: &[u8]) -> HashedKey {
        HashedKey::new(TableId(1), key)
    }

    #[test]
    fn cache_is_bounded_and_retains_hot_rows() {
        let cache = Cache::new(1 << 20);
        cache.set(&key(b"hot"), row(10));
        for number in 0_u32..100_000 {
            cache.set(&key(&number.to_be_bytes()), row(10));
            assert!(cache.get(&key(b"hot")).is_some(), "after {number}");
        }
        let mut bytes = 0;
        for shard in &cache.shards {
            let shard = shard.lock();
            let cached: usize = shard.young.iter().map(|(full_key, row)| cost(full_key, row)).sum();
            assert_eq!(cached, shard.young_bytes);
            bytes += cached
                + shard
                    .old
                    .iter()
                    .map(|(full_key, row)| cost(full_key, row))
                    .sum::<usize>();
        }
        assert!(bytes <= 1 << 20, "{bytes}");
        assert!(bytes > 1 << 18, "{bytes}");
    }

    #[test]
    fn stale_values_are_never_returned() {
        let mut cache = Cache::new(64 << 10);
        cache.set(&key(b"k"), row(1));
        cache.set(&key(b"k"), row(100_000));
        assert_eq!(cache.get(&key(b"k")), None);
        cache.set(&key(b"k"), None);
        assert_eq!(cache.get(&key(b"k")), Some(None));
        cache.take(&key(b"k"));
        assert_eq!(cache.get(&key(b"k")), None);
        // The same applies if the previous value is in the old generation.
        for last in [Cache::remove_key, Cache::set_oversized_value] {
            cache.set(&key(b"k"), row(1));
            let shard = shard_of(&key(b"k"));
            for number in 0_u32.. {
                cache.set(&key(&number.to_be_bytes()), row(1));
                if cache.shards[shard].lock().old.contains_key(&*key(b"k")) {
                    break;
                }
            }
            last(&mut cache);
            assert_eq!(cache.get(&key(b"k")), None);
        }
        let cached = |shard: &Mutex<Shard>| {
            let shard = shard.lock();
            shard.young_bytes
                == shard
                    .young
                    .iter()
                    .map(|(full_key, row)| cost(full_key, row))
                    .sum::<usize>()
        };
        assert!(cache.shards.iter().all(cached));
    }

    impl Cache {
        fn remove_key(&mut self) {
            self.take(&key(b"k"));
        }

        fn set_oversized_value(&mut self) {
            self.set(&key(b"k"), row(100_000));
        }
    }
}

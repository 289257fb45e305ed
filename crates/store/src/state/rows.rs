use std::cmp::Reverse;
use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use hashbrown::HashTable;
use parking_lot::Mutex;

use super::View;
use super::key::HashedKey;
use super::layer::{Hashed, Layer, Replaced, replaced};
use super::old_rows::{OldRows, Sealed};

/// Number of index shards. Sharding limits the time that one resize takes.
const SHARDS: usize = 64;
/// Number of shards of an oversized index that one checkpoint shrinks.
const SHRUNK_SHARDS: usize = 8;

/// Recently written rows in memory: the dirty rows for the next checkpoint, and the rows of some earlier checkpoints.
///
/// A single index lookup finds the latest row for a key, whichever layer contains it.
pub(super) struct Rows {
    index: Vec<HashTable<RowLocation>>,
    /// Rows written since the last checkpoint began.
    new: Layer,
    /// One frozen layer for each earlier checkpoint, oldest first. The layers still contain rows that were later
    /// overwritten.
    frozen: VecDeque<Arc<Layer>>,
    /// Sequence number of the oldest layer. Later layers are numbered consecutively.
    oldest: u32,
    /// The reads that need earlier contents of `new`.
    readers: Mutex<Vec<Weak<OldRows>>>,
}

/// Location of the latest row for a key. The location is stale if its layer has been evicted.
struct RowLocation {
    hash: u64,
    layer: u32,
    /// Position within the layer. A layer with `u32::MAX` rows would not fit in memory.
    at: u32,
}

impl Default for Rows {
    fn default() -> Rows {
        Rows {
            index: (0..SHARDS).map(|_| HashTable::new()).collect(),
            new: Layer::default(),
            frozen: VecDeque::new(),
            oldest: 0,
            readers: Mutex::default(),
        }
    }
}

impl Rows {
    /// Returns the latest write to a key, or `None` if it is not in memory. `Some(None)` means that the row was
    /// deleted.
    #[inline(always)]
    pub(super) fn get(&self, key: &HashedKey) -> Option<Option<&Hashed>> {
        let location = self.locate(key)?;
        Some(layer(&self.new, &self.frozen, location.layer.wrapping_sub(self.oldest))?.row(location.at))
    }

    /// Returns the position of a key in the dirty layer.
    pub(super) fn dirty_position(&self, key: &HashedKey) -> Option<u32> {
        let location = self.locate(key)?;
        (location.layer.wrapping_sub(self.oldest) as usize == self.frozen.len()).then_some(location.at)
    }

    fn locate(&self, key: &HashedKey) -> Option<&RowLocation> {
        let is_it = |location: &RowLocation| location.matches_key(key, &self.new, &self.frozen, self.oldest);
        self.index[shard_of(key.hash())].find(key.hash(), is_it)
    }

    /// Keeps the current contents of the dirty layer readable until the result is dropped.
    pub(super) fn retain_old_rows(&self) -> Arc<OldRows> {
        let old_rows = Arc::new(OldRows::of(&self.new));
        let mut readers = self.readers.lock();
        readers.retain(|reader| reader.strong_count() > 0);
        readers.push(Arc::downgrade(&old_rows));
        old_rows
    }

    /// Sets or deletes the row for a key, and describes the previous row. If the key is not in memory, calls
    /// `below` instead. If `below` fails, nothing is changed.
    pub(super) fn replace<E>(
        &mut self,
        key: &HashedKey,
        row: Option<Hashed>,
        below: impl FnOnce() -> Result<Option<Replaced>, E>,
    ) -> Result<Option<Replaced>, E> {
        let Rows {
            index,
            new,
            frozen: taken,
            oldest,
            readers,
        } = self;
        let index = &mut index[shard_of(key.hash())];
        let newest = oldest.wrapping_add(taken.len() as u32);
        let Some(location) = index.find_mut(key.hash(), |location| location.matches_key(key, new, taken, *oldest))
        else {
            let before = below()?;
            reserve_one(index, |location| {
                location.layer.wrapping_sub(*oldest) as usize <= taken.len()
            });
            let location = RowLocation {
                hash: key.hash(),
                layer: newest,
                at: new.push(key, row),
            };
            index.insert_unique(key.hash(), location, |location| location.hash);
            return Ok(before);
        };
        if location.layer == newest {
            let save = |reader: Arc<OldRows>| reader.save(new, location.at);
            readers.get_mut().retain(|reader| reader.upgrade().map(save).is_some());
            return Ok(new.replace(location.at, key, row));
        }
        let before = layer(new, taken, location.layer.wrapping_sub(*oldest)).and_then(|layer| layer.row(location.at));
        let before = before.map(|before| replaced(key, before));
        (location.layer, location.at) = (newest, new.push(key, row));
        Ok(before)
    }

    /// Returns the rows written since the last checkpoint began.
    pub(super) fn dirty(&self) -> &Layer {
        &self.new
    }

    /// Freezes the dirty layer for a checkpoint and returns it. Later writes go to `next`. If reads are open,
    /// `view` is called for the rows of the earlier checkpoints.
    pub(super) fn take(&mut self, mut next: Layer, view: impl Fn() -> Arc<dyn View>) -> Arc<Layer> {
        self.new.release_unused(&mut next);
        let taken = Arc::new(std::mem::replace(&mut self.new, next));
        self.frozen.push_back(taken.clone());
        let mut sealed = None;
        for reader in self.readers.get_mut().drain(..).filter_map(|reader| reader.upgrade()) {
            reader.seal(sealed.get_or_insert_with(|| Sealed {
                layer: taken.clone(),
                below: view(),
            }));
        }
        taken
    }

    /// Evicts the oldest frozen layers until the remaining ones and the index use at most `bytes_max` bytes. Returns
    /// the evicted layers.
    pub(super) fn shrink(&mut self, bytes_max: usize) -> Vec<Arc<Layer>> {
        let layers: usize = self.frozen.iter().map(|layer| layer.memory_bytes()).sum();
        let mut bytes = layers + self.index_bytes();
        let mut gone = Vec::new();
        while bytes > bytes_max
            && let Some(layer) = self.frozen.pop_front()
        {
            bytes -= layer.memory_bytes();
            self.oldest = self.oldest.wrapping_add(1);
            gone.push(layer);
        }
        if self.index_bytes() > bytes_max / 2 {
            self.shrink_index();
        }
        gone
    }

    /// Shrinks the largest shards. After a burst of writes, the index would otherwise displace the rows permanently.
    fn shrink_index(&mut self) {
        let (oldest, layers) = (self.oldest, self.frozen.len());
        let mut shards: Vec<&mut HashTable<RowLocation>> = self.index.iter_mut().collect();
        shards.sort_by_key(|shard| Reverse(shard.allocation_size()));
        for shard in shards.into_iter().take(SHRUNK_SHARDS) {
            shard.retain(|location| location.layer.wrapping_sub(oldest) as usize <= layers);
            shard.shrink_to_fit(|location| location.hash);
        }
    }

    fn index_bytes(&self) -> usize {
        self.index.iter().map(HashTable::allocation_size).sum()
    }
}

impl RowLocation {
    fn matches_key(&self, key: &HashedKey, new: &Layer, taken: &VecDeque<Arc<Layer>>, oldest: u32) -> bool {
        self.hash == key.hash()
            && layer(new, taken, self.layer.wrapping_sub(oldest)).is_some_and(|layer| layer.has(self.at, key))
    }
}

/// Returns the layer at position `at`, counted from the oldest, or `None` if it has been evicted.
fn layer<'a>(new: &'a Layer, taken: &'a VecDeque<Arc<Layer>>, at: u32) -> Option<&'a Layer> {
    match at as usize {
        at if at == taken.len() => Some(new),
        at => taken.get(at).map(|layer| &**layer),
    }
}

/// Reserves capacity for one more index entry. Entries for evicted layers are removed only by this function, in bulk.
fn reserve_one(index: &mut HashTable<RowLocation>, is_live: impl Fn(&RowLocation) -> bool) {
    if index.len() < index.capacity() {
        return;
    }
    index.retain(|location| is_live(location));
    // If few entries were removed, grow the table so that the next cleanup is not needed again soon.
    if index.len() > index.capacity() / 2 {
        index.reserve(index.len(), |location| location.hash);
    }
}

fn shard_of(hash: u64) -> usize {
    // Avoid the lowest bits and the top seven bits, which the hash tables use internally.
    (hash >> 40) as usize % SHARDS
}

#[cfg(test)]
mod tests {
    use machine::{Row, Shape, TableId};

    use machine::RowHash;

    use super::*;

    fn put(rows: &mut Rows, key: u32, document: &'static [u8]) -> Option<RowHash> {
        let (table, key) = (TableId(1), key.to_be_bytes());
        let row = Row {
            shape: Shape(1),
            document: document.into(),
        };
        let hash = RowHash::of(table, &key, &row);
        let nothing_below = || Ok::<_, ()>(None);
        let before = rows.replace(&HashedKey::new(table, &key), Some((row, hash)), nothing_below);
        before.expect("the backend lookup does not fail").map(|(hash, _)| hash)
    }

    fn document(rows: &Rows, key: u32) -> Option<&[u8]> {
        let (row, _) = rows.get(&HashedKey::new(TableId(1), &key.to_be_bytes()))??;
        Some(&row.document)
    }

    #[test]
    fn latest_row_is_found_until_evicted() {
        let mut rows = Rows::default();
        let first = put(&mut rows, 1, b"first");
        put(&mut rows, 2, b"early");
        drop(rows.take(Layer::default(), || unreachable!()));
        assert!(first.is_none() && put(&mut rows, 1, b"second").is_some());
        drop(rows.take(Layer::default(), || unreachable!()));
        assert_eq!(document(&rows, 1), Some(&b"second"[..]));
        let bytes_of_one = rows.frozen[1].memory_bytes() + rows.index_bytes();
        assert_eq!(rows.shrink(bytes_of_one).len(), 1);
        assert_eq!((document(&rows, 1), document(&rows, 2)), (Some(&b"second"[..]), None));
        assert_eq!(
            put(&mut rows, 2, b"later"),
            None,
            "an evicted key is looked up in the backend again"
        );
        assert_eq!(document(&rows, 2), Some(&b"later"[..]));
    }

    #[test]
    fn index_shrinks_after_a_burst() {
        const BYTES_MAX: usize = 1 << 20;
        let mut rows = Rows::default();
        for key in 0..60_000 {
            put(&mut rows, key, b"");
        }
        assert!(rows.index_bytes() > BYTES_MAX);
        for _ in 0..=SHARDS / SHRUNK_SHARDS {
            put(&mut rows, 1, b"recent");
            drop(rows.take(Layer::default(), || unreachable!()));
            rows.shrink(BYTES_MAX);
        }
        assert!(rows.index_bytes() <= BYTES_MAX / 2);
        assert_eq!(document(&rows, 1), Some(&b"recent"[..]));
    }

    #[test]
    fn stale_index_entries_do_not_accumulate() {
        let mut rows = Rows::default();
        for checkpoint in 0..200 {
            for key in 0..1_000 {
                put(&mut rows, checkpoint * 1_000 + key, b"");
            }
            drop(rows.take(Layer::default(), || unreachable!()));
            rows.shrink(0);
        }
        let positions: usize = rows.index.iter().map(HashTable::len).sum();
        assert!(positions < 10_000, "{positions} index entries remain for evicted rows");
    }
}

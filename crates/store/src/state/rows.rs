use std::collections::VecDeque;
use std::sync::Arc;

use hashbrown::HashTable;
use machine::RowHash;

use super::key::HashedKey;
use super::layer::{Hashed, Layer};

/// Number of index shards. Sharding limits the time that one resize takes.
const SHARDS: usize = 64;

/// Recently written rows in memory: the dirty rows for the next checkpoint, and the rows of some earlier checkpoints.
///
/// A single index lookup finds the latest row for a key, whichever layer contains it.
pub(super) struct Rows {
    index: Vec<HashTable<Place>>,
    /// Rows written since the last checkpoint began.
    new: Layer,
    /// One frozen layer for each earlier checkpoint, oldest first. The layers still contain rows that were later
    /// overwritten.
    taken: VecDeque<Arc<Layer>>,
    /// Sequence number of the oldest layer. Later layers are numbered consecutively.
    oldest: u32,
}

/// Location of the latest row for a key. The location is stale if its layer has been evicted.
struct Place {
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
            taken: VecDeque::new(),
            oldest: 0,
        }
    }
}

impl Rows {
    /// Returns the latest write to a key, or `None` if it is not in memory. `Some(None)` means that the row was
    /// deleted.
    pub(super) fn get(&self, whole: &HashedKey) -> Option<Option<&Hashed>> {
        let Rows { new, taken, oldest, .. } = self;
        let is_it = |place: &Place| place.is_of(whole, new, taken, *oldest);
        let place = self.index[shard_of(whole.hash())].find(whole.hash(), is_it)?;
        Some(layer(new, taken, place.layer.wrapping_sub(*oldest))?.row(place.at))
    }

    /// Sets or deletes the row for a key, and returns the hash of the previous row. If the key is not in memory, calls
    /// `below` to get that hash. If `below` fails, nothing is changed.
    pub(super) fn replace<E>(
        &mut self,
        whole: &HashedKey,
        row: Option<Hashed>,
        below: impl FnOnce() -> Result<Option<RowHash>, E>,
    ) -> Result<Option<RowHash>, E> {
        let Rows {
            index,
            new,
            taken,
            oldest,
        } = self;
        let index = &mut index[shard_of(whole.hash())];
        let newest = oldest.wrapping_add(taken.len() as u32);
        let Some(place) = index.find_mut(whole.hash(), |place| place.is_of(whole, new, taken, *oldest)) else {
            let before = below()?;
            make_room(index, |place| place.layer.wrapping_sub(*oldest) as usize <= taken.len());
            let place = Place {
                hash: whole.hash(),
                layer: newest,
                at: new.push(whole, row),
            };
            index.insert_unique(whole.hash(), place, |place| place.hash);
            return Ok(before);
        };
        if place.layer == newest {
            return Ok(new.replace(place.at, whole, row));
        }
        let before = layer(new, taken, place.layer.wrapping_sub(*oldest)).and_then(|layer| layer.row(place.at));
        let before = before.map(|(_, hash)| *hash);
        (place.layer, place.at) = (newest, new.push(whole, row));
        Ok(before)
    }

    /// Returns the rows written since the last checkpoint began.
    pub(super) fn new_ones(&self) -> &Layer {
        &self.new
    }

    /// Freezes the dirty layer for a checkpoint and returns it. Later writes go to `next`.
    pub(super) fn take(&mut self, next: Layer) -> Arc<Layer> {
        let taken = Arc::new(std::mem::replace(&mut self.new, next));
        self.taken.push_back(taken.clone());
        taken
    }

    /// Evicts the oldest frozen layers until the remaining ones use at most `bytes_max` bytes. Returns the evicted
    /// layers.
    pub(super) fn shrink(&mut self, bytes_max: usize) -> Vec<Arc<Layer>> {
        let mut bytes: usize = self.taken.iter().map(|layer| layer.bytes()).sum();
        let mut gone = Vec::new();
        while bytes > bytes_max
            && let Some(layer) = self.taken.pop_front()
        {
            bytes -= layer.bytes();
            self.oldest = self.oldest.wrapping_add(1);
            gone.push(layer);
        }
        gone
    }
}

impl Place {
    fn is_of(&self, whole: &HashedKey, new: &Layer, taken: &VecDeque<Arc<Layer>>, oldest: u32) -> bool {
        self.hash == whole.hash()
            && layer(new, taken, self.layer.wrapping_sub(oldest)).is_some_and(|layer| layer.has(self.at, whole))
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
fn make_room(index: &mut HashTable<Place>, is_live: impl Fn(&Place) -> bool) {
    if index.len() < index.capacity() {
        return;
    }
    index.retain(|place| is_live(place));
    // If few entries were removed, grow the table so that the next cleanup is not needed again soon.
    if index.len() > index.capacity() / 2 {
        index.reserve(index.len() + 1, |place| place.hash);
    }
}

fn shard_of(hash: u64) -> usize {
    // Avoid the lowest bits and the top seven bits, which the hash tables use internally.
    (hash >> 40) as usize % SHARDS
}

#[cfg(test)]
mod tests {
    use machine::{Row, Shape, TableId};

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
        before.expect("the backend lookup does not fail")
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
        drop(rows.take(Layer::default()));
        assert!(first.is_none() && put(&mut rows, 1, b"second").is_some());
        drop(rows.take(Layer::default()));
        assert_eq!(document(&rows, 1), Some(&b"second"[..]));
        let bytes_of_one = rows.taken[1].bytes();
        assert_eq!(rows.shrink(bytes_of_one).len(), 1);
        assert_eq!((document(&rows, 1), document(&rows, 2)), (Some(&b"second"[..]), None));
        assert_eq!(
            put(&mut rows, 2, b"anew"),
            None,
            "an evicted key is looked up in the backend again"
        );
        assert_eq!(document(&rows, 2), Some(&b"anew"[..]));
    }

    #[test]
    fn stale_index_entries_do_not_accumulate() {
        let mut rows = Rows::default();
        for checkpoint in 0..200 {
            for key in 0..1_000 {
                put(&mut rows, checkpoint * 1_000 + key, b"");
            }
            drop(rows.take(Layer::default()));
            rows.shrink(0);
        }
        let places: usize = rows.index.iter().map(HashTable::len).sum();
        assert!(places < 10_000, "{places} index entries remain for evicted rows");
    }
}

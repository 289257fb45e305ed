//! The maps of roles and tokens, whose total encoded size is limited.

use std::borrow::Borrow;
use std::collections::BTreeSet;
use std::ops::Deref;

use crate::SharedMap;
use crate::log::codec::{Codec, Error, Reader};

/// A [`SharedMap`] that knows its encoded size.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MeasuredMap<K: Ord, V> {
    entries: SharedMap<K, V>,
    entry_bytes: usize,
}

fn size_of_entry((key, value): (&impl Codec, &impl Codec)) -> usize {
    key.to_bytes().len() + value.to_bytes().len()
}

impl<K: Codec + Ord + Clone, V: Codec + Clone> MeasuredMap<K, V> {
    /// Adds or replaces an entry.
    pub fn insert(&mut self, key: K, value: V) {
        self.remove(&key);
        self.entry_bytes += size_of_entry((&key, &value));
        self.entries.insert(key, value);
    }

    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.entry_bytes -= size_of_entry(self.entries.get_key_value(key)?);
        self.entries.remove(key)
    }

    pub(crate) fn insert_all(&mut self, other: &Self) {
        other
            .iter()
            .for_each(|(key, value)| self.insert(key.clone(), value.clone()));
    }

    pub(crate) fn encoded_bytes(&self) -> usize {
        (self.size() as u64).to_bytes().len() + self.entry_bytes
    }
}

impl<K: Codec + Ord + Clone, T: Codec + Ord + Clone> MeasuredMap<K, BTreeSet<T>> {
    pub(crate) fn add_to(&mut self, key: K, items: impl IntoIterator<Item = T>) {
        let mut set = self.remove(&key).unwrap_or_default();
        set.extend(items);
        self.insert(key, set);
    }

    /// Removes an item, and its set if that is then empty. Returns whether the item existed.
    pub(crate) fn remove_from(&mut self, key: &K, item: &T) -> bool {
        let mut set = self.remove(key).unwrap_or_default();
        let existed = set.remove(item);
        if !set.is_empty() {
            self.insert(key.clone(), set);
        }
        existed
    }
}

impl<K: Ord, V> Deref for MeasuredMap<K, V> {
    type Target = SharedMap<K, V>;

    fn deref(&self) -> &Self::Target {
        &self.entries
    }
}

impl<K: Ord, V> Default for MeasuredMap<K, V> {
    fn default() -> Self {
        MeasuredMap {
            entries: SharedMap::default(),
            entry_bytes: 0,
        }
    }
}

impl<K: Codec + Ord, V: Codec> Codec for MeasuredMap<K, V> {
    fn encode(&self, out: &mut Vec<u8>) {
        self.entries.encode(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        let entries = SharedMap::decode(reader)?;
        Ok(MeasuredMap {
            entry_bytes: entries.iter().map(size_of_entry).sum(),
            entries,
        })
    }
}

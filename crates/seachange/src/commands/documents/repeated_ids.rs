//! Finds the ids that a file has more than once.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

/// The number of ids that are remembered, which bounds the memory.
const IDS_MAX: usize = 1_000_000;

#[derive(Default)]
pub(super) struct RepeatedIds {
    hashes: BTreeSet<u64>,
    count: u64,
    first: Option<(String, u64)>,
}

impl RepeatedIds {
    pub fn add(&mut self, id: Option<&str>, position: u64) {
        let Some(id) = id else { return };
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(id);
        if self.hashes.contains(&hash) {
            self.count += 1;
            self.first.get_or_insert_with(|| (id.to_owned(), position));
        } else if self.hashes.len() < IDS_MAX {
            self.hashes.insert(hash);
        }
    }

    pub fn warning(&self) -> Option<String> {
        let (id, position) = self.first.as_ref()?;
        Some(format!(
            "the file repeats the id {id:?} at position {position} (repeated ids: {}); only the last document with each id remains",
            self.count
        ))
    }
}

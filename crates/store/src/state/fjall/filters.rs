//! In-memory Bloom filters for level-0 files.
//!
//! The key ranges of these files overlap, so a point read checks each of them. A file's own filter is partitioned, and a check
//! costs a search and a lookup in the block cache. A filter in memory is much cheaper. It is never stored.

use std::collections::BTreeMap;
use std::sync::Arc;

use lsm_tree::table::filter::standard_bloom::{Builder, StandardBloomFilterReader};
use lsm_tree::{Table, TableId};

use crate::limits::FJALL_FILTERED_KEYS_MAX;
use crate::state::throttle::{CHECKPOINT_SLOWDOWN, Throttle};

/// This gives about 1% false positives.
const BITS_PER_KEY: f32 = 10.0;
/// The number of keys that can be added to a filter in the time that the filter saves for one read.
const KEYS_PER_READ: u64 = 16;

/// The filters of some level-0 files. Files are immutable and their ids are not reused, so a filter never becomes stale.
#[derive(Clone, Default)]
pub(super) struct Filters(BTreeMap<TableId, Arc<[u8]>>);

impl Filters {
    /// Returns the filters for `files`, reusing the existing ones. A missing filter is built only if `recent_reads`, the number of
    /// point reads since the last call, justifies reading the file.
    pub(super) fn updated<'a>(&self, files: impl Iterator<Item = &'a Table>, recent_reads: u64) -> Filters {
        let mut spare_keys = FJALL_FILTERED_KEYS_MAX;
        let filters = files.filter_map(|file| {
            let keys = file.metadata.item_count;
            let remaining = spare_keys.checked_sub(keys)?;
            let filter = match self.0.get(&file.id()) {
                Some(filter) => filter.clone(),
                // A read error is reported by the next read or compaction that needs the block.
                None if keys.div_ceil(KEYS_PER_READ) <= recent_reads => build(file).ok()?,
                None => return None,
            };
            spare_keys = remaining;
            Some((file.id(), filter))
        });
        Filters(filters.collect())
    }

    /// Returns false if `file` has no entry, not even a tombstone, for the key with this hash.
    pub(super) fn may_contain(&self, file: &Table, hash: u64) -> bool {
        let filter = self.0.get(&file.id());
        let filter = filter.and_then(|filter| StandardBloomFilterReader::new(filter).ok());
        filter.is_none_or(|filter| filter.contains_hash(hash))
    }
}

fn build(file: &Table) -> lsm_tree::Result<Arc<[u8]>> {
    let mut filter = Builder::with_bpk((file.metadata.item_count as usize).max(1), BITS_PER_KEY);
    let mut throttle = Throttle::new(CHECKPOINT_SLOWDOWN);
    // Unlike an iterator, a scan bypasses the block cache.
    for entry in file.scan()? {
        let entry = entry?;
        throttle.count(entry.value.len());
        filter.set_with_hash(Builder::get_hash(&entry.key.user_key));
    }
    Ok(filter.build().into())
}

#[cfg(test)]
mod tests {
    use fjall::AbstractTree;

    use super::*;
    use crate::state::{DiskOptions, FjallBackend};

    const KEYS: u64 = 1_600;

    /// Returns a store with one level-0 file. It has the format marker, and a value or a tombstone for each number in `1..KEYS`.
    fn store(directory: &std::path::Path) -> (FjallBackend, Table) {
        let backend = FjallBackend::open(directory, DiskOptions::default()).unwrap();
        // Writing to the tree directly bypasses the worker, so the file is not moved to another level.
        let tree = &backend.rows.tree;
        for number in 1..KEYS {
            let _ = match number % 2 {
                0 => tree.insert(number.to_be_bytes(), "value", 1),
                _ => tree.remove(number.to_be_bytes(), 1),
            };
        }
        tree.flush_active_memtable(0).unwrap();
        let file = tree.current_version().iter_tables().next().unwrap().clone();
        assert_eq!(file.metadata.item_count, KEYS);
        (backend, file)
    }

    fn matches(filters: &Filters, file: &Table, numbers: std::ops::Range<u64>) -> u64 {
        let may_contain = |number: &u64| filters.may_contain(file, Builder::get_hash(&number.to_be_bytes()));
        numbers.filter(may_contain).count() as u64
    }

    #[test]
    fn filter_excludes_only_absent_keys() {
        let directory = tempfile::tempdir().unwrap();
        let (_backend, file) = store(directory.path());
        let filters = Filters::default().updated([&file].into_iter(), KEYS);
        assert_eq!(matches(&filters, &file, 1..KEYS), KEYS - 1);
        assert!(matches(&filters, &file, KEYS..2 * KEYS) < KEYS / 20);
    }

    #[test]
    fn filter_needs_reads_and_ends_with_its_file() {
        let directory = tempfile::tempdir().unwrap();
        let (_backend, file) = store(directory.path());
        let update = |filters: &Filters, reads| filters.updated([&file].into_iter(), reads);
        assert!(update(&Filters::default(), KEYS / KEYS_PER_READ - 1).0.is_empty());
        let filters = update(&update(&Filters::default(), KEYS), 0);
        assert_eq!(filters.0.len(), 1);
        assert!(filters.updated([].into_iter(), KEYS).0.is_empty());
    }

    #[test]
    fn filtered_keys_are_limited() {
        let directory = tempfile::tempdir().unwrap();
        let (backend, large) = store(directory.path());
        let tree = &backend.rows.tree;
        let _ = tree.insert("key", "value", 2);
        tree.flush_active_memtable(0).unwrap();
        let version = tree.current_version();
        let single = version.iter_tables().find(|file| file.id() != large.id()).unwrap();
        let existing = Filters::default().updated([&large].into_iter(), KEYS);
        let is_filtered_after = |files| {
            let files = std::iter::repeat_n(&large, files as usize).chain([single]);
            existing.updated(files, KEYS).0.contains_key(&single.id())
        };
        assert!(is_filtered_after(FJALL_FILTERED_KEYS_MAX / KEYS - 1));
        assert!(!is_filtered_after(FJALL_FILTERED_KEYS_MAX / KEYS));
    }

    #[test]
    fn damaged_file_gets_no_filter() {
        let directory = tempfile::tempdir().unwrap();
        let (_backend, file) = store(directory.path());
        let mut bytes = std::fs::read(&*file.path).unwrap();
        bytes[5_000] ^= 1;
        std::fs::write(&*file.path, bytes).unwrap();
        let filters = Filters::default().updated([&file].into_iter(), KEYS);
        assert_eq!(matches(&filters, &file, 0..2 * KEYS), 2 * KEYS);
    }
}

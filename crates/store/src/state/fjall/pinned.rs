//! Point reads that do not wait for flushes and compactions.
//!
//! Every read of a fjall keyspace takes the lock on its list of files. A flush or a compaction holds that lock while it syncs
//! its last output and the new list, which takes hundreds of milliseconds on a busy disk. The store changes only when a
//! checkpoint is written, so point reads use the memtable and the files as of the last write instead.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use fjall::{AbstractTree, Keyspace, Slice};
use lsm_tree::table::filter::standard_bloom::Builder as BloomFilter;
use lsm_tree::{InternalValue, SeqNo, ValueType};
use parking_lot::{Mutex, RwLock};

use super::filters::Filters;

/// A function that returns the newest entry of a key. It is a closure because lsm-tree does not export the types that it holds.
type Lookup = Box<dyn Fn(&[u8]) -> lsm_tree::Result<Option<InternalValue>> + Send + Sync>;

/// A keyspace's memtable and table files as of the last write. Files that have since been compacted stay on disk until the
/// next write.
#[derive(Default)]
pub(super) struct PinnedFiles {
    lookup: RwLock<Option<Lookup>>,
    filters: Mutex<Filters>,
    /// The number of point reads that have reached a file since the files were pinned.
    file_reads: Arc<AtomicU64>,
}

impl PinnedFiles {
    /// Pins the current contents of `rows`. The only writer must call this after each write, even if the write has failed.
    pub(super) fn update(&self, rows: &Keyspace) {
        let current = self.pin(rows);
        let previous = std::mem::replace(&mut *self.lookup.write(), current);
        // Dropping the files can delete them, so the lock is not held.
        drop(previous);
    }

    /// Returns the same value as [`Keyspace::get`].
    pub(super) fn get(&self, rows: &Keyspace, key: &[u8]) -> fjall::Result<Option<Slice>> {
        let pinned = self.lookup.read().as_ref().map(|lookup| lookup(key));
        let Some(entry) = pinned.transpose()? else {
            return rows.get(key);
        };
        match entry.map(|entry| (entry.key.value_type, entry.value)) {
            Some((ValueType::Value, value)) => Ok(Some(value)),
            Some((ValueType::Tombstone | ValueType::WeakTombstone, _)) | None => Ok(None),
            // Only the keyspace can read a blob file.
            Some((ValueType::Indirection, _)) => rows.get(key),
        }
    }

    /// Returns `None` if a memtable is waiting to be flushed, because sealed memtables are not accessible.
    fn pin(&self, rows: &Keyspace) -> Option<Lookup> {
        // Entries move from the active memtable to a sealed one, and then to a file. Looking in that order misses none of them.
        let memtable = rows.tree.active_memtable();
        if rows.sealed_memtable_count() > 0 {
            return None;
        }
        let version = rows.tree.current_version();
        let runs: Vec<_> = version.iter_levels().flat_map(|level| level.iter()).cloned().collect();
        let file_reads = self.file_reads.clone();
        let mut current = self.filters.lock();
        let level_0 = version.l0().iter().flat_map(|run| run.iter());
        *current = current.updated(level_0, file_reads.swap(0, Ordering::Relaxed));
        let filters = current.clone();
        Some(Box::new(move |key| {
            if let Some(entry) = memtable.get(key, SeqNo::MAX) {
                return Ok(Some(entry));
            }
            let hash = BloomFilter::get_hash(key);
            // The runs are ordered from the newest to the oldest.
            let mut tables = runs.iter().filter_map(|run| run.get_for_key(key)).peekable();
            if tables.peek().is_some() {
                file_reads.fetch_add(1, Ordering::Relaxed);
            }
            let tables = tables.filter(|table| filters.may_contain(table, hash));
            let mut entries = tables.filter_map(|table| table.get(key, SeqNo::MAX, hash).transpose());
            entries.next().transpose()
        }))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::mpsc;
    use std::time::Duration;

    use bytes::Bytes;
    use machine::{Row, Shape, TableId};
    use proptest::prelude::*;

    use super::*;
    use crate::limits::FJALL_SEPARATION_BYTES;
    use crate::state::{Backend, DiskOptions, FjallBackend, Write};

    const TABLE: TableId = TableId(1);
    const KEYS: u8 = 8;

    fn row(bytes: usize) -> Row {
        Row {
            shape: Shape(1),
            document: vec![7; bytes].into(),
        }
    }

    fn batch(rows: &BTreeMap<u8, Option<usize>>) -> Vec<Write> {
        let write = |(key, bytes): (&u8, &Option<usize>)| (TABLE, Bytes::from(vec![*key]), bytes.map(row));
        rows.iter().map(write).collect()
    }

    #[test]
    fn read_does_not_wait_for_compaction() {
        let directory = tempfile::tempdir().unwrap();
        let backend = FjallBackend::open(directory.path(), DiskOptions::default()).unwrap();
        backend.write(batch(&[(0, Some(1))].into())).unwrap();
        backend.rows.rotate_memtable_and_wait().unwrap();
        backend.write(batch(&[(1, Some(2))].into())).unwrap();
        std::thread::scope(|scope| {
            let compaction = backend.rows.tree.get_version_history_lock();
            let (sender, read) = mpsc::channel();
            let backend = &backend;
            scope.spawn(move || {
                let rows = [0, 1, 2].map(|key| backend.get(TABLE, &[key]).unwrap());
                sender.send((rows, backend.approximate_rows() >= 2)).unwrap();
            });
            let rows = read.recv_timeout(Duration::from_secs(20));
            drop(compaction);
            assert_eq!(rows, Ok(([Some(row(1)), Some(row(2)), None], true)));
        });
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn read_skips_files_without_the_key() {
        let read_calls = || {
            let counters = std::fs::read_to_string("/proc/thread-self/io").unwrap();
            counters.split_whitespace().nth(5).unwrap().parse::<u64>().unwrap()
        };
        let directory = tempfile::tempdir().unwrap();
        let options = DiskOptions {
            cache_bytes: 1,
            ..DiskOptions::default()
        };
        let backend = FjallBackend::open(directory.path(), options).unwrap();
        // Writing to the tree directly bypasses the worker, so the files stay in level 0.
        let (rows, pinned) = (&backend.rows, &backend.pinned);
        for file in 0..6_u32 {
            for number in 0..100 {
                let _ = rows.tree.insert((10 * number + file).to_be_bytes(), "value", 1);
            }
            rows.tree.flush_active_memtable(0).unwrap();
        }
        let calls_for_absent_keys = || {
            pinned.update(rows);
            let before = read_calls();
            for number in 0..99_u32 {
                assert_eq!(pinned.get(rows, &(10 * number + 9).to_be_bytes()).unwrap(), None);
            }
            read_calls() - before
        };
        assert!(calls_for_absent_keys() >= 6 * 99);
        assert!(calls_for_absent_keys() < 99);
    }

    #[derive(Debug, Clone)]
    enum Action {
        Commit(BTreeMap<u8, Option<usize>>),
        Ingest(BTreeMap<u8, Option<usize>>),
        Seal,
        Flush,
        Compact,
    }

    fn action() -> impl Strategy<Value = Action> {
        let bytes = prop_oneof![0..100_usize, Just(FJALL_SEPARATION_BYTES as usize)];
        let rows = || prop::collection::btree_map(0..KEYS, prop::option::of(bytes.clone()), 1..4);
        prop_oneof![
            3 => rows().prop_map(Action::Commit),
            3 => rows().prop_map(Action::Ingest),
            1 => Just(Action::Seal),
            1 => Just(Action::Flush),
            1 => Just(Action::Compact),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]

        #[test]
        fn reads_return_the_last_write(actions in prop::collection::vec(action(), 1..30)) {
            let directory = tempfile::tempdir().unwrap();
            let backend = FjallBackend::open(directory.path(), DiskOptions::default()).unwrap();
            let mut expected = BTreeMap::new();
            for action in actions {
                match action {
                    Action::Commit(rows) => {
                        backend.write(batch(&rows)).unwrap();
                        expected.extend(rows);
                    }
                    Action::Ingest(rows) => {
                        backend.write_files(batch(&rows)).unwrap();
                        backend.pinned.update(&backend.rows);
                        expected.extend(rows);
                    }
                    Action::Seal => drop(backend.rows.rotate_memtable().unwrap()),
                    Action::Flush => backend.rows.rotate_memtable_and_wait().unwrap(),
                    Action::Compact => backend.rows.major_compact().unwrap(),
                }
                for key in 0..KEYS {
                    let row = expected.get(&key).copied().flatten().map(row);
                    prop_assert_eq!(backend.get(TABLE, &[key]).unwrap(), row);
                }
            }
        }
    }
}

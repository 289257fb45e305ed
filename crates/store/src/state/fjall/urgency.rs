//! The conditions under which compactions and scans run at full speed, even if the processors are contended.

use std::sync::atomic::{AtomicBool, Ordering};

use fjall::{AbstractTree, Keyspace};

use crate::limits::FJALL_MEMTABLE_BYTES;

/// The number of level-0 files at which compactions have fallen behind. It is twice the number that starts one.
const URGENT_FILES: usize = 8;

#[derive(Default)]
pub(super) struct Urgency {
    is_behind: AtomicBool,
    /// Whether the store is being closed. It cannot be reopened until its jobs have ended.
    is_closing: AtomicBool,
}

impl Urgency {
    /// Records whether compactions have fallen behind. The same worker flushes memtables, so a slow compaction would also make
    /// them grow, and eventually block writes.
    pub(super) fn update(&self, rows: &Keyspace) {
        let is_behind = rows.l0_table_count() >= URGENT_FILES
            || rows.sealed_memtable_count() > 0
            || rows.tree.active_memtable().size() > 2 * FJALL_MEMTABLE_BYTES;
        self.is_behind.store(is_behind, Ordering::Relaxed);
    }

    pub(super) fn close(&self) {
        self.is_closing.store(true, Ordering::Relaxed);
    }

    pub(super) fn throttles_scans(&self) -> bool {
        !self.is_closing.load(Ordering::Relaxed)
    }

    pub(super) fn throttles_compactions(&self) -> bool {
        self.throttles_scans() && !self.is_behind.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::state::{DiskOptions, FjallBackend, State, StateOptions};

    fn is_urgent(rows: &Keyspace) -> bool {
        let urgency = Urgency::default();
        urgency.update(rows);
        !urgency.throttles_compactions()
    }

    #[test]
    fn backlog_makes_compaction_urgent() {
        let directory = tempfile::tempdir().unwrap();
        let backend = FjallBackend::open(directory.path(), DiskOptions::default()).unwrap();
        // Writing to the tree directly bypasses the worker, so nothing is flushed or compacted.
        let (rows, tree) = (&backend.rows, &backend.rows.tree);
        let _ = tree.insert("key", vec![7; 2 * FJALL_MEMTABLE_BYTES as usize], 1);
        assert!(is_urgent(rows));
        for files in 1..=URGENT_FILES {
            let _ = tree.insert("key", "value", 1 + files as u64);
            tree.rotate_memtable();
            assert!(is_urgent(rows));
            tree.flush_active_memtable(0).unwrap();
            assert_eq!(is_urgent(rows), files == URGENT_FILES);
        }
    }

    #[test]
    fn closing_the_state_ends_throttling() {
        let directory = tempfile::tempdir().unwrap();
        let backend = Arc::new(FjallBackend::open(directory.path(), DiskOptions::default()).unwrap());
        let state = State::open(backend.clone(), StateOptions::default());
        assert!(backend.urgency.throttles_scans() && backend.urgency.throttles_compactions());
        drop(state);
        assert!(!backend.urgency.throttles_scans() && !backend.urgency.throttles_compactions());
    }
}

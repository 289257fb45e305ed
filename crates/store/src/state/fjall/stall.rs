//! Prevents writes from entering fjall's write stall.
//!
//! After a commit, fjall blocks until its background worker has reduced the backlog, and does not check whether that worker has
//! failed. The commit then never returns. So a write waits here first, until the backlog is too small for its commit to block.

use std::time::Duration;

use fjall::{AbstractTree, Database, Keyspace, PersistMode};

/// The number of sealed memtables at which fjall blocks a commit.
const STALL_MEMTABLES: usize = 4;
/// The number of runs in level 0 at which fjall blocks a commit.
const STALL_RUNS: usize = 30;
/// Memtables that can be sealed during one commit: the one that the previous commit filled, and the one that this commit fills.
const SEALED_PER_COMMIT: usize = 2;
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Waits until a commit cannot block. The store must have only one writer.
///
/// # Errors
/// The background worker or a compaction has failed.
#[expect(
    clippy::disallowed_methods,
    reason = "fjall's worker is a real thread, and the simulator has another backend"
)]
pub(super) fn wait_for_capacity(database: &Database, rows: &Keyspace) -> fjall::Result<()> {
    loop {
        // A flush turns memtables into a run, so memtables are counted first.
        let memtables = rows.sealed_memtable_count() + SEALED_PER_COMMIT;
        if memtables < STALL_MEMTABLES && rows.tree.l0_run_count() + memtables < STALL_RUNS {
            return Ok(());
        }
        // This fails once the worker has poisoned the database.
        database.persist(PersistMode::Buffer)?;
        // fjall queues one compaction per flush, so an idle worker would never reduce the number of runs.
        let is_idle = rows.sealed_memtable_count() == 0 && database.active_compactions() == 0;
        if is_idle && rows.tree.l0_run_count() + SEALED_PER_COMMIT >= STALL_RUNS {
            rows.major_compact()?;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use bytes::Bytes;
    use machine::TableId;

    use super::*;
    use crate::state::{Backend, DiskOptions, Error, FjallBackend};

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the write would block a real thread")]
    fn write_compacts_if_the_worker_is_idle() {
        let directory = tempfile::tempdir().unwrap();
        let backend = FjallBackend::open(directory.path(), DiskOptions::default()).unwrap();
        let rows = backend.rows.clone();
        // Writing to the tree directly bypasses the worker, so no compaction is queued.
        for sequence in 0..STALL_RUNS as u64 {
            let _ = rows.tree.insert("key", "value", sequence);
            rows.tree.flush_active_memtable(0).unwrap();
        }
        assert_eq!(rows.tree.l0_run_count(), STALL_RUNS);
        let (sender, written) = mpsc::channel();
        std::thread::spawn(move || sender.send(backend.write(vec![(TableId(1), Bytes::from_static(b"a"), None)])));
        let result = written.recv_timeout(Duration::from_secs(20));
        assert!(matches!(result, Ok(Ok(()))), "{result:?}");
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the write blocks a real thread")]
    fn stalled_write_fails_with_the_worker() {
        let directory = tempfile::tempdir().unwrap();
        let backend = FjallBackend::open(directory.path(), DiskOptions::default()).unwrap();
        let rows = backend.rows.clone();
        let flush_lock = rows.tree.get_flush_lock();
        for _ in 0..STALL_MEMTABLES {
            rows.insert("key", "value").unwrap();
            assert!(rows.rotate_memtable().unwrap());
        }
        let (sender, written) = mpsc::channel();
        std::thread::spawn(move || sender.send(backend.write(vec![(TableId(1), Bytes::from_static(b"a"), None)])));
        assert!(written.recv_timeout(10 * POLL_INTERVAL).is_err(), "the write must wait");
        // The flush fails because its directory is missing.
        std::fs::rename(rows.path().join("tables"), directory.path().join("moved")).unwrap();
        drop(flush_lock);
        let result = written.recv_timeout(Duration::from_secs(20));
        assert!(matches!(result, Ok(Err(Error::Store { .. }))), "{result:?}");
    }
}

//! The state: the current rows in memory, layered over a backend that stores the rows as of the last checkpoint.
//!
//! Writes accumulate in memory. A checkpoint freezes them and writes them in one atomic, durable batch, while new
//! writes continue to accumulate. The log covers anything that a crash would lose. The rows of recent checkpoints stay
//! in memory up to a limit, because recently written rows are often needed again. A read checks these in-memory rows
//! first, then a bounded cache of previously read rows, and then the backend.

mod arena;
mod backend;
mod cache;
mod cold_reads;
mod damage;
mod deferred;
mod disk;
mod error;
pub mod files;
mod fjall;
mod frozen;
mod gaps;
mod key;
mod layer;
mod memory;
mod old_rows;
mod read_version;
mod row_range;
mod rows;
mod scan;
mod size;
mod stored;
mod throttle;
mod tree;
mod watched;
mod writeback;

use std::convert::Infallible;
use std::sync::Arc;

use machine::{Row, RowHash, RowSummary, StateError, StateRead, TableId};
use parking_lot::{Mutex, RwLock};

use self::fjall::FjallBackend;
pub use backend::{Backend, ErasureProgress, View, Walk, Write};
pub use cold_reads::ColdReads;
pub(crate) use damage::is_damage;
pub use deferred::Correction;
pub use disk::{DiskBackend, DiskOptions};
pub use error::Error;
pub use frozen::Frozen;
pub use memory::MemoryBackend;
pub use read_version::ReadVersion;
pub use row_range::RowRange;
pub use size::{Footprint, Reclaim, Size, Usage, write_budget};
pub use tree::{DamagedState, Patch};
pub(crate) use tree::{Version, check_cancellation, open_frozen};

use crate::limits::{STATE_CACHE_BYTES, STATE_SPARE_BYTES_MAX};
use cache::Cache;
use deferred::{CheckpointReads, DeferredReads};
use gaps::{Gaps, KeyRange};
use key::HashedKey;
use layer::{Hashed, Layer};
use rows::Rows;
use scan::Scan;

/// The configuration of the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateOptions {
    /// The memory for cached rows, excluding those that have not yet been checkpointed. Two thirds are for recently
    /// written rows, and one third for recently read rows.
    pub cache_bytes: usize,
}

impl Default for StateOptions {
    fn default() -> Self {
        StateOptions {
            cache_bytes: STATE_CACHE_BYTES,
        }
    }
}

/// The current rows of all tables. Reads may be concurrent, but writes require exclusive access. A [`ReadVersion`]
/// can be read beside writes.
pub struct State {
    backend: Arc<dyn Backend>,
    /// Only methods with exclusive access to the state take the write lock, so the others may take the read lock recursively.
    memory: Arc<RwLock<Memory>>,
    /// The maximum memory of the checkpointed rows.
    rows_bytes_max: usize,
    /// The rows of the checkpoint in progress.
    frozen: Option<Arc<Layer>>,
    cold_reads: Arc<ColdReads>,
    deferred: DeferredReads,
    /// The deferred reads up to the start of the last checkpoint.
    checkpointed: Correction,
    /// The change of the live size since then, without the deferred reads.
    growth: Size,
    spare: Spare,
}

/// The parts of the state that read versions share with the writer.
struct Memory {
    rows: Rows,
    /// The rows that were read from the backend and have not been written since.
    cache: Cache,
    /// The key ranges in which scans have found only deleted rows.
    gaps: Mutex<Gaps>,
}

/// The allocation of an earlier checkpoint, retained for reuse by a later one.
type Spare = Arc<Mutex<Option<Layer>>>;

/// A frozen set of rows that is to be written to the backend. It does not borrow the state.
#[must_use = "no other checkpoint can begin until this one is written and finished"]
pub struct Checkpoint {
    reads: CheckpointReads,
    growth: Size,
    backend: Arc<dyn Backend>,
    rows: Arc<Layer>,
}

/// Proof that a checkpoint is durable.
#[must_use = "its rows stay in memory and no other checkpoint can begin until it is passed to State::finish"]
pub struct Written {
    rows: Arc<Layer>,
    view: Arc<dyn View>,
}

impl Written {
    /// Returns a view of the rows on disk as of this checkpoint.
    #[must_use]
    pub fn view(&self) -> Arc<dyn View> {
        self.view.clone()
    }
}

/// The memory of checkpoints that is no longer needed. Dropping it takes time proportional to its rows, so drop it off
/// the critical path.
#[must_use = "dropping it is slow: do it outside the apply thread"]
pub struct Retired {
    rows: Vec<Arc<Layer>>,
    spare: Spare,
}

impl Drop for Retired {
    fn drop(&mut self) {
        let rows = self.rows.drain(..).filter_map(Arc::into_inner);
        for rows in rows.filter(|rows| rows.bytes() <= STATE_SPARE_BYTES_MAX) {
            let cleared = rows.cleared();
            *self.spare.lock() = Some(cleared);
        }
    }
}

impl State {
    /// Opens the state as of the backend's last checkpoint.
    #[must_use]
    pub fn open(backend: Arc<dyn Backend>, options: StateOptions) -> State {
        State {
            deferred: DeferredReads::new(backend.clone()),
            cold_reads: Arc::default(),
            checkpointed: Correction::default(),
            growth: Size::default(),
            backend,
            memory: Arc::new(RwLock::new(Memory {
                rows: Rows::default(),
                cache: Cache::new(options.cache_bytes / 3),
                gaps: Mutex::default(),
            })),
            rows_bytes_max: options.cache_bytes / 3 * 2,
            frozen: None,
            spare: Spare::default(),
        }
    }

    /// Writes a row.
    pub fn put(&mut self, table: TableId, key: &[u8], row: Row) {
        let hash = RowHash::of(table, key, &row);
        self.set_deferring(table, key, Some((row, hash)), false);
    }

    /// Removes a row.
    pub fn delete(&mut self, table: TableId, key: &[u8]) {
        self.set_deferring(table, key, None, false);
    }

    /// Writes a row with its precomputed hash, or deletes the row. Returns the hash of the previous row.
    ///
    /// # Errors
    /// Fails if the previous row cannot be read. In that case, nothing is written.
    pub fn replace(
        &mut self,
        table: TableId,
        key: &[u8],
        row: Option<(Row, RowHash)>,
    ) -> Result<Option<RowHash>, StateError> {
        self.set(table, key, row, |backend, _| {
            Ok(footprint(table, key, backend.get(table, key)?))
        })
    }

    /// Like [`State::replace`], but relies on `before` instead of reading the previous row from the backend.
    pub fn replace_known(
        &mut self,
        table: TableId,
        key: &[u8],
        row: Option<(Row, RowHash)>,
        before: Option<RowSummary>,
    ) -> Option<RowHash> {
        let known = before.map(|it| (it.hash, Size::of_parts(table, key, it.shape, it.document_bytes)));
        let Ok(found) = self.set(table, key, row, |_, _| Ok::<_, Infallible>(known));
        debug_assert_eq!(found, before.map(|it| it.hash), "the previous row is the known one");
        found
    }

    /// Like [`State::replace`], but returns `None` instead of reading the previous row from the backend. Its hash is then part of
    /// the [correction](State::correction).
    pub fn replace_deferring(&mut self, table: TableId, key: &[u8], row: Option<(Row, RowHash)>) -> Option<RowHash> {
        self.set_deferring(table, key, row, true)
    }

    /// Returns the sum of the hashes that [`State::replace_deferring`] has not returned so far.
    pub fn correction(&mut self) -> Correction {
        self.deferred.seal()
    }

    fn set_deferring(&mut self, table: TableId, key: &[u8], row: Option<Hashed>, is_digested: bool) -> Option<RowHash> {
        let Ok(before) = self.set(table, key, row, |_, deferred| {
            deferred.push(&key::FullKey::new(table, key), is_digested);
            Ok::<_, Infallible>(None)
        });
        before
    }

    /// Writes or deletes a row. `below` provides the previous row if it is not in memory.
    fn set<E>(
        &mut self,
        table: TableId,
        key: &[u8],
        row: Option<Hashed>,
        below: impl FnOnce(&dyn Backend, &mut DeferredReads) -> Result<Option<(RowHash, Size)>, E>,
    ) -> Result<Option<RowHash>, E> {
        let Memory { rows, cache, gaps } = &mut *self.memory.write();
        let mut added = Size::default();
        if let Some((row, _)) = &row {
            gaps.get_mut().split(table, key);
            added = Size::of(table, key, row);
        }
        let full_key = HashedKey::new(table, key);
        let before = rows.replace(&full_key, row, || {
            // A cached value would otherwise be returned after the new row is evicted from memory.
            match cache.take(&full_key) {
                Some(cached) => Ok(footprint(table, key, cached)),
                None => below(&*self.backend, &mut self.deferred),
            }
        })?;
        let (hash, removed) = before.unzip();
        self.growth = self.growth + added - removed.unwrap_or_default();
        Ok(hash)
    }

    /// Returns the counter of the slow reads of this state and its read versions.
    #[must_use]
    pub fn cold_reads(&self) -> Arc<ColdReads> {
        self.cold_reads.clone()
    }

    /// Returns the backend.
    #[must_use]
    pub fn backend(&self) -> Arc<dyn Backend> {
        self.backend.clone()
    }

    /// Returns the approximate size of the rows that the next checkpoint would write.
    #[must_use]
    pub fn dirty_bytes(&self) -> usize {
        self.memory.read().rows.dirty().bytes()
    }

    /// Like [`State::dirty_bytes`], but includes the checkpoint in progress.
    #[must_use]
    pub fn unsaved_bytes(&self) -> usize {
        self.dirty_bytes() + self.frozen.as_ref().map_or(0, |frozen| frozen.bytes())
    }

    /// Returns the hits and misses of the read cache since the state was opened. Reads of recently written rows count
    /// as neither.
    #[must_use]
    pub fn cache_hits_and_misses(&self) -> (u64, u64) {
        self.memory.read().cache.hits_and_misses()
    }

    /// Returns the approximate number of rows in the backend. Deleted and overwritten rows may still be counted.
    #[must_use]
    pub fn approximate_rows(&self) -> u64 {
        self.backend.approximate_rows()
    }

    /// Returns whether a checkpoint is in progress, which prevents another from starting.
    #[must_use]
    pub fn is_freezing(&self) -> bool {
        self.frozen.is_some()
    }

    /// Starts a checkpoint with all writes since the last one. Returns `None` if another checkpoint is in progress.
    pub fn freeze(&mut self) -> Option<Checkpoint> {
        if self.frozen.is_some() {
            return None;
        }
        let next = self.spare.lock().take().unwrap_or_default();
        // No checkpoint is being written, so a view has exactly the earlier ones.
        let rows = self.memory.write().rows.take(next, || self.backend.view());
        self.frozen = Some(rows.clone());
        Some(Checkpoint {
            reads: self.deferred.for_checkpoint(&mut self.checkpointed),
            growth: std::mem::take(&mut self.growth),
            backend: self.backend.clone(),
            rows,
        })
    }

    /// Completes a checkpoint. Its rows stay in memory, and the rows of the oldest checkpoints are evicted if they
    /// exceed the limit.
    pub fn finish(&mut self, written: Written) -> Retired {
        // A checkpoint of another `State` must not complete this state's checkpoint.
        let ours = self.frozen.take_if(|frozen| Arc::ptr_eq(frozen, &written.rows));
        let rows = match ours {
            Some(_) => self.memory.write().rows.shrink(self.rows_bytes_max),
            None => vec![written.rows],
        };
        let spare = self.spare.clone();
        Retired { rows, spare }
    }
}

fn footprint(table: TableId, key: &[u8], row: Option<Row>) -> Option<(RowHash, Size)> {
    row.map(|row| (RowHash::of(table, key, &row), Size::of(table, key, &row)))
}

impl Drop for State {
    fn drop(&mut self) {
        // A snapshot in progress holds the backend after the node has stopped.
        self.backend.prepare_to_close();
    }
}

impl Checkpoint {
    /// Returns the number of rows to write.
    #[must_use]
    pub fn rows(&self) -> usize {
        self.rows.len()
    }

    /// Writes the rows atomically. This blocks, so run it on a worker thread.
    ///
    /// # Errors
    /// See [`Error`]. After an error, no further checkpoint is possible and the node must stop.
    pub fn write(self) -> Result<Written, Error> {
        self.write_with(Vec::new())
    }

    /// Like [`Checkpoint::write`], with additional rows whose keys are never written through the state.
    ///
    /// # Errors
    /// See [`Checkpoint::write`].
    pub fn write_with(self, additional: Vec<Write>) -> Result<Written, Error> {
        // The write destroys the replaced rows, so they are read first.
        let replaced = self.reads.until.resolve()?.size - self.reads.since.resolve()?.size;
        let growth = self.growth - replaced + backend::growth(&*self.backend, &additional)?;
        let mut batch = self.rows.writes();
        for write in additional {
            batch.insert(
                batch.partition_point(|other| (other.0, &other.1) < (write.0, &write.1)),
                write,
            );
        }
        self.backend.write_counted(batch, growth)?;
        // No other checkpoint can be written until this one is finished, so the view shows exactly this one.
        let view = self.backend.view();
        Ok(Written { rows: self.rows, view })
    }
}

impl StateRead for State {
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Row>, StateError> {
        let full_key = HashedKey::new(table, key);
        let memory = self.memory.read();
        if let Some(row) = memory.rows.get(&full_key) {
            return Ok(row.map(|(row, _)| row.clone()));
        }
        if let Some(row) = memory.cache.get(&full_key) {
            return Ok(row);
        }
        let row = self.cold_reads.time(|| self.backend.get(table, key))?;
        memory.cache.set(&full_key, row.clone());
        Ok(row)
    }

    fn scan(
        &self,
        table: TableId,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &Row) -> bool,
    ) -> Result<(), StateError> {
        if end.is_some_and(|end| end <= start) {
            return Ok(());
        }
        let memory = self.memory.read();
        // The rows of earlier checkpoints are already in the backend.
        let layers = [
            memory.rows.dirty().ordered_if_has(table),
            self.frozen.as_ref().and_then(|frozen| frozen.ordered_if_has(table)),
        ];
        let scan = Scan {
            stored: &|range, visit| {
                let (start, end) = range.bounds();
                Ok(self.backend.walk(table, start, end, reverse, visit)?)
            },
            layers: &layers,
            gaps: &memory.gaps,
            record_gap: &|range, removed| memory.gaps.lock().add(table, range, removed),
            table,
            reverse,
        };
        scan.run(KeyRange::new(start, end), visit)
    }
}

#[cfg(test)]
mod tests;

//! The fjall backend, for levels 1 to 3. All rows are in one keyspace. Large rows are stored in separate blob files, so that
//! compaction only moves pointers to them.

mod compaction;
mod creation;
mod errors;
mod files;
mod filters;
mod pinned;
mod recover;
mod stall;

mod urgency;
mod watch;

use std::fs::File;
use std::io::ErrorKind;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use environment::TaskGroup;
use environment::real::RealDisk;
use fjall::config::PartitioningPolicy;
use fjall::{AbstractTree, Database, Keyspace, KeyspaceCreateOptions, KvSeparationOptions, PersistMode, Readable};
use machine::{Row, StateError, StateRead, TableId};
use parking_lot::Mutex;

use super::backend::{Walk, Write};
use super::key::{FullKey, TABLE_BYTES};
use super::stored::{FORMAT_KEY, bounds, stored_row, to_row};
use super::throttle::{self, Throttle};
use super::tree::Version;
use super::writeback::Writeback;
use super::{Backend, DiskOptions, Error, View};
use crate::durable;
use crate::format::STATE;
use crate::limits::{
    FJALL_BLOB_STALE_RATIO, FJALL_FILES_MAX, FJALL_MEMTABLE_BYTES, FJALL_ROW_OVERHEAD_BYTES, FJALL_SEPARATION_BYTES,
};
use compaction::CompactionHook;
use errors::catch_panics;
use files::KnownFiles;
use pinned::PinnedFiles;
pub(super) use recover::LOCK_FILE;
use urgency::Urgency;
use watch::Watch;

/// The name of the only keyspace.
const KEYSPACE: &str = "rows";
/// A backend that stores rows on disk in fjall.
pub struct FjallBackend {
    directory: PathBuf,
    /// Declared before the database, so that obsolete files are deleted before the directory is unlocked.
    pinned: PinnedFiles,
    database: Database,
    pub(super) rows: Keyspace,
    known: Mutex<KnownFiles>,
    /// The estimate as of the last write. Asking fjall would wait for a compaction.
    approximate_rows: AtomicU64,
    urgency: Arc<Urgency>,
}

/// A snapshot of a [`FjallBackend`].
struct FjallView {
    directory: PathBuf,
    snapshot: fjall::Snapshot,
    rows: Keyspace,
    urgency: Arc<Urgency>,
}

impl FjallBackend {
    /// Opens or creates the store in `directory`.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn open(directory: &Path, options: DiskOptions) -> Result<FjallBackend, Error> {
        creation::open_or_create(directory, || FjallBackend::open_once(directory, options))
    }

    fn open_once(directory: &Path, options: DiskOptions) -> Result<FjallBackend, Error> {
        let urgency = Arc::new(Urgency::default());
        let (database, rows) = catch_panics(directory, || {
            let database = recover_database(directory, options, &urgency)?;
            let rows = open_rows(&database, directory)?;
            urgency.update(&rows);
            Ok((database, rows))
        })?;
        match catch_panics(directory, || rows.get(FORMAT_KEY))? {
            Some(found) => STATE.check(&found, directory)?,
            None if catch_panics(directory, || rows.is_empty())? => catch_panics(directory, || {
                rows.insert(FORMAT_KEY, STATE.prefix())?;
                database.persist(PersistMode::SyncAll)
            })?,
            None => {
                let detail = "it contains rows but no format marker";
                return Err(STATE.unreadable(directory, detail).into());
            }
        }
        Ok(FjallBackend {
            directory: directory.to_owned(),
            approximate_rows: AtomicU64::new(rows.approximate_len() as u64),
            pinned: PinnedFiles::default(),
            database,
            rows,
            known: Mutex::default(),
            urgency,
        })
    }

    /// Writes the rows that are only in the journal to table files, and pins all files. Must not be called during a write.
    pub(super) fn flush(&self) -> Result<Version, Error> {
        catch_panics(&self.directory, || {
            // This fails if a flush or a compaction has poisoned the database.
            self.database.persist(PersistMode::Buffer)?;
            self.rows.tree.flush_active_memtable(0)?;
            self.sync_large_rows()?;
            Ok(Version::pin(&self.rows.tree, None, 0)?)
        })
    }

    /// Ingests a large batch directly as synced table files. Such a batch would be flushed immediately anyway, so this
    /// avoids writing it to the journal and the memtable first. The batch must be sorted by key, without duplicates.
    fn write_files(&self, batch: Vec<Write>) -> fjall::Result<()> {
        // Unlike a batch, an ingestion does not check whether a failed flush or compaction has poisoned the database.
        self.database.persist(PersistMode::Buffer)?;
        // The memtable's rows precede the batch. Rotate the memtable now, because a flush at the end of the ingestion
        // would not be reported to journal truncation.
        self.rows.rotate_memtable()?;
        let mut files = self.rows.start_ingestion()?;
        let mut writeback = Writeback::new(&self.directory);
        let mut throttle = Throttle::new(throttle::CHECKPOINT_SLOWDOWN);
        let mut stored = Vec::new();
        for (table, key, row) in batch {
            let key = FullKey::new(table, &key);
            let bytes = key.len() + row.as_ref().map_or(0, |row| row.document.len());
            writeback.count(bytes)?;
            throttle.count(bytes);
            match row {
                Some(row) => {
                    stored_row(&row, &mut stored);
                    files.write(&*key, &stored[..])?;
                }
                None => files.write_tombstone(&*key)?,
            }
        }
        // All blob files exist by now. Their directory entries must be durable before `finish` publishes references to
        // them.
        self.sync_large_rows()?;
        files.finish()
    }

    /// Syncs the directory of the blob files. fjall syncs each file but not its directory entry, and has no hook to do so before
    /// a flush or a compaction publishes it. If a file system loses such an entry, the store is reported as damaged.
    fn sync_large_rows(&self) -> fjall::Result<()> {
        let synced =
            File::open(self.rows.path().join(lsm_tree::file::BLOBS_FOLDER)).and_then(|folder| folder.sync_all());
        match synced {
            // The store predates key-value separation.
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            synced => Ok(synced?),
        }
    }

    fn write_batch(&self, batch: Vec<Write>) -> fjall::Result<()> {
        let mut writes = fjall::OwnedWriteBatch::with_capacity(self.database.clone(), batch.len())
            .durability(Some(PersistMode::SyncAll));
        let mut stored = Vec::new();
        for (table, key, row) in batch {
            let key = FullKey::new(table, &key);
            match row {
                Some(row) => {
                    stored_row(&row, &mut stored);
                    writes.insert(&self.rows, &*key, &stored[..]);
                }
                None => writes.remove(&self.rows, &*key),
            }
        }
        self.urgency.update(&self.rows);
        stall::wait_for_capacity(&self.database, &self.rows)?;
        writes.commit()
    }
}

/// Opens the database. Everything that it returns is durable, even if the previous process ended with a failed fsync.
fn recover_database(directory: &Path, options: DiskOptions, urgency: &Arc<Urgency>) -> fjall::Result<Database> {
    let open = || {
        let hook = Arc::new(CompactionHook {
            database: directory.to_owned(),
            urgency: urgency.clone(),
        });
        Database::builder(directory)
            .with_compaction_filter_factories(Arc::new(move |_| Some(hook.clone())))
            .cache_size(options.cache_bytes)
            .worker_threads(1)
            .max_cached_files(Some(options.files.max(1)))
            // Each batch requests its own sync.
            .manual_journal_persist(true)
            .open()
    };
    if errors::is_newer(directory) {
        return Err(fjall::Error::InvalidVersion(None));
    }
    loop {
        match recover::make_durable(&RealDisk, directory) {
            Ok(()) => return open(),
            // After a restart within the process, the previous owner may still be closing the store. fjall waits briefly
            // for the lock and fails with `Locked` if it is not released.
            Err(error) if error.kind() == ErrorKind::WouldBlock => drop(open()?),
            Err(error) => return Err(error.into()),
        }
    }
}

fn open_rows(database: &Database, directory: &Path) -> fjall::Result<Keyspace> {
    let is_new = !database.keyspace_exists(KEYSPACE);
    let rows = database.keyspace(KEYSPACE, || {
        // These options are stored when the keyspace is created, so a keyspace from an older binary retains its old
        // options.
        KeyspaceCreateOptions::default()
            .max_memtable_size(FJALL_MEMTABLE_BYTES)
            // Otherwise, a file's whole filter and index are single blocks of up to a megabyte. Once they no longer fit in a
            // shard of the block cache, every read loads them again.
            .filter_block_partitioning_policy(PartitioningPolicy::all(true))
            .index_block_partitioning_policy(PartitioningPolicy::all(true))
            .with_kv_separation(Some(
                KvSeparationOptions::default()
                    .separation_threshold(FJALL_SEPARATION_BYTES)
                    .staleness_threshold(FJALL_BLOB_STALE_RATIO),
            ))
    })?;
    // fjall does not sync the directory entries of the database or of its keyspaces.
    if is_new {
        durable::sync_tree(&RealDisk, directory)?;
    }
    durable::sync_parent(&RealDisk, directory)?;
    Ok(rows)
}

/// Returns the next key and value of `range`.
fn next_item(directory: &Path, range: &mut fjall::Iter, reverse: bool) -> Result<Option<fjall::KvPair>, Error> {
    let next = || watch::next(range, reverse).map(fjall::Guard::into_inner).transpose();
    catch_panics(directory, next)
}

fn scan_range(
    directory: &Path,
    range: impl FnOnce() -> fjall::Iter,
    reverse: bool,
    visit: &mut dyn FnMut(&[u8], &Row) -> bool,
) -> Result<(), Error> {
    let mut range = catch_panics(directory, || Ok(range()))?;
    while let Some((key, value)) = next_item(directory, &mut range, reverse)? {
        let key = key.get(TABLE_BYTES..).unwrap_or_default();
        if !visit(key, &to_row(directory, &value)?) {
            break;
        }
    }
    Ok(())
}

impl Backend for FjallBackend {
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Row>, Error> {
        let found = catch_panics(&self.directory, || {
            self.pinned.get(&self.rows, &FullKey::new(table, key))
        })?;
        found.map(|value| to_row(&self.directory, &value)).transpose()
    }

    fn scan(
        &self,
        table: TableId,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &Row) -> bool,
    ) -> Result<(), Error> {
        if end.is_some_and(|end| end <= start) {
            return Ok(());
        }
        let range = || self.rows.range(bounds(table, start, end));
        scan_range(&self.directory, range, reverse, visit)
    }

    fn walk(
        &self,
        table: TableId,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
        visit: &mut Walk<'_>,
    ) -> Result<(), Error> {
        if end.is_some_and(|end| end <= start) {
            visit(0, None);
            return Ok(());
        }
        let bounds = bounds(table, start, end);
        let mut range = catch_panics(&self.directory, || Ok(self.rows.range(bounds.clone())))?;
        let mut watch = Watch::new(&self.rows, bounds, reverse);
        loop {
            let (removed, item) = catch_panics(&self.directory, || watch.step(&mut range))?;
            let Some((key, value)) = item else {
                visit(removed, None);
                return Ok(());
            };
            let key = key.get(TABLE_BYTES..).unwrap_or_default();
            if !visit(removed, Some((key, &to_row(&self.directory, &value)?))) {
                return Ok(());
            }
        }
    }

    fn write(&self, batch: Vec<Write>) -> Result<(), Error> {
        let bytes = |(_, key, row): &Write| key.len() + row.as_ref().map_or(0, |row| row.document.len());
        let bytes = batch.iter().map(bytes).sum::<usize>() + batch.len() * FJALL_ROW_OVERHEAD_BYTES;
        let is_large = bytes as u64 > FJALL_MEMTABLE_BYTES;
        // Unlike a batch, an ingestion requires sorted keys and does not stall when compaction falls behind.
        let may_be_files = || {
            let in_order = batch.is_sorted_by(|one, next| (one.0, &one.1) < (next.0, &next.1));
            in_order && self.rows.l0_table_count() < FJALL_FILES_MAX
        };
        let as_files = is_large && may_be_files();
        let written = catch_panics(&self.directory, || {
            if as_files {
                self.write_files(batch)
            } else {
                self.write_batch(batch)
            }
        });
        let pinned = catch_panics(&self.directory, || {
            self.pinned.update(&self.rows);
            self.urgency.update(&self.rows);
            (self.approximate_rows).store(self.rows.approximate_len() as u64, Ordering::Relaxed);
            Ok(())
        });
        written.and(pinned)
    }

    fn approximate_rows(&self) -> u64 {
        self.approximate_rows.load(Ordering::Relaxed)
    }

    fn view(&self) -> Arc<dyn View> {
        Arc::new(FjallView {
            directory: self.directory.clone(),
            snapshot: self.database.snapshot(),
            rows: self.rows.clone(),
            urgency: self.urgency.clone(),
        })
    }

    fn check_files(&self) -> Result<(), Error> {
        self.known.lock().check(&self.directory)
    }

    fn prepare_to_close(&self) {
        self.urgency.close();
    }
}

impl Drop for FjallBackend {
    fn drop(&mut self) {
        self.prepare_to_close();
    }
}

impl StateRead for FjallView {
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Row>, StateError> {
        let key = FullKey::new(table, key);
        let found = catch_panics(&self.directory, || self.snapshot.get(&self.rows, &*key))?;
        Ok(found.map(|value| to_row(&self.directory, &value)).transpose()?)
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
        let range = || self.snapshot.range(&self.rows, bounds(table, start, end));
        Ok(scan_range(&self.directory, range, reverse, visit)?)
    }
}

impl View for FjallView {
    fn rows(&self, visit: &mut dyn FnMut(TableId, &[u8], &Row) -> bool) -> Result<(), Error> {
        let mut all = catch_panics(&self.directory, || Ok(self.snapshot.iter(&self.rows)))?;
        let mut throttle = Throttle::new(throttle::BACKGROUND_SLOWDOWN);
        let tasks = TaskGroup::current();
        while let Some((key, value)) = next_item(&self.directory, &mut all, false)? {
            // A scan can take minutes. Ending it without an error would look like missing rows.
            if tasks.as_ref().is_some_and(TaskGroup::is_cancelled) {
                return Err(Error::Store {
                    directory: self.directory.to_path_buf(),
                    detail: "the scan was cancelled, because the node is stopping".to_owned(),
                });
            }
            if self.urgency.throttles_scans() {
                throttle.count(value.len());
            }
            let Some((table, key)) = key.split_first_chunk::<TABLE_BYTES>() else {
                // Skip the format marker.
                continue;
            };
            let row = to_row(&self.directory, &value)?;
            if !visit(TableId(u32::from_be_bytes(*table)), key, &row) {
                break;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use machine::Shape;

    use super::*;

    #[tokio::test]
    async fn cancellation_ends_a_scan() {
        let directory = tempfile::tempdir().unwrap();
        let backend = FjallBackend::open(directory.path(), DiskOptions::default()).unwrap();
        let tasks = TaskGroup::new(environment::real::environment(), |_| ());
        let scan = || tasks.scope(async { backend.view().rows(&mut |_, _, _| true) });
        scan().await.unwrap();
        tasks.cancel();
        assert!(matches!(scan().await, Err(Error::Store { .. })));
    }

    #[test]
    fn lost_blob_file_is_damage() {
        let directory = tempfile::tempdir().unwrap();
        let backend = FjallBackend::open(directory.path(), DiskOptions::default()).unwrap();
        backend
            .rows
            .insert("key", vec![7; FJALL_SEPARATION_BYTES as usize])
            .unwrap();
        backend.rows.rotate_memtable_and_wait().unwrap();
        let mut blobs = std::fs::read_dir(backend.rows.path().join(lsm_tree::file::BLOBS_FOLDER)).unwrap();
        drop(backend);
        std::fs::remove_file(blobs.next().unwrap().unwrap().path()).unwrap();
        let error = FjallBackend::open(directory.path(), DiskOptions::default()).err();
        assert!(matches!(error, Some(Error::Damaged { .. })), "{error:?}");
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn uncached_read_loads_only_small_blocks() {
        let bytes_read = || {
            let counters = std::fs::read_to_string("/proc/thread-self/io").unwrap();
            counters.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap()
        };
        let directory = tempfile::tempdir().unwrap();
        let options = DiskOptions {
            cache_bytes: 1,
            ..DiskOptions::default()
        };
        let backend = FjallBackend::open(directory.path(), options).unwrap();
        let row = Row {
            shape: Shape(1),
            document: vec![7; 100].into(),
        };
        let key = |number: u32| Bytes::from((2 * number).to_be_bytes().to_vec());
        let rows = (0..60_000).map(|number| (TableId(1), key(number), Some(row.clone())));
        backend.write(rows.collect()).unwrap();
        for number in (0..60_000).step_by(997) {
            let before = bytes_read();
            assert_eq!(backend.get(TableId(1), &key(number)).unwrap(), Some(row.clone()));
            assert!(bytes_read() - before < 32 << 10);
            assert_eq!(backend.get(TableId(1), &(2 * number + 1).to_be_bytes()).unwrap(), None);
        }
    }

    #[test]
    fn poisoned_store_rejects_ingestion() {
        let directory = tempfile::tempdir().unwrap();
        let backend = FjallBackend::open(directory.path(), DiskOptions::default()).unwrap();
        // The background flush fails while its directory is missing.
        let (tables, moved) = (backend.rows.path().join("tables"), directory.path().join("moved"));
        std::fs::rename(&tables, &moved).unwrap();
        assert!(backend.rows.rotate_memtable().unwrap());
        while backend.database.persist(PersistMode::Buffer).is_ok() {
            std::thread::yield_now();
        }
        std::fs::rename(&moved, &tables).unwrap();
        let written = backend.write_files(vec![(TableId(1), Bytes::from_static(b"a"), None)]);
        assert!(matches!(written, Err(fjall::Error::Poisoned)), "{written:?}");
    }
}

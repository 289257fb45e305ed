//! The backend of level 4: an lsm-tree without a journal or a memtable (docs/adr/0042). Each batch becomes one sorted run.
//!
//! The library writes, merges, commits and recovers the files. Reads use a pinned [`Version`] instead of the library's own history,
//! whose lock is held during syncs, and which would retain every version since the oldest view.

mod batch;
mod blob;
mod compactor;
mod erasure;
mod hook;
mod manifest;
mod patch;
mod policy;
mod read;
mod relocation;
mod table_file;
mod version;

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use environment::real::RealDisk;
use environment::{Disk, FileLock};
use lsm_tree::config::{BlockSizePolicy, PartitioningPolicy};
use lsm_tree::{AbstractTree, AnyTree, Cache, Config, DescriptorTable, KvSeparationOptions, SequenceNumberCounter};
use machine::{Row, TableId};
use parking_lot::{Condvar, Mutex, RwLock};

use self::hook::Control;
pub use self::patch::{DamagedState, Patch};
pub(crate) use self::read::check_cancellation;
pub(crate) use self::version::Version;
use super::damage::{classified, guarded, of_io};
use super::files::{Origin, UNSEPARATED};
use super::{Backend, DiskOptions, ErasureProgress, Error, Footprint, Reclaim, Size, Usage, View, Walk, Write};
use crate::durable;
use crate::limits::FJALL_SEPARATION_BYTES;

/// The size of a data block. A point read loads and verifies one.
const BLOCK_BYTES: u32 = 2 << 10;
/// The interval at which waiting threads recheck their conditions.
const TICK: Duration = Duration::from_millis(500);
/// The number of ticks for which opening waits for the previous owner to close the tree.
const LOCK_TICKS: usize = 4;

pub(super) struct TreeBackend {
    shared: Arc<Shared>,
    compactors: Vec<JoinHandle<()>>,
}

struct Shared {
    directory: PathBuf,
    options: DiskOptions,
    tree: AnyTree,
    sequence: SequenceNumberCounter,
    control: Arc<Control>,
    /// Earlier versions. Dropping one deletes files, which must not happen on a reader's thread. The lock also serializes publishing.
    retired: Mutex<Vec<Arc<Version>>>,
    /// Shared by the threads that are deleting the files of earlier versions.
    releasing: RwLock<()>,
    current: RwLock<Arc<Version>>,
    writing: Mutex<()>,
    /// The number of batches since the tree was opened.
    writes: AtomicU64,
    /// The number of scans since then.
    scans: AtomicU64,
    /// The locks of the compaction stages. See [`policy`].
    stages: [Mutex<()>; policy::STAGES],
    /// The number of compactions that have begun, and the number of each stage's running one, or 0.
    compactions: AtomicU64,
    running: [AtomicU64; policy::STAGES],
    /// The first failure of a write or a compaction, and whether it is damage. Its effect on disk is unknown, so nothing may follow it.
    failure: Mutex<Option<(bool, String)>>,
    changed: Condvar,
    reclaim: Mutex<Reclaim>,
    erasure: Mutex<erasure::Erasure>,
}

impl TreeBackend {
    /// Opens an existing tree.
    pub(super) fn open(directory: &Path, options: DiskOptions) -> Result<TreeBackend, Error> {
        let mut backend = TreeBackend {
            shared: Arc::new(Shared::open(directory, options)?),
            compactors: Vec::new(),
        };
        for stage in 0..policy::STAGES {
            let thread = compactor::spawn(backend.shared.clone(), stage);
            backend
                .compactors
                .push(thread.map_err(|error| classified(directory, false, error.to_string()))?);
        }
        Ok(backend)
    }
}

impl Shared {
    fn open(directory: &Path, options: DiskOptions) -> Result<Shared, Error> {
        let (sequence, control) = (
            SequenceNumberCounter::default(),
            Arc::new(Control::new(directory, options.reserve_bytes)),
        );
        let (tree, version) = guarded(directory, || {
            let lock = lock(&directory.with_extension("lock"))?;
            // Recovery deletes the files that the manifest does not list, so the manifest's name must be durable first.
            durable::sync_tree(&RealDisk, directory)?;
            durable::sync_parent(&RealDisk, directory)?;
            let config = configure(directory, options, &sequence)?;
            let tree = config
                .with_compaction_filter_factory(Some(hook::factory(&control)))
                .open()?;
            // The library does not restore the counter, so existing rows would hide newer ones.
            sequence.set(tree.get_highest_seqno().map_or(0, |highest| highest + 1));
            let mut version = Version::pin(&tree, None, resident_bytes(options))?;
            version.lock = Some(lock);
            Ok((tree, version))
        })?;
        version.check_format()?;
        Ok(Shared {
            directory: directory.to_owned(),
            options,
            tree,
            sequence,
            control,
            retired: Mutex::default(),
            releasing: RwLock::default(),
            current: RwLock::new(Arc::new(version)),
            writing: Mutex::default(),
            writes: AtomicU64::new(0),
            scans: AtomicU64::new(0),
            stages: Default::default(),
            compactions: AtomicU64::new(0),
            running: Default::default(),
            failure: Mutex::default(),
            changed: Condvar::new(),
            reclaim: Mutex::default(),
            erasure: Mutex::default(),
        })
    }
}

/// The options of a tree that is only read.
const FROZEN: DiskOptions = DiskOptions {
    cache_bytes: 4 << 20,
    files: 64,
    reserve_bytes: 0,
};

/// Opens the tree of a snapshot for sequential reading. No file is changed.
pub(crate) fn open_frozen(directory: &Path) -> Result<Version, Error> {
    let open = || {
        Version::pin(
            &configure(directory, FROZEN, &SequenceNumberCounter::default())?.open()?,
            None,
            0,
        )
    };
    let version = guarded(directory, open)?;
    version.check_format()?;
    Ok(version)
}

/// Like [`open_frozen`], but reads no block, so that a damaged one fails only the reads that need it.
pub(super) fn open_unread(directory: &Path) -> Result<Version, Error> {
    // Point reads need the cache, because no filter or index is resident.
    let options = DiskOptions {
        cache_bytes: 128 << 20,
        ..FROZEN
    };
    let open = || configure(directory, options, &SequenceNumberCounter::default())?.open();
    guarded(directory, || {
        // Opening deletes the files that the manifest does not list, so the manifest's name must be durable first.
        durable::sync_tree(&RealDisk, directory)?;
        Version::pin_unread(&open()?, None)
    })
}

fn configure(directory: &Path, options: DiskOptions, sequence: &SequenceNumberCounter) -> io::Result<Config> {
    // The library does not verify the manifest, and creates an empty tree without one.
    manifest::read(directory)?;
    let separation = KvSeparationOptions::default()
        .separation_threshold(FJALL_SEPARATION_BYTES)
        // See the module `relocation`.
        .age_cutoff(0.0);
    Ok(
        Config::new(directory, sequence.clone(), SequenceNumberCounter::default())
            .use_cache(Arc::new(Cache::with_capacity_bytes(
                options.cache_bytes - resident_bytes(options),
            )))
            .use_descriptor_table(Some(Arc::new(DescriptorTable::new(options.files.max(1)))))
            .data_block_size_policy(BlockSizePolicy::all(BLOCK_BYTES))
            // A filter or an index that does not fit in memory can then be read in small parts.
            .filter_block_partitioning_policy(PartitioningPolicy::all(true))
            .index_block_partitioning_policy(PartitioningPolicy::all(true))
            .with_kv_separation((!directory.join(UNSEPARATED).try_exists()?).then_some(separation)),
    )
}

/// Returns the memory for filters and indexes. The rest is the block cache, for large blocks and the other files.
fn resident_bytes(options: DiskOptions) -> u64 {
    options.cache_bytes / 4 * 3
}

#[expect(clippy::disallowed_methods, reason = "the simulator has another backend")]
pub(super) fn lock(path: &Path) -> io::Result<Arc<dyn FileLock>> {
    for _ in 0..LOCK_TICKS {
        match RealDisk.lock(path) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => std::thread::sleep(TICK),
            locked => return locked.map(Arc::from),
        }
    }
    Err(io::Error::new(ErrorKind::WouldBlock, "it is in use"))
}

impl Shared {
    fn version(&self) -> Arc<Version> {
        self.current.read().clone()
    }

    /// Runs an operation that changes the files, and publishes the result.
    fn change<T>(&self, operation: impl FnOnce() -> lsm_tree::Result<T>) -> Result<T, Error> {
        self.check()?;
        let changed = guarded(&self.directory, || {
            let result = operation()?;
            self.control.end_commit();
            let mut retired = self.retired.lock();
            let version = Arc::new(Version::pin(
                &self.tree,
                Some(&self.version()),
                resident_bytes(self.options),
            )?);
            self.control
                .is_behind
                .store(policy::is_behind(&version), Ordering::Relaxed);
            retired.push(std::mem::replace(&mut self.current.write(), version));
            Ok(result)
        });
        self.changed.notify_all();
        changed.inspect_err(|error| {
            self.fail(error);
            self.control.end_commit();
        })
    }

    fn fail(&self, error: &Error) {
        self.control.has_failed.store(true, Ordering::Relaxed);
        self.failure.lock().get_or_insert(match error {
            Error::Damaged { detail, .. } => (true, detail.clone()),
            Error::Store { detail, .. } => (false, detail.clone()),
            Error::Format(error) => (false, error.to_string()),
        });
    }

    fn check(&self) -> Result<(), Error> {
        let failure = self.failure.lock().clone();
        failure.map_or(Ok(()), |(is_damage, detail)| {
            Err(classified(&self.directory, is_damage, detail))
        })
    }

    /// Waits for a change, for at most one tick. Returns false after a whole tick.
    fn wait(&self) -> bool {
        let mut failure = self.failure.lock();
        self.control.is_closing() || !self.changed.wait_for(&mut failure, TICK).timed_out()
    }

    /// Deletes the files that no reader needs any longer.
    fn release_retired(&self) {
        let _releasing = self.releasing.read();
        let unused: Vec<_> = self
            .retired
            .lock()
            .extract_if(.., |version| Arc::strong_count(version) == 1)
            .collect();
        drop(unused);
    }
}

impl Backend for TreeBackend {
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Row>, Error> {
        self.shared.version().row(table, key)
    }

    fn footprint(&self, table: TableId, key: &[u8]) -> Result<Footprint, Error> {
        self.shared.version().footprint(table, key)
    }

    fn scan(
        &self,
        table: TableId,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &Row) -> bool,
    ) -> Result<(), Error> {
        self.walk(table, start, end, reverse, &mut |_, item| {
            item.is_some_and(|(key, row)| visit(key, row))
        })
    }

    fn walk(
        &self,
        table: TableId,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
        visit: &mut Walk<'_>,
    ) -> Result<(), Error> {
        self.shared.scans.fetch_add(1, Ordering::Relaxed);
        self.shared.version().walk(table, start, end, reverse, visit)
    }

    fn write(&self, mut batch: Vec<Write>) -> Result<(), Error> {
        batch.sort_by(|one, other| (one.0, &one.1).cmp(&(other.0, &other.1)));
        let growth = super::backend::growth(self, &batch)?;
        self.write_counted(batch, growth)
    }

    fn write_counted(&self, batch: Vec<Write>, growth: Size) -> Result<(), Error> {
        let shared = &*self.shared;
        while shared.version().levels[0].len() >= policy::RUNS_MAX {
            shared.check()?;
            if shared.control.is_closing() {
                return Err(classified(
                    &shared.directory,
                    false,
                    "it was closed while a write waited for a compaction".to_owned(),
                ));
            }
            shared.wait();
        }
        batch::write(shared, &batch, growth, false)
    }

    fn approximate_rows(&self) -> u64 {
        let version = self.shared.version();
        version.live().map_or_else(
            || version.tables().map(|file| file.table.metadata.item_count).sum(),
            |live| live.rows,
        )
    }

    fn usage(&self) -> Result<Option<Usage>, Error> {
        self.shared.check()?;
        let version = self.shared.version();
        Ok(Some(Usage {
            live_bytes: version.live().map(|live| live.bytes),
            stored_bytes: version.stored_bytes(),
            reclaim: *self.shared.reclaim.lock(),
            working_bytes: policy::working_bytes(&version),
        }))
    }

    fn view(&self) -> Arc<dyn View> {
        self.shared.version()
    }

    fn check_files(&self) -> Result<(), Error> {
        let (shared, version) = (&*self.shared, self.shared.version());
        shared.check()?;
        guarded(&shared.directory, || Ok(manifest::of(&shared.tree)?))?;
        for (file, origin) in version.file_list() {
            check_cancellation(&shared.directory)?;
            if let Origin::Link(path) = origin {
                file.verify(&path).map_err(|error| of_io(&shared.directory, &error))?;
            }
        }
        Ok(())
    }

    fn running_compactions(&self) -> Vec<u64> {
        let numbers = self.shared.running.iter().map(|number| number.load(Ordering::Relaxed));
        numbers.filter(|number| *number > 0).collect()
    }

    fn begin_erasure(&self) -> Result<(), Error> {
        self.shared.begin_erasure()
    }

    fn erasure_progress(&self) -> ErasureProgress {
        self.shared.erasure_progress()
    }

    fn set_low_on_space(&self, is_low: bool) {
        self.shared.control.is_low_on_space.store(is_low, Ordering::Relaxed);
    }

    fn prepare_to_close(&self) {
        let _waiters = self.shared.failure.lock();
        self.shared.control.is_closing.store(true, Ordering::Relaxed);
        self.shared.changed.notify_all();
    }
}

impl Drop for TreeBackend {
    fn drop(&mut self) {
        self.prepare_to_close();
        for thread in self.compactors.drain(..) {
            // A panic has already been logged.
            thread.join().ok();
        }
    }
}

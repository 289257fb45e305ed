//! The backend of a real node. It uses fjall, which releases up to 0.3.0 can open, until it is converted to a plain tree.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use environment::Disk;
use environment::real::RealDisk;
use machine::{Row, TableId};
use parking_lot::RwLock;

use super::damage::of_io;
use super::files::{self, Origin, StateFile};
use super::tree::TreeBackend;
use super::watched::{DamageFlag, WatchedView};
use super::{Backend, ErasureProgress, Error, FjallBackend, Footprint, Size, Usage, View, Walk, Write};
use crate::durable;
use crate::limits::{FJALL_CACHE_BYTES, FJALL_FILES_OPEN};

/// The subdirectory of the tree. It gets this name only when it is complete, and takes precedence over fjall's files.
pub(super) const TREE: &str = "tree";

/// The configuration of the storage engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskOptions {
    /// The memory for filters, indexes and cached blocks.
    pub cache_bytes: u64,
    /// The maximum number of cached open files.
    pub files: usize,
    /// The free disk space that ordinary compactions leave.
    pub reserve_bytes: u64,
}

impl Default for DiskOptions {
    fn default() -> Self {
        DiskOptions {
            cache_bytes: FJALL_CACHE_BYTES,
            files: FJALL_FILES_OPEN,
            reserve_bytes: 0,
        }
    }
}

/// A backend that stores rows on the real disk.
pub struct DiskBackend {
    directory: PathBuf,
    options: DiskOptions,
    engine: RwLock<Engine>,
    damage: DamageFlag,
}

#[derive(Clone)]
enum Engine {
    Fjall(Arc<FjallBackend>),
    Tree(Arc<TreeBackend>),
}

impl DiskBackend {
    /// Opens or creates the store in `directory`.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn open(directory: &Path, options: DiskOptions) -> Result<DiskBackend, Error> {
        let tree = directory.join(TREE);
        let engine = if tree.try_exists().map_err(|error| of_io(directory, &error))? {
            Engine::Tree(Arc::new(TreeBackend::open(&tree, options)?))
        } else {
            Engine::Fjall(Arc::new(FjallBackend::open(directory, options)?))
        };
        Ok(DiskBackend {
            directory: directory.to_owned(),
            options,
            engine: RwLock::new(engine),
            damage: DamageFlag::default(),
        })
    }

    /// Atomically and durably makes `files` the store in `directory`.
    pub(crate) fn adopt(directory: &Path, files: &[(StateFile, Origin)]) -> io::Result<()> {
        let (tree, unfinished) = (directory.join(TREE), directory.join(TREE).with_extension("new"));
        files::assemble(&unfinished, files)?;
        RealDisk.rename(&unfinished, &tree)?;
        RealDisk.sync_dir(directory)?;
        durable::sync_parent(&RealDisk, directory)
    }

    fn engine(&self) -> Arc<dyn Backend> {
        match self.engine.read().clone() {
            Engine::Fjall(fjall) => fjall,
            Engine::Tree(tree) => tree,
        }
    }

    fn other_entries(&self) -> io::Result<Vec<environment::Entry>> {
        let mut entries = RealDisk.list(&self.directory)?;
        entries.retain(|entry| entry.path.file_stem() != Some(TREE.as_ref()));
        Ok(entries)
    }

    /// Returns whether rows from before the conversion may remain. Only an empty lock file can outlast their deletion.
    fn has_fjall_files(&self) -> bool {
        let is_lock = |entry: &environment::Entry| entry.path.ends_with(super::fjall::LOCK_FILE);
        !self.other_entries().is_ok_and(|entries| entries.iter().all(is_lock))
    }

    fn remove_fjall(&self) -> io::Result<()> {
        let entries = self.other_entries()?;
        if entries.is_empty() {
            return Ok(());
        }
        // A view from before the conversion holds this lock.
        let _lock = RealDisk.lock(&self.directory.join(super::fjall::LOCK_FILE))?;
        entries.iter().try_for_each(|entry| {
            if entry.is_dir {
                RealDisk.remove_dir_all(&entry.path)
            } else {
                RealDisk.remove_file(&entry.path)
            }
        })
    }
}

impl Backend for DiskBackend {
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Row>, Error> {
        self.damage.watch(self.engine().get(table, key))
    }

    fn footprint(&self, table: TableId, key: &[u8]) -> Result<Footprint, Error> {
        self.damage.watch(self.engine().footprint(table, key))
    }

    fn scan(
        &self,
        table: TableId,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &Row) -> bool,
    ) -> Result<(), Error> {
        self.damage.watch(self.engine().scan(table, start, end, reverse, visit))
    }

    fn walk(
        &self,
        table: TableId,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
        visit: &mut Walk<'_>,
    ) -> Result<(), Error> {
        self.damage.watch(self.engine().walk(table, start, end, reverse, visit))
    }

    fn write(&self, batch: Vec<Write>) -> Result<(), Error> {
        self.engine().write(batch)
    }

    fn write_counted(&self, batch: Vec<Write>, growth: Size) -> Result<(), Error> {
        self.engine().write_counted(batch, growth)
    }

    fn approximate_rows(&self) -> u64 {
        self.engine().approximate_rows()
    }

    fn directory_bytes(&self) -> u64 {
        super::files::disk_usage(std::slice::from_ref(&self.directory))
    }

    fn usage(&self) -> Result<Option<Usage>, Error> {
        self.engine().usage()
    }

    fn view(&self) -> Arc<dyn View> {
        Arc::new(WatchedView(self.engine().view(), self.damage.clone()))
    }

    fn take_read_damage(&self) -> bool {
        self.damage.take()
    }

    fn check_files(&self) -> Result<(), Error> {
        self.engine().check_files()
    }

    fn running_compactions(&self) -> Vec<u64> {
        self.engine().running_compactions()
    }

    fn begin_erasure(&self) -> Result<(), Error> {
        self.engine().begin_erasure()
    }

    fn erasure_progress(&self) -> ErasureProgress {
        match self.engine().erasure_progress() {
            ErasureProgress::Done if self.has_fjall_files() => ErasureProgress::InUse,
            progress => progress,
        }
    }

    fn set_low_on_space(&self, is_low: bool) {
        self.engine().set_low_on_space(is_low);
    }

    fn prepare_to_close(&self) {
        self.engine().prepare_to_close();
    }

    fn can_convert(&self) -> bool {
        matches!(*self.engine.read(), Engine::Fjall(_))
    }

    fn convert(&self) -> Result<(), Error> {
        let Engine::Fjall(fjall) = self.engine.read().clone() else {
            return Ok(());
        };
        let flushed = fjall.flush()?;
        DiskBackend::adopt(&self.directory, &flushed.file_list()).map_err(|error| of_io(&self.directory, &error))?;
        let tree = TreeBackend::open(&self.directory.join(TREE), self.options)?;
        *self.engine.write() = Engine::Tree(Arc::new(tree));
        tracing::info!("converted the state to the storage format of level 4");
        Ok(())
    }

    fn discard_unconverted(&self) -> Result<(), Error> {
        if self.can_convert() {
            return Ok(());
        }
        self.remove_fjall().map_err(|error| Error::Store {
            directory: self.directory.clone(),
            detail: error.to_string(),
        })
    }
}

//! Creates, retains and serves file snapshots (docs/adr/0042).

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use machine::Index;
use parking_lot::Mutex;
use store::snapshot::{Error, FileList, Header, Reader, RowExport};
use store::state::View;
use store::state::files::{Origin, StateFile, identity, try_link};
use tracing::warn;

use super::{SnapshotStore, StorageProblem};
use crate::limits::SNAPSHOT_CHUNK_BYTES;
use crate::storage::error::StorageError;

type Sources = Vec<(StateFile, Origin)>;

/// A file snapshot. Its files remain on disk while it is referenced, even after the snapshot is deleted.
pub struct FileSnapshot {
    pub header: Header,
    pub list: FileList,
    path: PathBuf,
}

impl FileSnapshot {
    pub fn path_of(&self, file: &StateFile) -> PathBuf {
        self.list.directory(&self.path).join(&file.name)
    }

    /// Returns the directory of the stream segments that the snapshot owns.
    pub(super) fn segments_directory(&self) -> PathBuf {
        self.list.directory(&self.path).join(super::segments::DIRECTORY)
    }

    fn paths(&self) -> BTreeMap<(u64, u128), PathBuf> {
        self.list
            .files
            .iter()
            .map(|file| (file.contents(), self.path_of(file)))
            .collect()
    }
}

/// A request for a chunk of a state file.
#[derive(Debug, Clone, Copy)]
pub struct FileRequest {
    /// The id of the list, and the file's position in it.
    pub list: u64,
    pub file: u64,
    pub from: u64,
}
machine::record!(FileRequest { list, file, from });

/// The state of the compaction that reclaims the space of deleted rows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Compaction {
    #[default]
    Idle,
    /// It is running, or has only just found too little space.
    Pending,
    /// It has been waiting for this much free space.
    Starved(u64),
}

/// The file snapshots that are in use.
#[derive(Default)]
pub(super) struct FileSnapshots {
    listed: BTreeMap<Index, Arc<FileSnapshot>>,
    /// The snapshots that have been read recently, with the number of rounds since then.
    downloads: BTreeMap<u64, (Download, u32)>,
    /// Every snapshot whose directory may exist.
    all: Vec<Weak<FileSnapshot>>,
}

#[derive(Clone)]
struct Download {
    export: Arc<Mutex<Option<RowExport>>>,
    snapshot: Arc<FileSnapshot>,
}

/// The number of calls of [`SnapshotStore::release_unused`] after which an idle download no longer retains its files.
const IDLE_ROUNDS_MAX: u32 = 60;

impl FileSnapshots {
    fn add(&mut self, snapshot: FileSnapshot) {
        let snapshot = Arc::new(snapshot);
        self.all.push(Arc::downgrade(&snapshot));
        self.listed.insert(snapshot.header.index, snapshot);
    }

    pub(super) fn listed(&self) -> Vec<Arc<FileSnapshot>> {
        self.listed.values().cloned().collect()
    }

    pub(super) fn forget(&mut self, index: Index) {
        self.listed.remove(&index);
    }

    /// Starts or renews the download of the snapshot that `is_wanted` selects.
    fn download(&mut self, is_wanted: impl Fn(&FileSnapshot) -> bool) -> Option<Download> {
        let running = self.downloads.values().map(|(download, _)| &download.snapshot);
        let snapshot = self.listed.values().chain(running).find(|it| is_wanted(it))?.clone();
        let (download, idle) = self.downloads.entry(snapshot.list.id).or_insert((
            Download {
                export: Arc::default(),
                snapshot,
            },
            0,
        ));
        *idle = 0;
        Some(download.clone())
    }
}

impl SnapshotStore {
    /// Finds the file snapshots, and deletes the files of interrupted creations and deletions.
    pub(super) fn load_files(&self) -> Result<(), Error> {
        for index in self.0.snapshots.list()? {
            let path = self.0.snapshots.path(index);
            match Reader::open(&*self.0.disk, &path) {
                Ok(reader) => {
                    if let Some(list) = reader.files().cloned() {
                        self.0.files.lock().add(FileSnapshot {
                            header: reader.header().clone(),
                            list,
                            path,
                        });
                    }
                }
                Err(error @ Error::Disk { .. }) => return Err(error),
                Err(_) => {}
            }
        }
        self.remove_unused_files()
    }

    /// Returns the snapshot at `index`, if it is a file snapshot.
    pub fn files(&self, index: Index) -> Option<Arc<FileSnapshot>> {
        self.0.files.lock().listed.get(&index).cloned()
    }

    pub fn newest_files(&self) -> Option<Arc<FileSnapshot>> {
        self.files(self.newest()?.index)
    }

    /// Returns whether all files of a snapshot exist. Blocks.
    pub fn has_files(&self, snapshot: &FileSnapshot) -> bool {
        snapshot
            .list
            .files
            .iter()
            .all(|file| self.0.disk.exists(&snapshot.path_of(file)).unwrap_or(false))
    }

    pub fn set_compaction(&self, compaction: Compaction) {
        *self.0.compaction.lock() = compaction;
    }

    pub fn set_purgeable_bytes(&self, bytes: u64) {
        self.0.purgeable_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Returns whether a snapshot is being created or checked.
    pub fn is_busy(&self) -> bool {
        self.0.making.is_locked()
    }

    /// Returns whether a waiting compaction fits in `budget` only without the second copy of the state, which consists of the
    /// newest snapshot and the log after it. The disk would then stay full.
    pub fn copy_blocks_compaction(&self, budget: u64) -> bool {
        let Compaction::Starved(wanted) = *self.0.compaction.lock() else {
            return false;
        };
        let copy_bytes = self.created_bytes() + self.0.purgeable_bytes.load(Ordering::Relaxed);
        self.newest_files().is_none_or(|it| it.list.is_copy) && wanted > budget && wanted - budget <= copy_bytes
    }

    /// Creates a file snapshot, and returns its size. A node that `is_alone` copies the files, so that it can repair itself.
    pub(super) fn write_files(&self, header: &Header, sources: Sources, is_alone: bool) -> Result<u64, StorageProblem> {
        let previous = self.newest_files().filter(|previous| previous.list.is_copy == is_alone);
        let known = previous.map(|previous| previous.paths()).unwrap_or_default();
        let result = if is_alone {
            self.copy_files(header, &sources, &known)
        } else {
            self.link_files(header, &sources, &known)
        };
        result.map_err(|error| match error {
            // The snapshot has the state's own bytes.
            Error::Damaged { detail, .. } => {
                StorageProblem::Damaged(format!("the state at entry {} is damaged: {detail}", header.index))
            }
            other => other.into(),
        })
    }

    fn link_files(
        &self,
        header: &Header,
        sources: &Sources,
        verified: &BTreeMap<(u64, u128), PathBuf>,
    ) -> Result<u64, Error> {
        self.place(header, sources, false, |path, list| {
            list.verify(path, |file| !verified.contains_key(&file.contents()))
        })
    }

    /// Copies the files that have no copy yet. The rows are verified too, because no peer could replace the log before them.
    fn copy_files(
        &self,
        header: &Header,
        sources: &Sources,
        copies: &BTreeMap<(u64, u128), PathBuf>,
    ) -> Result<u64, Error> {
        let sizes = sources.iter().map(|(file, _)| file);
        let total: u64 = sizes.clone().map(|file| file.bytes).sum();
        let needed: u64 = sizes
            .filter(|file| !copies.contains_key(&file.contents()))
            .map(|file| file.bytes)
            .sum();
        let verify = |path: &Path, _: &FileList| {
            Reader::open(&*self.0.disk, path)?
                .rows(|_, _, _| Ok::<(), Error>(()))
                .map(drop)
        };
        if needed > self.budget() {
            self.retain_newest(1)?;
        }
        let blocks_compaction = self.copy_blocks_compaction(self.budget());
        if blocks_compaction || needed > self.budget() {
            // Before the first snapshot, the log is the second copy.
            let has_copy = self.newest_files().is_none_or(|newest| newest.list.is_copy);
            // A compaction's output takes space only until it is complete.
            let can_wait = *self.0.compaction.lock() == Compaction::Pending;
            if has_copy
                && !blocks_compaction
                && (can_wait || total > self.budget().saturating_add(self.created_bytes()))
            {
                let reason = format!(
                    "the copy of the state needs {needed} bytes, but only {} are not reserved",
                    self.budget()
                );
                let source = std::io::Error::new(std::io::ErrorKind::StorageFull, reason);
                return Err(Error::Disk {
                    path: self.0.snapshots.path(header.index),
                    source,
                });
            }
            // Links let the log and the previous copy be deleted, which makes space for the new one or for a compaction.
            warn!("the disk has no space for a copy of the state: the snapshot shares the state's files until it has");
            let bytes = self.place(header, sources, false, verify)?;
            *self.0.newest.lock() = Some(Arc::new(header.clone()));
            return self.retain_newest(1).map(|()| bytes);
        }
        let origin = |(file, origin): &(StateFile, Origin)| match (copies.get(&file.contents()), origin) {
            (Some(copy), _) => (file.clone(), Origin::Link(copy.clone())),
            (None, Origin::Link(path)) => (file.clone(), Origin::Copy(path.clone())),
            (None, origin) => (file.clone(), origin.clone()),
        };
        match self.place(header, &sources.iter().map(origin).collect(), true, verify) {
            // An earlier copy may be the damaged file.
            Err(Error::Damaged { .. }) if !copies.is_empty() => self.copy_files(header, sources, &BTreeMap::new()),
            placed => placed,
        }
    }

    /// Returns whether the last attempt to create a snapshot has found that the file system has no hard links.
    pub fn lacks_links(&self) -> bool {
        self.0.lacks_links.load(Ordering::Relaxed)
    }

    /// Probes for hard links at the unused path `probe`. Without them, all files are copied, which must fit in the budget.
    fn require_space_without_links(&self, probe: &Path, sources: &Sources) -> Result<(), Error> {
        let failed = |source| Error::Disk {
            path: probe.to_owned(),
            source,
        };
        let Some((_, Origin::Link(from))) = sources.iter().find(|(_, origin)| matches!(origin, Origin::Link(_))) else {
            return Ok(());
        };
        match try_link(from, probe) {
            Ok(true) => return self.0.disk.remove_file(probe).map_err(failed),
            Ok(false) => self.0.lacks_links.store(true, Ordering::Relaxed),
            // The creation reports the cause, which may be damage.
            Err(_) => return Ok(()),
        }
        let needed: u64 = sources.iter().map(|(file, _)| file.bytes).sum();
        if needed > self.budget() {
            self.retain_newest(1)?;
        }
        let budget = self.budget();
        if needed > budget {
            let reason =
                format!("without hard links, a snapshot needs {needed} bytes, but only {budget} are not reserved");
            return Err(failed(std::io::Error::new(std::io::ErrorKind::StorageFull, reason)));
        }
        Ok(())
    }

    fn place(
        &self,
        header: &Header,
        sources: &Sources,
        is_copy: bool,
        verify: impl Fn(&Path, &FileList) -> Result<(), Error>,
    ) -> Result<u64, Error> {
        let (disk, snapshots) = (&*self.0.disk, &self.0.snapshots);
        let unfinished = snapshots.path_unfinished(header.index);
        self.require_space_without_links(&unfinished, sources)?;
        let created = FileList::create(disk, &unfinished, header, sources, is_copy);
        let list = created
            .and_then(|list| verify(&unfinished, &list).map(|()| list))
            .and_then(|list| self.own_segments(&unfinished, &list, header).map(|()| list))
            .inspect_err(|_| {
                // The next start deletes whatever remains.
                disk.remove_file(&unfinished).ok();
                self.remove_unused_files().ok();
            })?;
        let (bytes, path) = (list.bytes(), snapshots.path(header.index));
        let finished = snapshots.finish(header.index);
        // The rename may have taken effect, even if its sync has failed.
        if finished.is_ok() || !disk.exists(&unfinished).unwrap_or(true) {
            self.0.files.lock().add(FileSnapshot {
                header: header.clone(),
                list,
                path,
            });
        }
        finished.map(|()| bytes)
    }

    /// Deletes the directories that nothing refers to. No snapshot may be in creation on another thread.
    pub(super) fn remove_unused_files(&self) -> Result<(), Error> {
        let needed: Vec<PathBuf> = {
            let all = &mut self.0.files.lock().all;
            all.retain(|snapshot| snapshot.strong_count() > 0);
            all.iter()
                .filter_map(Weak::upgrade)
                .map(|it| it.list.directory(&it.path))
                .collect()
        };
        self.0.snapshots.remove_files_except(&needed)
    }

    /// Ends idle downloads, and deletes the files that only they have retained. Call this periodically. Blocks.
    pub fn release_unused(&self) -> Result<(), Error> {
        let mut files = self.0.files.lock();
        files.downloads.retain(|_, (_, idle)| {
            *idle += 1;
            *idle < IDLE_ROUNDS_MAX
        });
        let has_unused = files.all.iter().any(|snapshot| snapshot.strong_count() == 0);
        drop(files);
        match self.0.making.try_lock() {
            Some(_guard) if has_unused => self.remove_unused_files(),
            Some(_) | None => Ok(()),
        }
    }

    /// Returns the space that replacing all unpinned snapshots with one of `view` would free, apart from the new one.
    pub fn obsolete_bytes(&self, view: &dyn View) -> u64 {
        let Some(current) = view.files() else {
            return 0;
        };
        if self.newest_files().is_none() {
            return self.created_bytes();
        }
        let mut seen: BTreeSet<_> = current.iter().map(|(file, _)| file.contents()).collect();
        // The lock is held while snapshots are deleted, and this function must not wait for the disk.
        let Some(pinned) = self.0.pinned.try_lock().map(|pinned| *pinned) else {
            return 0;
        };
        let listed = self.0.files.lock().listed.clone();
        let files = listed
            .iter()
            .filter(|(index, _)| Some(**index) != pinned)
            .flat_map(|(_, it)| &it.list.files);
        files
            .filter(|file| seen.insert(file.contents()))
            .map(|file| file.bytes)
            .fold(self.trimmed_bytes(), u64::saturating_add)
    }

    /// Verifies a snapshot. Skips the files whose identities and hashes are in `verified`, and adds the others to it.
    pub(super) fn check_one(&self, index: Index, verified: &mut BTreeSet<((u64, u64), u128)>) -> Result<(), Error> {
        let (disk, path) = (&*self.0.disk, self.0.snapshots.path(index));
        let Some(snapshot) = self.files(index) else {
            return self.0.snapshots.check(index);
        };
        Reader::open_uncached(disk, &path)?;
        let key = |file: &StateFile| Some((identity(&snapshot.path_of(file))?, file.hash));
        snapshot
            .list
            .verify(&path, |file| key(file).is_none_or(|key| !verified.contains(&key)))?;
        verified.extend(snapshot.list.files.iter().filter_map(key));
        Ok(())
    }

    /// Returns the list of the snapshot at `index` if it has one, and retains its files for a download.
    pub fn offer_files(&self, index: Index) -> Option<FileList> {
        Some(
            self.0
                .files
                .lock()
                .download(|it| it.header.index == index)?
                .snapshot
                .list
                .clone(),
        )
    }

    /// Reads a chunk of at most [`SNAPSHOT_CHUNK_BYTES`]. Blocks.
    pub fn read_file(&self, request: FileRequest) -> Result<Vec<u8>, StorageError> {
        let download = self.0.files.lock().download(|it| it.list.id == request.list);
        let path = download.and_then(|it| {
            Some(
                it.snapshot
                    .path_of(it.snapshot.list.files.get(usize::try_from(request.file).ok()?)?),
            )
        });
        let path = path.ok_or_else(|| std::io::Error::other("the snapshot has been deleted"))?;
        let read = self
            .0
            .disk
            .open(&path)
            .and_then(|file| file.read_vec_at(SNAPSHOT_CHUNK_BYTES, request.from));
        read.map_err(|error| StorageError::file(&path, error))
    }

    /// Calls `read` with the snapshot at `index` in the row format. Returns `None` unless it is a file snapshot. Blocks.
    pub(super) fn export<T>(
        &self,
        index: Index,
        read: impl FnOnce(&mut RowExport) -> Result<T, Error>,
    ) -> Result<Option<T>, Error> {
        let Some(Download { export, snapshot }) = self.0.files.lock().download(|it| it.header.index == index) else {
            return Ok(None);
        };
        let mut export = export.lock();
        if export.is_none() {
            *export = Some(RowExport::open(&snapshot.path, &snapshot.header, &snapshot.list)?);
        }
        export.as_mut().map(read).transpose()
    }
}

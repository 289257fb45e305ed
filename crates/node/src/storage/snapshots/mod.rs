//! This node's snapshots. They are created from checkpoints, retained for lagging nodes, and read in chunks.

mod files;
mod segments;

pub use files::Compaction;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use environment::Disk;
use machine::{ClusterId, GroupId, Index, Offset, SnapshotFile, SnapshotListing, StateError};
use parking_lot::Mutex;
use store::format;
use store::snapshot::{self, Error, Header, SNAPSHOT_FILE, STREAMS_DIRECTORY, Snapshots};
use store::state::files::{Origin, StateFile};
use store::state::{self, View};
use store::streams::{self, KnownDigests};
use tracing::{info, warn};

use self::files::FileSnapshots;
pub use self::files::{FileRequest, FileSnapshot};
use super::checkpoint::{self, Plan};
use super::error::StorageError;
use crate::limits::{SNAPSHOT_CHUNK_BYTES, SNAPSHOTS_IN_USE_MAX, SNAPSHOTS_RETAINED};

/// An error from creating a snapshot or verifying the data on disk.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StorageProblem {
    /// The state or the streams on this node's disk are corrupt.
    #[error("{0}")]
    Damaged(String),
    /// The log is corrupt.
    #[error("{0}")]
    LogDamaged(String),
    /// The applier or a worker has ended, because the node is stopping.
    #[error("the node is stopping")]
    Stopping,
    /// The operation failed for another, possibly temporary, reason.
    #[error("{0}")]
    Failed(String),
}

impl From<state::Error> for StorageProblem {
    fn from(error: state::Error) -> StorageProblem {
        match &error {
            state::Error::Damaged { .. } => StorageProblem::Damaged(error.to_string()),
            state::Error::Format(_) | state::Error::Store { .. } => StorageProblem::Failed(error.to_string()),
        }
    }
}

impl From<StateError> for StorageProblem {
    fn from(error: StateError) -> StorageProblem {
        match &error {
            StateError::Damaged(_) => StorageProblem::Damaged(error.to_string()),
            StateError::Failed(_) => StorageProblem::Failed(error.to_string()),
        }
    }
}

impl From<Error> for StorageProblem {
    fn from(error: Error) -> StorageProblem {
        match &error {
            Error::Rows { .. } | Error::State(state::Error::Damaged { .. }) => {
                StorageProblem::Damaged(error.to_string())
            }
            // A corrupt snapshot can be recreated, and does not imply that the state is corrupt.
            Error::Format(_) | Error::Damaged { .. } | Error::State(_) | Error::Disk { .. } => {
                StorageProblem::Failed(error.to_string())
            }
        }
    }
}

impl From<streams::Error> for StorageProblem {
    fn from(error: streams::Error) -> StorageProblem {
        match &error {
            streams::Error::Disk { .. }
            | streams::Error::Trimmed { .. }
            | streams::Error::Offloaded(_)
            | streams::Error::Lost { .. }
            | streams::Error::Format(format::Error::Disk { .. } | format::Error::Newer { .. }) => {
                StorageProblem::Failed(error.to_string())
            }
            streams::Error::Format(_)
            | streams::Error::Damaged { .. }
            | streams::Error::Short { .. }
            | streams::Error::Name(_)
            | streams::Error::Order { .. } => StorageProblem::Damaged(error.to_string()),
        }
    }
}

/// A request for a chunk of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChunkRequest {
    /// Index of the snapshot.
    pub index: Index,
    /// The stream name and base offset of a segment, or `None` for the snapshot file itself.
    pub segment: Option<(String, Offset)>,
    /// Byte offset at which the chunk starts.
    pub from: u64,
}
machine::record!(ChunkRequest { index, segment, from });

/// This node's snapshots. Clones share the same state.
#[derive(Clone)]
pub struct SnapshotStore(Arc<Shared>);

struct Shared {
    disk: Arc<dyn Disk>,
    cluster: ClusterId,
    streams: PathBuf,
    snapshots: Snapshots,
    newest: Mutex<Option<Arc<Header>>>,
    digests: Mutex<KnownDigests>,
    /// Snapshots that were read since the last one was created. They are retained, because a download can take longer
    /// than the snapshot interval.
    read: Mutex<BTreeSet<Index>>,
    /// A snapshot that is retained regardless of its age.
    pinned: Mutex<Option<Index>>,
    /// Held while a snapshot is created or all are verified. Two snapshots at the same index would be written to the
    /// same file.
    making: Mutex<()>,
    created_bytes: AtomicU64,
    reserve_bytes: AtomicU64,
    compaction: Mutex<Compaction>,
    /// The size of the log entries that a new snapshot would allow to be purged.
    purgeable_bytes: AtomicU64,
    files: Mutex<FileSnapshots>,
    segments: Mutex<Option<segments::Survey>>,
    /// Whether the file system has refused a hard link, so that every snapshot is a copy.
    lacks_links: AtomicBool,
}

impl SnapshotStore {
    /// Opens the snapshots in `data/snapshots`. This call blocks.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn open(disk: Arc<dyn Disk>, data: &Path, cluster: ClusterId) -> Result<SnapshotStore, Error> {
        let snapshots = Snapshots::open(disk.clone(), &data.join("snapshots"))?;
        let (newest, problem) = snapshots.newest()?;
        for error in problem {
            warn!(%error, "a snapshot is unusable and will be recreated");
        }
        // The size is used only to schedule the next snapshot, so a failure to read it is not an error.
        let file = newest.as_ref().map(|header| disk.open(&snapshots.path(header.index)));
        let made_bytes = file.and_then(|file| file.ok()?.len().ok()).unwrap_or(0);
        let store = SnapshotStore(Arc::new(Shared {
            disk,
            cluster,
            streams: data.join("streams"),
            snapshots,
            newest: Mutex::new(newest.map(Arc::new)),
            digests: Mutex::default(),
            read: Mutex::default(),
            pinned: Mutex::default(),
            making: Mutex::default(),
            created_bytes: AtomicU64::new(made_bytes),
            reserve_bytes: AtomicU64::new(0),
            compaction: Mutex::default(),
            purgeable_bytes: AtomicU64::new(0),
            files: Mutex::default(),
            segments: Mutex::default(),
            lacks_links: AtomicBool::new(false),
        }));
        store.load_files()?;
        Ok(store)
    }

    /// Sets the disk reserve, of which a snapshot uses at most half.
    pub fn set_reserve(&self, bytes: u64) {
        self.0.reserve_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Returns the number of bytes that a snapshot may write. Blocks.
    fn budget(&self) -> u64 {
        let free = self
            .0
            .streams
            .parent()
            .and_then(|data| self.0.disk.free_bytes(data).ok());
        state::write_budget(
            free.unwrap_or(u64::MAX),
            self.0.reserve_bytes.load(Ordering::Relaxed),
            true,
        )
    }

    fn remove(&self, index: Index) -> Result<(), Error> {
        self.0.snapshots.remove(index)?;
        self.0.files.lock().forget(index);
        Ok(())
    }

    /// Returns the header of the newest snapshot.
    pub fn newest(&self) -> Option<Arc<Header>> {
        self.0.newest.lock().clone()
    }

    /// Returns the snapshot directory.
    pub fn directory(&self) -> &Snapshots {
        &self.0.snapshots
    }

    /// Returns the header and file size of every readable snapshot, oldest first. This call blocks.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn all(&self) -> Result<Vec<(Header, u64)>, StorageError> {
        let shared = &*self.0;
        let mut all = Vec::new();
        for index in shared.snapshots.list()? {
            let path = shared.snapshots.path(index);
            let opened = snapshot::Reader::open(&*shared.disk, &path);
            let bytes = shared.disk.open(&path).and_then(|file| file.len());
            match (opened, bytes) {
                (Ok(reader), Ok(bytes)) => all.push((
                    reader.header().clone(),
                    reader.files().map_or(bytes, snapshot::FileList::bytes),
                )),
                // The snapshot may have been deleted concurrently.
                _ if !shared.disk.exists(&path)? => {}
                (Err(error @ Error::Disk { .. }), _) => return Err(error.into()),
                (Ok(_), Err(error)) => return Err(StorageError::file(&path, error)),
                // Omit a corrupt snapshot.
                (Err(_), _) => {}
            }
        }
        Ok(all)
    }

    /// Like [`SnapshotStore::all`], with the sizes in the row format.
    pub fn all_as_rows(&self) -> Result<Vec<(Header, u64)>, StorageError> {
        let mut all = Vec::new();
        for (header, bytes) in self.all()? {
            match self.export(header.index, |rows| Ok(rows.bytes())) {
                Ok(exported) => all.push((header, exported.unwrap_or(bytes))),
                Err(Error::Damaged { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(all)
    }

    /// Returns the size in bytes of the newest snapshot, or 0 without a snapshot.
    pub fn created_bytes(&self) -> u64 {
        self.newest_files().map_or_else(
            || self.0.created_bytes.load(Ordering::Relaxed),
            |newest| newest.list.bytes(),
        )
    }

    /// Returns whether all segments that a snapshot refers to still exist. Trimming may have deleted some of them. This
    /// call blocks.
    pub fn is_complete(&self, header: &Header) -> bool {
        self.files(header.index).is_none_or(|it| self.has_files(&it))
            && header.streams.iter().all(|(stream, extent)| {
                let here = |base| {
                    let path = streams::segment_path(&self.0.streams, stream, base);
                    self.0.disk.exists(&path).unwrap_or(false)
                };
                extent.segments.iter().all(|segment| here(segment.base))
            })
    }

    /// Creates a snapshot from a checkpoint, and verifies the rows or files that it adds. This call blocks.
    ///
    /// # Errors
    /// See [`StorageProblem`].
    pub fn create(&self, plan: &Plan, view: &dyn View) -> Result<Arc<Header>, StorageProblem> {
        let _guard = self.0.making.lock();
        let shared = &*self.0;
        let streams = plan.streams.extents(&*shared.disk, &mut shared.digests.lock())?;
        let header = Header {
            cluster: shared.cluster,
            index: plan.index,
            term: plan.term,
            digest: plan.digest,
            members: plan.members.clone(),
            streams,
            group: GroupId::FIRST,
        };
        let path = shared.snapshots.path_unfinished(plan.index);
        if shared.disk.exists(&path).map_err(failed)? {
            shared.disk.remove_file(&path).map_err(failed)?;
        }
        let written = match view.files() {
            Some(files) if plan.is_alone => {
                checkpoint::verify_system(view).and_then(|()| self.write_files(&header, files, true))
            }
            Some(files) => self.write_files(&header, files, false),
            None => self.write_rows(&path, &header, view),
        };
        if written.is_err() {
            // Delete the partial file. If that fails, it is deleted at the next startup.
            shared.disk.remove_file(&path).ok();
        }
        let bytes = written?;
        info!(index = %plan.index, bytes, "created a snapshot");
        let header = Arc::new(header);
        *shared.newest.lock() = Some(header.clone());
        self.retain_newest(SNAPSHOTS_RETAINED)?;
        // The snapshot may have replaced one at the same index.
        self.0.segments.lock().take();
        self.release_segments(Some(header.index)).map_err(failed)?;
        Ok(header)
    }

    fn write_rows(&self, path: &Path, header: &Header, view: &dyn View) -> Result<u64, StorageProblem> {
        let shared = &*self.0;
        if self.created_bytes() > self.budget() / 2 {
            self.retain_newest(1)?;
        }
        let sums = snapshot::write_within(&*shared.disk, path, header, view, self.budget())?;
        checkpoint::check_system(view, &sums)?;
        let bytes = shared.disk.open(path).and_then(|file| file.len()).map_err(failed)?;
        shared.created_bytes.store(bytes, Ordering::Relaxed);
        shared.snapshots.finish(header.index)?;
        shared.files.lock().forget(header.index);
        Ok(bytes)
    }

    /// Deletes all snapshots but the newest, unless they are pinned or being read. This call blocks.
    pub fn drop_older(&self) -> Result<(), Error> {
        let _guard = self.0.making.lock();
        self.retain_newest(1)
    }

    fn retain_newest(&self, count: usize) -> Result<(), Error> {
        let pinned = self.0.pinned.lock();
        let all = self.0.snapshots.list()?;
        // A later file may be unreadable.
        let newest = self.newest().map(|header| header.index);
        let read = if count < SNAPSHOTS_RETAINED {
            self.0.read.lock().clone()
        } else {
            std::mem::take(&mut *self.0.read.lock())
        };
        let old = all
            .iter()
            .rev()
            .skip(count)
            .filter(|index| ![*pinned, newest].contains(&Some(**index)));
        let (in_use, unused): (Vec<&Index>, Vec<&Index>) = old.partition(|index| read.contains(*index));
        for index in in_use.into_iter().skip(SNAPSHOTS_IN_USE_MAX).chain(unused) {
            self.remove(*index)?;
        }
        drop(pinned);
        self.remove_unused_files()
    }

    /// Pins the snapshot at the given index, so that it is retained regardless of its age. The previously pinned
    /// snapshot is deleted unless it is retained for another reason. This call blocks.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn pin(&self, pinned: Option<Index>) -> Result<(), Error> {
        let mut current = self.0.pinned.lock();
        let before = std::mem::replace(&mut *current, pinned);
        let unused = before.filter(|before| Some(*before) != pinned && !self.0.read.lock().contains(before));
        unused.map_or(Ok(()), |index| self.drop_old(index, SNAPSHOTS_RETAINED))
    }

    /// Deletes the snapshot at `index`, even if it is being read, unless it is one of the `retained` newest. This call blocks.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn drop_old(&self, index: Index, retained: usize) -> Result<(), Error> {
        let all = self.0.snapshots.list()?;
        if all.iter().rev().skip(retained).any(|old| *old == index) {
            self.remove(index)
        } else {
            Ok(())
        }
    }

    /// Verifies every snapshot, and deletes corrupt ones other than the newest. Skips the files of `state`, which the caller
    /// has just verified. This call blocks.
    ///
    /// # Errors
    /// Fails if the newest snapshot is corrupt, or on an I/O error.
    pub fn check(&self, state: Option<&dyn View>, removed: &mut Vec<Index>) -> Result<(), Error> {
        // The lock prevents snapshots from being created or retired during the check.
        let _guard = self.0.making.lock();
        let newest = self.newest().map(|header| header.index);
        let key = |(file, origin): (StateFile, Origin)| match origin {
            Origin::Link(path) => Some((state::files::identity(&path)?, file.hash)),
            Origin::Copy(_) | Origin::Memory(_) => None,
        };
        let mut verified = BTreeSet::from_iter(state.and_then(View::files).into_iter().flatten().filter_map(key));
        let mut problem = Ok(());
        for index in self.0.snapshots.list()?.into_iter().rev() {
            match self.check_one(index, &mut verified) {
                Ok(()) => {}
                // A formerly pinned snapshot can be deleted at any time.
                Err(_) if !self.0.disk.exists(&self.0.snapshots.path(index)).unwrap_or(true) => {}
                // An I/O error does not mean that the snapshot is corrupt.
                Err(error @ Error::Disk { .. }) => return Err(error),
                Err(error) if Some(index) == newest => problem = Err(error),
                Err(error) => {
                    warn!(code = crate::log_code::SNAPSHOT_DAMAGED, %error, "an older snapshot is damaged and was removed");
                    self.remove(index)?;
                    removed.push(index);
                }
            }
        }
        problem
    }

    /// Deletes the snapshots after `applied`. They exist if the state was rebuilt from an earlier point, and the node
    /// will reach their indexes again.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn forget_after(&self, applied: Index) -> Result<(), Error> {
        for index in self.0.snapshots.list()? {
            if index > applied {
                self.remove(index)?;
            }
        }
        let (newest, _) = self.0.snapshots.newest()?;
        *self.0.newest.lock() = newest.map(Arc::new);
        Ok(())
    }

    /// Lists the files of a snapshot. This call blocks.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn listing(&self, header: &Header) -> Result<SnapshotListing, StorageError> {
        let path = self.0.snapshots.path(header.index);
        let file = self.0.disk.open(&path).and_then(|file| file.len());
        let bytes = file.map_err(|error| StorageError::file(&path, error))?;
        let bytes = self.export(header.index, |rows| Ok(rows.bytes()))?.unwrap_or(bytes);
        let mut files = vec![SnapshotFile {
            name: SNAPSHOT_FILE.to_owned(),
            bytes,
        }];
        for (stream, extent) in &header.streams {
            let names = extent.segments.iter().map(|segment| SnapshotFile {
                name: segment_name(stream, segment.base),
                bytes: segment.bytes,
            });
            files.extend(names);
        }
        Ok(SnapshotListing {
            cluster: header.cluster,
            index: header.index,
            digest: header.digest,
            files,
        })
    }

    /// Reads a chunk of at most [`SNAPSHOT_CHUNK_BYTES`]. The result is empty at the end of the file. This call blocks.
    ///
    /// # Errors
    /// Returns a message for the requester.
    pub fn read(&self, request: &ChunkRequest) -> Result<Vec<u8>, StorageError> {
        let path = match &request.segment {
            None => match self.export(request.index, |rows| rows.read(request.from, SNAPSHOT_CHUNK_BYTES))? {
                Some(chunk) => return Ok(chunk),
                None => self.0.snapshots.path(request.index),
            },
            Some((stream, base)) => {
                // The name becomes part of a path, so accept only streams that are in the snapshot.
                let known = self.newest().is_some_and(|header| header.streams.contains_key(stream));
                if !known {
                    return Err(StorageError::UnknownStream {
                        index: request.index,
                        stream: stream.clone(),
                    });
                }
                streams::segment_path(&self.0.streams, stream, *base)
            }
        };
        let text = |error| StorageError::file(&path, error);
        let file = self.0.disk.open(&path).map_err(text)?;
        let mut bytes = vec![0; SNAPSHOT_CHUNK_BYTES];
        let read = file.read_at(&mut bytes, request.from).map_err(text)?;
        bytes.truncate(read);
        if request.segment.is_none() {
            self.0.read.lock().insert(request.index);
        }
        Ok(bytes)
    }
}

/// Returns the name of a segment in a snapshot's file listing.
fn segment_name(stream: &str, base: Offset) -> String {
    format!("{STREAMS_DIRECTORY}/{stream}/{:020}.segment", base.0)
}

/// Parses a name from a snapshot's file listing. Returns `Some(None)` for the snapshot file itself, and `None` for an
/// invalid name.
pub fn segment_of(name: &str) -> Option<Option<(String, Offset)>> {
    if name == SNAPSHOT_FILE {
        return Some(None);
    }
    let (stream, file) = name
        .strip_prefix(STREAMS_DIRECTORY)?
        .strip_prefix('/')?
        .split_once('/')?;
    let base = file.strip_suffix(".segment")?.parse().ok().map(Offset)?;
    (segment_name(stream, base) == name).then(|| Some((stream.to_owned(), base)))
}

fn failed(error: std::io::Error) -> StorageProblem {
    StorageProblem::Failed(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn snapshots_being_read_are_retained_within_limit() {
        let directory = tempfile::tempdir().expect("a directory");
        let disk = environment::real::environment().disk;
        let snapshot_store = SnapshotStore::open(disk, directory.path(), ClusterId(1)).expect("it opens");
        let last = (SNAPSHOTS_IN_USE_MAX + SNAPSHOTS_RETAINED + 2) as u64;
        let left_of = |read: &[u64]| {
            for index in 1..=last {
                std::fs::write(snapshot_store.directory().path(Index(index)), b"rows").expect("it can be written");
            }
            for index in read {
                let request = ChunkRequest {
                    index: Index(*index),
                    segment: None,
                    from: 0,
                };
                assert_eq!(snapshot_store.read(&request).expect("it can be read"), b"rows");
            }
            snapshot_store.retain_newest(SNAPSHOTS_RETAINED).expect("no I/O error");
            let left = snapshot_store.directory().list().expect("no I/O error");
            let old = left.into_iter().map(|index| index.0);
            old.filter(|index| *index <= last - SNAPSHOTS_RETAINED as u64)
                .collect::<Vec<_>>()
        };
        let at_the_limit: Vec<u64> = (1..=SNAPSHOTS_IN_USE_MAX as u64).collect();
        assert_eq!(left_of(&at_the_limit), at_the_limit);
        let past_it: Vec<u64> = (1..=SNAPSHOTS_IN_USE_MAX as u64 + 1).collect();
        assert_eq!(left_of(&past_it), past_it[1..], "the oldest snapshot is deleted");
        assert!(left_of(&[]).is_empty(), "the snapshots are no longer being read");
    }

    #[tokio::test]
    async fn pinned_snapshot_is_retained_until_replaced() {
        let directory = tempfile::tempdir().expect("a directory");
        let disk = environment::real::environment().disk;
        let snapshot_store = SnapshotStore::open(disk, directory.path(), ClusterId(1)).expect("it opens");
        let left = || {
            let left = snapshot_store.directory().list().expect("no I/O error");
            left.into_iter().map(|index| index.0).collect::<Vec<_>>()
        };
        for index in 1..=6 {
            std::fs::write(snapshot_store.directory().path(Index(index)), b"rows").expect("it can be written");
        }
        snapshot_store.pin(Some(Index(2))).expect("no I/O error");
        snapshot_store.retain_newest(SNAPSHOTS_RETAINED).expect("no I/O error");
        assert_eq!(left(), [2, 5, 6]);
        snapshot_store.pin(Some(Index(5))).expect("no I/O error");
        assert_eq!(left(), [5, 6]);
        snapshot_store.pin(None).expect("no I/O error");
        assert_eq!(left(), [5, 6], "it is one of the newest");
    }

    #[test]
    fn only_canonical_file_names_are_accepted() {
        let name = segment_name("ledger.transfers", Offset(12));
        assert_eq!(name, "streams/ledger.transfers/00000000000000000012.segment");
        assert_eq!(
            segment_of(&name),
            Some(Some(("ledger.transfers".to_owned(), Offset(12))))
        );
        assert_eq!(segment_of("snapshot"), Some(None));
        for problem in [
            "",
            "streams",
            "streams/a/12.segment",
            "streams/a/../00000000000000000012.segment",
            "../identity",
            "streams//00000000000000000012.segments",
        ] {
            assert_eq!(segment_of(problem), None, "{problem:?}");
        }
    }
}

//! One attempt to upload a snapshot. It continues the work of earlier attempts, by any node.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use environment::File;
use machine::Index;
use parking_lot::Mutex;
use store::snapshot::{Header, SegmentExtent};
use store::streams;
use tracing::info;

use super::check::Check;
use super::coverage::Coverage;
use super::progress::Task;
use super::reuse::Reusable;
use super::{UPLOAD_INTERVAL, Uploader};
use crate::backup::names::SegmentName;
use crate::backup::objects::Manifest;
use crate::backup::{Error, History, SnapshotName};
use crate::storage::error::StorageError;
use crate::storage::maintenance::SegmentHold;
use crate::storage::snapshots::FileSnapshot;

const CHUNK_BYTES: u64 = 4 << 20;
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The time for which the last requests are repeated. Another attempt would have to upload a row snapshot again.
const COMPLETION_TIME_MAX: Duration = Duration::from_secs(240);
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

/// The state that the attempts to upload one snapshot share.
pub(super) struct Attempts {
    /// The applied index at the first attempt, whose local snapshot the others can use.
    at_least: Index,
    /// The objects of other uploads that were read back.
    checked: BTreeSet<SegmentName>,
}

impl Attempts {
    pub fn new(at_least: Index) -> Attempts {
        Attempts {
            at_least,
            checked: BTreeSet::new(),
        }
    }

    /// Returns a number that grows for as long as the attempts get further.
    pub fn progress(&self) -> usize {
        self.checked.len()
    }
}

/// A state file or a stream segment of the snapshot.
struct Part {
    name: SegmentName,
    bytes: u64,
    /// The local file, unless a complete snapshot has the object.
    path: Option<PathBuf>,
}

impl Uploader {
    /// Returns the size of the state and of each stream's last segment, or `None` if the attempt has become obsolete.
    pub(super) async fn upload_snapshot(
        &self,
        coverage: &Coverage,
        attempts: &mut Attempts,
        is_full: bool,
    ) -> Result<Option<u64>, Error> {
        let history = coverage.history;
        let snapshots = self.bucket.snapshots(history).await?;
        let previous = snapshots.last().copied();

        if previous < coverage.snapshot {
            // The log task must see that snapshots have disappeared, before a new one hides that.
            self.progress.lock().is_listing_due = true;
            return Ok(None);
        }
        let reusable = self.reusable(history, &snapshots, is_full).await?;
        let mut hold = self.maintenance.hold_segments().await?;
        let at_least = attempts
            .at_least
            .max(coverage.run_start())
            .max(previous.map(|it| it.index).unwrap_or_default());
        let (header, files) = self.intact_snapshot(at_least).await?;
        let Some(name) = self.name_of(history, &header, previous) else {
            return Ok(None);
        };
        let rows = match files {
            Some(_) => None,
            None => Some(
                self.open(self.maintenance.snapshot_store().directory().path(header.index))
                    .await?,
            ),
        };
        let mut parts = self.parts(name, &header, files.as_deref(), &reusable);
        hold.restrict_to(
            self.streams
                .pin(parts.iter().filter_map(|part| part.path.clone()).collect()),
        );
        self.upload_parts(history, &mut parts, &reusable, attempts, hold)
            .await?;

        // This object comes last, because no later attempt can use it.
        let last_segments = header.streams.values().filter_map(|it| it.segments.last());
        let mut unshared_bytes: u64 = last_segments.map(|it| it.bytes).sum();
        if let Some((file, bytes)) = rows {
            self.upload_file(&name.key(history), file, bytes, Check::snapshot())
                .await?;
            unshared_bytes += bytes;
        } else if let Some(files) = files {
            let list = files.list.encode_snapshot(&files.header);
            self.progress.lock().uploaded_bytes += list.len() as u64;
            self.bucket.put(&name.key(history), list).await?;
            unshared_bytes += files.list.bytes();
        }
        let deadline = self.watch.now() + COMPLETION_TIME_MAX;
        loop {
            match self.complete(history, name, &parts, &snapshots).await {
                Ok(is_complete) => return Ok(is_complete.then_some(unshared_bytes)),
                Err(error) if error.is_transient() && self.watch.now() < deadline => {
                    self.progress.record(Task::UploadSnapshot, &Err(error))
                }
                Err(error) => {
                    attempts.checked.clear();
                    return Err(error);
                }
            }
            self.watch.environment.sleep(UPLOAD_INTERVAL).await;
        }
    }

    fn name_of(&self, history: History, header: &Header, previous: Option<SnapshotName>) -> Option<SnapshotName> {
        let summary = Some(self.watch.state.summary()).filter(|it| History::of(&it.catalog) == history)?;
        // A recovery has the survivor's log time. Restores compare epochs by this name, so it needs the real time.
        let is_stale = summary
            .catalog
            .cluster
            .members
            .recoveries
            .last()
            .is_some_and(|it| summary.time <= it.time);
        let earliest = previous.map(|it| it.time).or(is_stale.then(|| self.wall_time()));
        let name = SnapshotName {
            index: header.index,
            term: header.term,
            time: summary.time.max(earliest.unwrap_or_default()),
            upload: self.watch.environment.chance.next_u64(),
        };
        Some(previous.map_or(name, |previous| name.superseding(previous)))
    }

    fn parts(
        &self,
        snapshot: SnapshotName,
        header: &Header,
        files: Option<&FileSnapshot>,
        reusable: &Reusable,
    ) -> Vec<Part> {
        let mut parts = Vec::new();
        let mut add = |name: SegmentName, bytes, path| {
            parts.push(match self.shared_object(reusable, &name, bytes) {
                Some(name) => Part {
                    name,
                    bytes,
                    path: None,
                },
                None => Part {
                    name,
                    bytes,
                    path: Some(path),
                },
            })
        };
        if let Some(files) = files {
            files.list.files.iter().for_each(|file| {
                add(
                    SegmentName::of_state_file(file, snapshot),
                    file.bytes,
                    files.path_of(file),
                )
            });
        }
        for (stream, extent) in &header.streams {
            for segment in &extent.segments {
                let name = SegmentName::of_segment(stream, segment, snapshot);
                add(name.clone(), segment.bytes, self.segment_path(&name));
            }
        }
        parts
    }

    async fn upload_parts(
        &self,
        history: History,
        parts: &mut [Part],
        reusable: &Reusable,
        attempts: &mut Attempts,
        hold: SegmentHold,
    ) -> Result<(), Error> {
        let shared = parts
            .iter()
            .filter(|part| part.path.is_none())
            .map(|part| (part.name.clone(), part.bytes))
            .collect();
        let total_bytes: u64 = parts
            .iter()
            .filter(|part| part.path.is_some())
            .map(|part| part.bytes)
            .sum();
        let (started, mut reported, mut done_bytes) = (self.watch.now(), self.watch.now(), 0);
        for Part { name, bytes, path } in parts {
            let (Some(path), bytes) = (path.take(), *bytes) else {
                continue;
            };
            if let Some(resumed) = self.resumed_object(reusable, name, &mut attempts.checked).await? {
                *name = resumed;
            } else {
                // Later snapshots would refer to a corrupt copy too. The state files have just been verified.
                if !name.is_state_file() && !self.holds(path.clone(), name, bytes).await? {
                    let error =
                        std::io::Error::other("it does not match the snapshot; run `seachange verify` on this node");
                    return Err(StorageError::file(&path, error).into());
                }
                self.upload_file(
                    &name.key(history),
                    self.open(path.clone()).await?.0,
                    bytes,
                    Check::digest(name.digest),
                )
                .await?;
            }
            hold.release(&path);
            done_bytes += bytes;
            self.progress.lock().upload = Some((done_bytes, total_bytes));
            if self.watch.now() >= reported + REPORT_INTERVAL {
                reported = self.watch.now();
                let seconds_left =
                    (reported - started).as_secs().saturating_mul(total_bytes - done_bytes) / done_bytes.max(1);
                info!(
                    done_bytes,
                    total_bytes, seconds_left, "uploading a snapshot to the backup"
                );
            }
        }
        drop(hold);
        self.check_shared(history, shared, &mut attempts.checked).await
    }

    /// Checks the objects, and writes the manifest. `before` are the snapshots from which the attempt started.
    async fn complete(
        &self,
        history: History,
        name: SnapshotName,
        parts: &[Part],
        before: &[SnapshotName],
    ) -> Result<bool, Error> {
        // A restarted node continues the log after the newest snapshot, so the log before it must be uploaded first.
        let is_log_behind = || self.progress.coverage().is_some_and(|it| it.tail < Some(name.index));
        while is_log_behind() && self.progress.lock().is_uploader {
            self.watch.environment.sleep(POLL_INTERVAL).await;
        }
        let sizes = self.bucket.segments(history).await?;
        let now = self.bucket.snapshots(history).await?;
        // A failed request may have written the manifest.
        if !now.contains(&name) {
            // After a later snapshot, retention deletes unfinished uploads. It deletes shared objects after their manifests.
            let donors = if parts.iter().any(|part| part.name.is_state_file()) {
                2
            } else {
                1
            };
            if is_log_behind()
                || now.last() != before.last()
                || before.iter().rev().take(donors).any(|it| !now.contains(it))
            {
                return Ok(false);
            }
            for Part { name, bytes, .. } in parts {
                if !self.has_size(sizes.get(name), *bytes) || self.is_known_bad(&name.key(history)) {
                    return Err(Error::damaged(&name.key(history), "it has changed since its upload"));
                }
            }
            let manifest = Manifest {
                segments: parts.iter().map(|part| part.name.clone()).collect(),
            };
            self.bucket.put(&name.manifest_key(history), manifest.sealed()).await?;
        }
        self.progress.update(history, |coverage| coverage.add_snapshot(name));
        info!(index = %name.index, "uploaded a snapshot to the backup");
        Ok(true)
    }

    /// Returns a snapshot whose rows match its digest, with its files if it has any.
    async fn intact_snapshot(&self, at_least: Index) -> Result<(Arc<Header>, Option<Arc<FileSnapshot>>), StorageError> {
        let header = self.maintenance.snapshot(at_least).await?;
        if let Ok(files) = self.check_snapshot(header.index).await {
            return Ok((header, files));
        }
        // The snapshot may share the damage with the state.
        if self.maintenance.usage().is_some() {
            self.maintenance.scan().await?;
        }
        let header = self.maintenance.create().await?;
        let files = self.check_snapshot(header.index).await?;
        Ok((header, files))
    }

    async fn check_snapshot(&self, index: Index) -> Result<Option<Arc<FileSnapshot>>, StorageError> {
        let snapshot_store = self.maintenance.snapshot_store().clone();
        let files = snapshot_store.files(index);
        self.maintenance
            .work("backup check", move || Ok(snapshot_store.directory().check(index)?))
            .await?;
        Ok(files)
    }

    pub(super) fn segment_path(&self, name: &SegmentName) -> PathBuf {
        streams::segment_path(
            &self.maintenance.lifecycle().data().join("streams"),
            &name.stream,
            name.base,
        )
    }

    /// Returns whether a local file starts with the contents of an object of `bytes` bytes.
    pub(super) async fn holds(&self, path: PathBuf, name: &SegmentName, bytes: u64) -> Result<bool, Error> {
        let contents = SegmentExtent {
            base: name.base,
            bytes,
            digest: name.digest,
        };
        let disk = self.watch.environment.disk.clone();
        Ok(self
            .maintenance
            .work("backup check", move || Ok(streams::holds(&*disk, &path, &contents)?))
            .await?)
    }

    /// Returns a local file and its size.
    pub(super) async fn open(&self, path: PathBuf) -> Result<(Arc<dyn File>, u64), Error> {
        let disk = self.watch.environment.disk.clone();
        let open = move || {
            let opened = disk
                .open(&path)
                .and_then(|file| file.len().map(|bytes| (Arc::from(file), bytes)));
            opened.map_err(|error| StorageError::file(&path, error))
        };
        Ok(self.maintenance.work("backup open", open).await?)
    }

    /// Uploads the first `bytes` bytes of a file. The object appears only if they pass the check.
    pub(super) async fn upload_file(
        &self,
        key: &str,
        file: Arc<dyn File>,
        bytes: u64,
        check: Check,
    ) -> Result<(), Error> {
        let check = Arc::new(Mutex::new(check));
        let chunk_at = |at: u64| {
            let (file, check, is_low) = (file.clone(), check.clone(), self.disk_space.is_low());
            let read = move || {
                // The upload keeps trimmed segments from being deleted, and serving comes first.
                if is_low {
                    return Err(std::io::Error::other("the node's disk is almost full").into());
                }
                let wanted = (bytes - at).min(CHUNK_BYTES) as usize;
                let chunk = file.read_vec_at(wanted, at)?;
                if chunk.len() < wanted {
                    return Err(std::io::Error::from(ErrorKind::UnexpectedEof).into());
                }
                check.lock().update(&chunk, at + wanted as u64 == bytes)?;
                Ok(chunk)
            };
            async move { Ok(self.maintenance.work("backup read", read).await?) }
        };
        self.bucket.upload(key, bytes, chunk_at).await?;
        self.progress.lock().uploaded_bytes += bytes;
        Ok(())
    }
}

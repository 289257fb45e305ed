//! Uploads a snapshot at the start, after a gap, periodically, and when the log since the last one is as large as it.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use environment::File;
use machine::{Index, Offset};
use store::snapshot::{Header, SegmentExtent};
use store::streams;
use tracing::info;

use crate::storage::snapshots::FileSnapshot;

use super::coverage::Coverage;
use super::{UPLOAD_INTERVAL, Uploader};
use crate::backup::names::SegmentName;
use crate::backup::objects::Manifest;
use crate::backup::{Error, History, SnapshotName};
use crate::storage::error::StorageError;

const CHUNK_BYTES: u64 = 4 << 20;
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(30);

/// The uploaded segments that a new snapshot can refer to, by stream, base offset and digest.
pub(super) type Reusable = BTreeMap<(String, Offset, u128), SegmentName>;

pub(super) async fn run(uploader: Uploader) {
    let (mut delay, mut last_bytes, mut due_at) = (POLL_INTERVAL, 0, None);
    while uploader.watch.pause(delay).await {
        let coverage = uploader
            .progress
            .coverage()
            .filter(|_| uploader.progress.lock().is_uploader);
        let result = match coverage.filter(|coverage| uploader.is_snapshot_due(coverage, last_bytes)) {
            Some(coverage) => {
                // A retry reuses the local snapshot of the first attempt.
                let at_least = *due_at.get_or_insert(uploader.watch.state.applied.get());
                let uploaded = uploader
                    .upload_snapshot(&coverage, at_least.max(coverage.run_start()))
                    .await;
                uploaded.map(|bytes| last_bytes = bytes)
            }
            None => Ok(()),
        };
        uploader.progress.record("upload a snapshot", &result);
        (delay, due_at) = match result {
            Ok(()) => (POLL_INTERVAL, None),
            Err(_) => ((delay * 2).clamp(UPLOAD_INTERVAL, RETRY_DELAY_MAX), due_at),
        };
    }
}

impl Uploader {
    /// `last_bytes` is the size of the objects that this node's last upload could not share with the next.
    fn is_snapshot_due(&self, coverage: &Coverage, last_bytes: u64) -> bool {
        let Some(newest) = coverage.snapshot.filter(|_| !coverage.lacks_snapshot()) else {
            return coverage.tail.is_some();
        };
        let age = Duration::from_millis(self.watch.state.time().0.saturating_sub(newest.time.0));
        let snapshot_bytes = last_bytes.max(self.maintenance.snapshot_store().created_bytes());
        let is_large = coverage.log_bytes >= snapshot_bytes.max(self.options.snapshot_log_bytes_min);
        self.watch.state.applied.get() > newest.index && (is_large || age >= self.options.snapshot_interval)
    }

    /// Uploads a snapshot at `at_least` or later. Returns the size of its file and of each stream's last segment.
    async fn upload_snapshot(&self, coverage: &Coverage, at_least: Index) -> Result<u64, Error> {
        let history = coverage.history;
        let mut stored = self.bucket.snapshots(history).await?;
        let previous = stored.pop();
        let reusable = self.reusable_segments(history, previous).await?;
        let held_segments = self.maintenance.hold_segments().await?;
        let (header, files) = self.intact_snapshot(at_least).await?;
        let donor = stored.pop().filter(|_| files.is_some());
        let summary = self.watch.state.summary();
        if History::of(&summary.catalog) != history {
            return Ok(0);
        }
        let name = SnapshotName {
            index: header.index,
            term: header.term,
            time: summary.time,
            upload: self.watch.environment.chance.next_u64(),
        };
        let name = previous.map_or(name, |previous| name.superseding(previous));
        let mut manifest = Manifest::default();
        let mut unshared_bytes = if let Some(files) = files {
            let reusable = self.reusable_files(history, donor, &reusable).await?;
            manifest.segments = self.upload_state(history, name, &files, &reusable).await?;
            files.list.bytes()
        } else {
            let path = self.maintenance.snapshot_store().directory().path(header.index);
            self.upload_file(&name.key(history), path, None).await?
        };
        for (stream, extent) in &header.streams {
            for segment in &extent.segments {
                let stored = match reusable.get(&(stream.clone(), segment.base, segment.digest)) {
                    Some(stored) => stored.clone(),
                    None => self.upload_segment(history, name, stream, *segment).await?,
                };
                manifest.segments.push(stored);
            }
            unshared_bytes += extent.segments.last().map_or(0, |segment| segment.bytes);
        }
        drop(held_segments);
        // A restarted node continues the log after the newest snapshot, so the log before it must be uploaded first.
        let is_log_behind = || self.progress.coverage().is_some_and(|it| it.tail < Some(name.index));
        while is_log_behind() && self.progress.lock().is_uploader {
            self.watch.environment.sleep(POLL_INTERVAL).await;
        }
        // Retention deletes older snapshots first.
        let expired = match donor.or(previous) {
            Some(previous) => !self.bucket.snapshots(history).await?.contains(&previous),
            None => false,
        };
        if expired || is_log_behind() {
            // Retention may have deleted the reused segments. The next attempt starts from the current manifest.
            return Ok(unshared_bytes);
        }
        self.bucket.put(&name.manifest_key(history), manifest.sealed()).await?;
        self.progress.update(history, |coverage| coverage.add_snapshot(name));
        info!(index = %name.index, "uploaded a snapshot to the backup");
        Ok(unshared_bytes)
    }

    /// Returns the segments of a manifest that still exist, and are encrypted with the current key. Retention
    /// may delete any other segment at any time, so its existence alone is no reason to refer to it.
    pub(super) async fn reusable_segments(
        &self,
        history: History,
        newest: Option<SnapshotName>,
    ) -> Result<Reusable, Error> {
        let Some(newest) = newest else {
            return Ok(Reusable::new());
        };
        let mut segments = match self.bucket.manifest(history, newest).await {
            Ok(manifest) => manifest.segments,
            Err(error) if error.is_transient() => return Err(error),
            Err(_) => Vec::new(),
        };
        let mut existing = self.bucket.segments(history).await?;
        existing.sort_unstable();
        segments.retain(|segment| existing.binary_search(segment).is_ok());
        let mut outdated = BTreeSet::new();
        for segment in SegmentName::first_of_each_upload(&segments) {
            match self.bucket.has_current_key(&segment.key(history)).await {
                Ok(true) => {}
                Err(error) if error.is_transient() => return Err(error),
                Ok(false) | Err(_) => outdated.extend([segment.upload]),
            }
        }
        segments.retain(|segment| !outdated.contains(&segment.upload));
        let entry = |segment: SegmentName| (segment.contents(), segment);
        Ok(segments.into_iter().map(entry).collect())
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

    async fn upload_segment(
        &self,
        history: History,
        snapshot: SnapshotName,
        stream: &str,
        segment: SegmentExtent,
    ) -> Result<SegmentName, Error> {
        let path = streams::segment_path(
            &self.maintenance.lifecycle().data().join("streams"),
            stream,
            segment.base,
        );
        // Later snapshots would refer to a corrupt copy too, so verify the segment first.
        let (disk, checked) = (self.watch.environment.disk.clone(), path.clone());
        let check = move || Ok(streams::holds(&*disk, &checked, &segment)?);
        if !self.maintenance.work("backup check", check).await? {
            let error = std::io::Error::other("it does not match the snapshot; run `seachange verify` on this node");
            return Err(StorageError::file(&path, error).into());
        }
        let name = SegmentName {
            stream: stream.to_owned(),
            base: segment.base,
            digest: segment.digest,
            index: snapshot.index,
            upload: snapshot.upload,
        };
        self.upload_file(&name.key(history), path, Some(segment.bytes)).await?;
        Ok(name)
    }

    /// Uploads the first `bytes` bytes of a file, or all of it. Returns the size of the object.
    pub(super) async fn upload_file(&self, key: &str, path: PathBuf, bytes: Option<u64>) -> Result<u64, Error> {
        let disk = self.watch.environment.disk.clone();
        let open = move || {
            let opened = disk
                .open(&path)
                .and_then(|file| Ok((file.len()?, Arc::<dyn File>::from(file))));
            opened.map_err(|error| StorageError::file(&path, error))
        };
        let (length, file) = self.maintenance.work("backup open", open).await?;
        let bytes = bytes.unwrap_or(length);
        let chunk_at = |at: u64| {
            let (file, is_low) = (file.clone(), self.disk_space.is_low());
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
                Ok(chunk)
            };
            async move { Ok(self.maintenance.work("backup read", read).await?) }
        };
        self.bucket.upload(key, bytes, chunk_at).await?;
        self.progress.lock().uploaded_bytes += bytes;
        Ok(bytes)
    }
}

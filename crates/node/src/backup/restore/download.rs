//! Downloads a snapshot and its stream segments, and verifies them. Files that are already complete are kept. The functions
//! block while they use the disk.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use environment::objects::ObjectError;
use environment::{Disk, File};
use futures::{StreamExt, TryStreamExt};
use machine::Offset;
use store::snapshot::{Header, Reader, SegmentExtent};
use store::state::files::StateFile;
use store::streams;

use crate::backup::error::conclusive;
use crate::backup::names::SegmentName;
use crate::backup::{Bucket, Error, History, SnapshotName};
use crate::lifecycle::restore::RestoreEvent;
use crate::storage::error::StorageError;

const CONCURRENT_DOWNLOADS: usize = 4;

/// The download of one snapshot. It identifies objects by their contents, so it can use those of other snapshots.
pub(super) struct Downloader<'a> {
    bucket: &'a Bucket,
    history: History,
    snapshot: SnapshotName,
    /// The objects by stream and base offset.
    objects: BTreeMap<(String, Offset), Vec<SegmentName>>,
    on_event: &'a (dyn Fn(RestoreEvent) + Sync),
    done_bytes: AtomicU64,
    total_bytes: u64,
}

/// A new file that is written sequentially.
struct Output<'a> {
    file: Box<dyn File>,
    path: &'a Path,
    bytes: u64,
}

impl<'a> Output<'a> {
    fn create(disk: &dyn Disk, path: &'a Path) -> Result<Output<'a>, Error> {
        remove(disk, path)?;
        Ok(Output {
            file: disk.create_new(path).map_err(|error| StorageError::file(path, error))?,
            path,
            bytes: 0,
        })
    }

    fn append(&mut self, chunk: &[u8]) -> Result<(), Error> {
        self.file
            .write_all_at(chunk, self.bytes)
            .map_err(|error| StorageError::file(self.path, error))?;
        self.bytes += chunk.len() as u64;
        Ok(())
    }
}

pub(super) fn remove(disk: &dyn Disk, path: &Path) -> std::io::Result<()> {
    if disk.exists(path)? {
        disk.remove_file(path)
    } else {
        Ok(())
    }
}

/// Creates a directory, or deletes those of its entries that are not in `kept`.
pub(super) fn retain(disk: &dyn Disk, directory: &Path, kept: &BTreeSet<PathBuf>) -> std::io::Result<()> {
    disk.create_dir_all(directory)?;
    let mut others = disk.list(directory)?.into_iter().filter(|it| !kept.contains(&it.path));
    others.try_for_each(|it| {
        if it.is_dir {
            disk.remove_dir_all(&it.path)
        } else {
            disk.remove_file(&it.path)
        }
    })
}

impl<'a> Downloader<'a> {
    pub fn new(
        bucket: &'a Bucket,
        history: History,
        snapshot: SnapshotName,
        names: Vec<SegmentName>,
        on_event: &'a (dyn Fn(RestoreEvent) + Sync),
    ) -> Downloader<'a> {
        let mut objects = BTreeMap::<_, Vec<_>>::new();
        names
            .into_iter()
            .for_each(|name| objects.entry((name.stream.clone(), name.base)).or_default().push(name));
        Downloader {
            bucket,
            history,
            snapshot,
            objects,
            on_event,
            done_bytes: AtomicU64::new(0),
            total_bytes: 0,
        }
    }

    fn disk(&self) -> &'a dyn Disk {
        &*self.bucket.environment().disk
    }

    fn advance(&self, bytes: u64) {
        let done = self.done_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        (self.on_event)(RestoreEvent::Progress {
            step: "downloading the snapshot",
            done,
            total: self.total_bytes,
        });
    }

    /// Downloads the snapshot and its state files, in place of anything else in `directory`. Returns the snapshot's path.
    pub async fn snapshot(&mut self, directory: &Path) -> Result<(PathBuf, Reader), Error> {
        let (disk, path, partial) = (
            self.disk(),
            directory.join(self.snapshot.to_string()),
            directory.join("partial"),
        );
        if Reader::open(disk, &path).is_err() {
            retain(disk, directory, &BTreeSet::new())?;
            self.total_bytes = self.bucket.snapshot_bytes(self.history, self.snapshot).await?;
            let mut output = Output::create(disk, &partial)?;
            let mut write = |chunk: &[u8]| output.append(chunk).map(|()| self.advance(chunk.len() as u64));
            self.bucket
                .read_snapshot(self.history, self.snapshot, &mut write)
                .await?;
            output.file.sync_data()?;
            disk.rename(&partial, &path)?;
        }
        let reader =
            Reader::open(disk, &path).map_err(|error| Error::damaged(&self.snapshot.key(self.history), error))?;
        let segments = reader.header().streams.values().flat_map(|extent| &extent.segments);
        let sizes = segments
            .map(|segment| segment.bytes)
            .chain(reader.files().map(|list| list.bytes()));
        (self.done_bytes, self.total_bytes) = (AtomicU64::new(0), sizes.fold(0, u64::saturating_add));
        self.state_files(&reader, &path).await?;
        Ok((path, reader))
    }

    /// Downloads the files of the snapshot at `path`, if it has any. Returns their size.
    pub async fn state_files(&self, reader: &Reader, path: &Path) -> Result<u64, Error> {
        let Some(list) = reader.files() else { return Ok(0) };
        let directory = &list.directory(path);
        for name in store::state::files::DIRECTORIES {
            self.disk().create_dir_all(&directory.join(name))?;
        }
        let download = |file: StateFile| async move {
            self.fetch(
                SegmentName::of_state_file(&file, self.snapshot),
                file.bytes,
                &directory.join(&file.name),
            )
            .await
        };
        futures::stream::iter(list.files.clone())
            .map(download)
            .buffer_unordered(CONCURRENT_DOWNLOADS)
            .try_collect::<()>()
            .await?;
        store::durable::sync_tree(self.disk(), directory)?;
        Ok(list.bytes())
    }

    /// Makes `directory` contain the segments of `header`, except those that are lost. Returns the digests of those.
    pub async fn segments(&self, header: &Header, directory: &Path) -> Result<Vec<u128>, Error> {
        header
            .streams
            .keys()
            .try_for_each(|stream| streams::check_name(stream))?;
        retain(
            self.disk(),
            directory,
            &header.streams.keys().map(|stream| directory.join(stream)).collect(),
        )?;
        let mut wanted = Vec::new();
        for (stream, extent) in &header.streams {
            let path = |segment: &SegmentExtent| streams::segment_path(directory, stream, segment.base);
            retain(
                self.disk(),
                &directory.join(stream),
                &extent.segments.iter().map(path).collect(),
            )?;
            wanted.extend(
                extent
                    .segments
                    .iter()
                    .map(|it| (SegmentName::of_segment(stream, it, self.snapshot), it.bytes, path(it))),
            );
        }
        let download = |(name, bytes, path): (SegmentName, u64, PathBuf)| async move {
            match self.fetch(name.clone(), bytes, &path).await {
                Err(error) if error.is_loss() => {
                    (self.on_event)(RestoreEvent::Notice(format!("warning: {error}")));
                    Ok(Some(name.digest))
                }
                fetched => fetched.map(|()| None),
            }
        };
        let lost: Vec<_> = futures::stream::iter(wanted)
            .map(download)
            .buffer_unordered(CONCURRENT_DOWNLOADS)
            .try_collect()
            .await?;
        Ok(lost.into_iter().flatten().collect())
    }

    /// Writes and syncs a file with the contents of `wanted`. A later upload of a growing segment also starts with them.
    async fn fetch(&self, wanted: SegmentName, bytes: u64, path: &Path) -> Result<(), Error> {
        let (disk, base, digest) = (self.disk(), wanted.base, wanted.digest);
        if streams::holds(disk, path, &SegmentExtent { base, bytes, digest })? {
            let file = disk.open(path)?;
            file.set_len(bytes)?;
            self.advance(bytes);
            return Ok(file.sync_data()?);
        }
        let mut names = self
            .objects
            .get(&(wanted.stream.clone(), base))
            .cloned()
            .unwrap_or_default();
        names.retain(|name| name.digest == digest || (!name.is_state_file() && name.index > wanted.index));
        names.sort_by_key(|name| {
            (
                name.index > wanted.index,
                name.upload != wanted.upload,
                Reverse(name.index),
            )
        });
        let mut errors = Vec::new();
        for name in names {
            let mut output = Output::create(disk, path)?;
            let mut write = |chunk: &[u8]| output.append(chunk).map(|()| self.advance(chunk.len() as u64));
            let Err(error) = conclusive(
                self.bucket
                    .read_prefix(&name.key(self.history), bytes, digest, &mut write)
                    .await,
            )?
            else {
                errors.iter().for_each(|error| {
                    (self.on_event)(RestoreEvent::Notice(format!("warning: {error}; using another copy")))
                });
                return Ok(output.file.sync_data()?);
            };
            errors.push(error);
        }
        remove(disk, path)?;
        // The end of a missing object's name is unknown.
        let key = format!(
            "{}-*",
            wanted.key(self.history).rsplitn(3, '-').last().unwrap_or_default()
        );
        Err(errors.into_iter().min_by_key(Error::is_loss).unwrap_or(Error::Object {
            key,
            error: ObjectError::NotFound,
        }))
    }
}

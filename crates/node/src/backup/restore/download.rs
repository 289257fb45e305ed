//! Downloads a snapshot and its stream segments, and verifies them. The functions block while they use the disk.

use std::collections::BTreeMap;
use std::path::Path;

use futures::{StreamExt, TryStreamExt};
use store::snapshot::{Header, Reader, SegmentExtent};
use store::state::files::{self, StateFile};
use store::streams;

use crate::backup::names::SegmentName;
use crate::backup::{Bucket, Error, History, SnapshotName};

const CONCURRENT_DOWNLOADS: usize = 4;

/// Downloads a snapshot to `path`, with its state files, and opens it. The rows are verified when they are read.
pub(super) async fn snapshot(
    bucket: &Bucket,
    history: History,
    name: SnapshotName,
    path: &Path,
) -> Result<Reader, Error> {
    let key = name.key(history);
    bucket.download(&key, path).await?;
    let reader = Reader::open(&*bucket.environment().disk, path).map_err(|error| Error::damaged(&key, error))?;
    let header = reader.header();
    if (header.cluster, header.index, header.term) != (history.cluster, name.index, name.term) {
        return Err(Error::damaged(&key, "its header does not match its name"));
    }
    state_files(bucket, history, name, &reader, path).await?;
    Ok(reader)
}

/// Downloads and verifies the files of the snapshot at `path`, if it has any. Returns their size.
pub(super) async fn state_files(
    bucket: &Bucket,
    history: History,
    name: SnapshotName,
    reader: &Reader,
    path: &Path,
) -> Result<u64, Error> {
    let Some(list) = reader.files() else {
        return Ok(0);
    };
    let stored = bucket.manifest(history, name).await?.segments.into_iter();
    let stored: BTreeMap<_, _> = stored.map(|it| (it.contents(), it)).collect();
    let directory = list.directory(path);
    files::assemble(&directory, &[])?;
    let download = |file: StateFile| {
        let (object, path) = (
            stored.get(&SegmentName::of_state_file(&file, name).contents()),
            directory.join(&file.name),
        );
        async move {
            let key = object
                .ok_or_else(|| Error::damaged(&name.manifest_key(history), "it omits a state file"))?
                .key(history);
            bucket.download(&key, &path).await?;
            file.verify(&path).map_err(|error| match error.kind() {
                std::io::ErrorKind::InvalidData => {
                    Error::damaged(&key, "it does not match the checksum in its snapshot")
                }
                _ => error.into(),
            })
        }
    };
    futures::stream::iter(list.files.clone())
        .map(download)
        .buffered(CONCURRENT_DOWNLOADS)
        .try_collect::<()>()
        .await?;
    store::durable::sync_tree(&*bucket.environment().disk, &directory)?;
    Ok(list.bytes())
}

/// Returns the object of each segment in `header`.
pub(super) async fn segment_names(
    bucket: &Bucket,
    history: History,
    snapshot: SnapshotName,
    header: &Header,
) -> Result<Vec<(SegmentName, SegmentExtent)>, Error> {
    let stored = bucket.manifest(history, snapshot).await?.segments.into_iter();
    let mut stored: BTreeMap<_, _> = stored.map(|it| (it.contents(), it)).collect();
    let mut names = Vec::new();
    for (stream, extent) in &header.streams {
        for segment in &extent.segments {
            let name = stored.remove(&(stream.clone(), segment.base, segment.digest));
            let omitted = || {
                Error::damaged(
                    &snapshot.manifest_key(history),
                    format!("it omits a segment of {stream}"),
                )
            };
            names.push((name.ok_or_else(omitted)?, *segment));
        }
    }
    Ok(names)
}

/// Downloads one segment to `path`.
pub(super) async fn segment(bucket: &Bucket, key: &str, extent: SegmentExtent, path: &Path) -> Result<(), Error> {
    bucket.download(key, path).await?;
    if streams::holds(&*bucket.environment().disk, path, &extent)? {
        Ok(())
    } else {
        Err(Error::damaged(key, "it does not match the digest in its snapshot"))
    }
}

/// Downloads all segments of a snapshot into the new streams directory `directory`, durably.
pub(super) async fn segments(
    bucket: &Bucket,
    history: History,
    snapshot: SnapshotName,
    header: &Header,
    directory: &Path,
) -> Result<(), Error> {
    let disk = &*bucket.environment().disk;
    // This rejects any stream name that is not safe in a path.
    streams::missing(disk, directory, &header.streams)?;
    disk.create_dir_all(directory)?;
    for stream in header.streams.keys() {
        disk.create_dir_all(&directory.join(stream))?;
    }
    let download = |(name, extent): (SegmentName, SegmentExtent)| async move {
        let path = streams::segment_path(directory, &name.stream, name.base);
        segment(bucket, &name.key(history), extent, &path).await
    };
    let names = futures::stream::iter(segment_names(bucket, history, snapshot, header).await?);
    names
        .map(download)
        .buffered(CONCURRENT_DOWNLOADS)
        .try_collect::<()>()
        .await?;
    Ok(store::durable::sync_tree(disk, directory)?)
}

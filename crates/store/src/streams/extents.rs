//! Lists stream segments for a snapshot, and moves segments into place when a snapshot is installed.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use environment::{Disk, File};
use machine::Offset;
use xxhash_rust::xxh3::Xxh3Default;

use super::segment::{self, Segment, path};
use super::{Error, Streams, check_name, trim};
use crate::durable;
use crate::limits::STREAM_READ_BYTES;
use crate::snapshot::{SegmentExtent, StreamExtent};

/// A cache of digests of unchanged segments, so that each segment is read only once across snapshots.
#[derive(Debug, Default)]
pub struct KnownDigests(BTreeMap<PathBuf, (u64, u128)>);

/// A point-in-time list of the live segments of all streams, with their lengths. No segment is deleted while a listing
/// exists ([`Streams::remove_trimmed`]).
#[derive(Debug, Clone, Default)]
pub struct Listing {
    streams: BTreeMap<String, Listed>,
    _guard: Arc<()>,
}

#[derive(Debug, Clone, Default)]
struct Listed {
    end: Offset,
    /// The offset after the last offloaded segment.
    offloaded_end: Offset,
    /// Base offset, path and valid length in bytes of each segment.
    segments: Vec<(Offset, PathBuf, u64)>,
}

impl Streams {
    /// Lists the current segments, except those that trimming is about to delete. Buffered data is not included, so
    /// flush first.
    #[must_use]
    pub fn listing(&self) -> Listing {
        let streams = self.shared.streams.read();
        let listed = streams.iter().map(|(name, shared_stream)| {
            let extent = shared_stream.extent.read();
            let gone = trim::obsolete_count(&extent.segments, extent.start, extent.end);
            let segments = extent.segments.iter().skip(gone);
            let segments = segments.map(|segment| (segment.base, segment.path.clone(), segment.bytes));
            let listed = Listed {
                end: extent.end,
                offloaded_end: extent.offloaded_end(),
                segments: segments.collect(),
            };
            (name.clone(), listed)
        });
        Listing {
            streams: listed.collect(),
            _guard: self.listed.clone(),
        }
    }
}

impl Listing {
    /// Returns the listed segments that are not offloaded, with their digests. Blocks while it reads and verifies those
    /// that are not in `known`. Verification is necessary because a node treats any segment with a matching digest as
    /// valid.
    ///
    /// # Errors
    /// See [`Listing::check`].
    pub fn extents(&self, disk: &dyn Disk, known: &mut KnownDigests) -> Result<BTreeMap<String, StreamExtent>, Error> {
        let mut streams = BTreeMap::new();
        for (name, listed) in &self.streams {
            let mut extent = StreamExtent {
                end: listed.end,
                segments: Vec::with_capacity(listed.segments.len()),
            };
            for (base, end, path, bytes) in listed.segments().skip_while(|(base, ..)| *base < listed.offloaded_end) {
                let digest = match known.0.get(path) {
                    Some((of, digest)) if *of == bytes => *digest,
                    Some(_) | None => {
                        let digest = digest_of(disk.open(path), path, bytes)?
                            .ok_or_else(|| Error::damaged(path, bytes, "the file has been truncated"))?;
                        check_segment(disk, base, end, path, bytes)?;
                        digest
                    }
                };
                known.0.insert(path.to_owned(), (bytes, digest));
                extent.segments.push(SegmentExtent { base, bytes, digest });
            }
            streams.insert(name.clone(), extent);
        }
        let listed = self.streams.values().flat_map(|listed| &listed.segments);
        let listed: BTreeSet<&PathBuf> = listed.map(|(_, path, _)| path).collect();
        known.0.retain(|path, _| listed.contains(path));
        Ok(streams)
    }

    /// Rereads all segments and verifies every batch. This call blocks.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn check(&self, disk: &dyn Disk) -> Result<(), Error> {
        for listed in self.streams.values() {
            for (base, end, path, bytes) in listed.segments() {
                check_segment(disk, base, end, path, bytes)?;
            }
        }
        Ok(())
    }
}

impl Listed {
    /// Returns the base offset, exclusive end offset, path and valid length of each segment.
    fn segments(&self) -> impl Iterator<Item = (Offset, Offset, &Path, u64)> {
        let ends = self.segments.iter().skip(1).map(|(base, _, _)| *base).chain([self.end]);
        let segments = self.segments.iter().zip(ends);
        segments.map(|((base, path, bytes), end)| (*base, end, path.as_path(), *bytes))
    }
}

/// Rereads a segment from the device, and verifies every batch.
pub(super) fn check_segment(
    disk: &dyn Disk,
    base: Offset,
    end: Offset,
    path: &Path,
    bytes: u64,
) -> Result<Segment, Error> {
    let file = disk.open_uncached(path).map_err(Error::disk(path))?;
    let (found, reached) = segment::scan(&*file, path, base, end)?;
    if reached != end || found.bytes != bytes {
        let detail = format!("the segment ends before event {reached}, but should continue to event {end}");
        return Err(Error::damaged(path, found.bytes, detail));
    }
    Ok(found)
}

/// Returns the path of a segment under the streams directory.
#[must_use]
pub fn segment_path(directory: &Path, stream: &str, base: Offset) -> PathBuf {
    path(&directory.join(stream), base)
}

/// Returns the segments in `wanted` that are absent from `directory` or have different contents. This call blocks.
///
/// # Errors
/// [`Error::Disk`], [`Error::Name`].
pub fn missing(
    disk: &dyn Disk,
    directory: &Path,
    wanted: &BTreeMap<String, StreamExtent>,
) -> Result<Vec<(String, SegmentExtent)>, Error> {
    let mut missing = Vec::new();
    for (stream, extent) in wanted {
        check_name(stream)?;
        for segment in &extent.segments {
            if !holds(disk, &segment_path(directory, stream, segment.base), segment)? {
                missing.push((stream.clone(), *segment));
            }
        }
    }
    Ok(missing)
}

/// Makes `directory` contain exactly the segments in `wanted`. Missing segments are moved from the directory `from`,
/// which has the same layout. The call blocks, and is safe to repeat after a crash.
///
/// `synced` lists the data that is known to be durable in `directory`. Any other retained bytes are rewritten, because
/// a failed fsync may have left them in the page cache only. Segments in `from` must be durable.
///
/// # Errors
/// [`Error::Disk`], [`Error::Name`], or [`Error::Damaged`] if a segment is in neither directory.
pub fn place(
    disk: &dyn Disk,
    directory: &Path,
    wanted: &BTreeMap<String, StreamExtent>,
    from: &Path,
    synced: &BTreeMap<String, StreamExtent>,
) -> Result<(), Error> {
    disk.create_dir_all(directory).map_err(Error::disk(directory))?;
    durable::sync_parent(disk, directory).map_err(Error::disk(directory))?;
    for entry in disk.list(directory).map_err(Error::disk(directory))? {
        let name = entry.path.file_name().and_then(|name| name.to_str());
        if !entry.is_dir {
            disk.remove_file(&entry.path).map_err(Error::disk(&entry.path))?;
        } else if !wanted.contains_key(name.unwrap_or_default()) {
            disk.remove_dir_all(&entry.path).map_err(Error::disk(&entry.path))?;
        }
    }
    for (stream, extent) in wanted {
        check_name(stream)?;
        let stream_dir = directory.join(stream);
        disk.create_dir_all(&stream_dir).map_err(Error::disk(&stream_dir))?;
        let bases: BTreeSet<Offset> = extent.segments.iter().map(|segment| segment.base).collect();
        for entry in disk.list(&stream_dir).map_err(Error::disk(&stream_dir))? {
            if entry.is_dir {
                disk.remove_dir_all(&entry.path).map_err(Error::disk(&entry.path))?;
                continue;
            }
            // Index files are deleted too, because their segments may be replaced.
            if !segment::base_of(&entry.path).is_some_and(|base| bases.contains(&base)) {
                disk.remove_file(&entry.path).map_err(Error::disk(&entry.path))?;
            }
        }
        let synced = synced.get(stream).map_or(&[][..], |extent| &extent.segments);
        for segment in &extent.segments {
            let known = synced.iter().find(|known| known.base == segment.base);
            let unsynced = known.map_or(0, |known| known.bytes)..segment.bytes;
            let path = path(&stream_dir, segment.base);
            if !unsynced.is_empty() && disk.exists(&path).map_err(Error::disk(&path))? {
                let rewritten = disk.open(&path).and_then(|file| durable::rewrite(&*file, unsynced));
                // A file with a lost block is replaced below.
                if !rewritten.as_ref().is_err_and(environment::is_device_error) || holds(disk, &path, segment)? {
                    rewritten.map_err(Error::disk(&path))?;
                }
            }
            place_one(disk, &stream_dir, segment, &segment_path(from, stream, segment.base))?;
        }
        disk.sync_dir(&stream_dir).map_err(Error::disk(&stream_dir))?;
    }
    disk.sync_dir(directory).map_err(Error::disk(directory))
}

fn place_one(disk: &dyn Disk, stream_dir: &Path, segment: &SegmentExtent, from: &Path) -> Result<(), Error> {
    let to = path(stream_dir, segment.base);
    if !holds(disk, &to, segment)? {
        if !holds(disk, from, segment)? {
            let detail = "a segment that the snapshot requires is missing";
            return Err(Error::damaged(from, 0, detail));
        }
        disk.rename(from, &to).map_err(Error::disk(&to))?;
    }
    // Any extra bytes were written after the snapshot, so truncate them.
    let file = disk.open(&to).map_err(Error::disk(&to))?;
    if file.len().map_err(Error::disk(&to))? != segment.bytes {
        file.set_len(segment.bytes).map_err(Error::disk(&to))?;
    }
    file.sync_data().map_err(Error::disk(&to))
}

/// Returns whether the file starts with the contents of `segment`, by comparing digests.
pub fn holds(disk: &dyn Disk, path: &Path, segment: &SegmentExtent) -> Result<bool, Error> {
    let found = match disk.exists(path).map_err(Error::disk(path)) {
        Ok(true) => digest_of(disk.open_uncached(path), path, segment.bytes),
        Ok(false) => Ok(None),
        Err(error) => Err(error),
    };
    match found {
        // The path is not a regular file, or has a lost block.
        Err(Error::Damaged { .. }) => Ok(false),
        found => Ok(found? == Some(segment.digest)),
    }
}

/// Returns the XXH3 hash of the first `bytes` bytes of a file, or `None` if the file is shorter.
fn digest_of(opened: io::Result<Box<dyn File>>, path: &Path, bytes: u64) -> Result<Option<u128>, Error> {
    let file = opened.map_err(Error::disk(path))?;
    let mut hasher = Xxh3Default::new();
    let mut buffer = vec![0; STREAM_READ_BYTES];
    let mut at = 0;
    while at < bytes {
        let step = (bytes - at).min(buffer.len() as u64) as usize;
        let read = file.read_at(&mut buffer[..step], at).map_err(Error::disk(path))?;
        if read < step {
            return Ok(None);
        }
        hasher.update(&buffer[..read]);
        at += read as u64;
    }
    Ok(Some(hasher.digest128()))
}

//! Recovery of stream files when the streams are opened.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use environment::Disk;
use machine::{Offset, tiering};

use super::segment::{self, Segment};
use super::{Error, index};
use crate::limits::STREAM_INDEX_FILE_BYTES;

/// Removes the directories of streams that are not in `positions`.
pub(super) fn remove_unknown_streams(
    disk: &dyn Disk,
    directory: &Path,
    positions: &BTreeMap<String, Offset>,
) -> Result<(), Error> {
    let mut removed = false;
    for entry in disk.list(directory).map_err(Error::disk(directory))? {
        let name = entry.path.file_name().and_then(|name| name.to_str());
        if entry.is_dir && !name.is_some_and(|name| positions.contains_key(name)) {
            disk.remove_dir_all(&entry.path).map_err(Error::disk(&entry.path))?;
            removed = true;
        }
    }
    if removed {
        disk.sync_dir(directory).map_err(Error::disk(directory))?;
    }
    Ok(())
}

/// Truncates the stream in `directory` to the end of `events`, deletes the segments that are entirely before their
/// start, and returns the remaining segments. The `offloaded` segments may be absent.
pub(super) fn recover(
    disk: &dyn Disk,
    directory: &Path,
    events: Range<Offset>,
    offloaded: &[Arc<tiering::Segment>],
) -> Result<Vec<Segment>, Error> {
    let Range { start, end } = events;
    let mut segments: Vec<Segment> = Vec::new();
    // An empty stream has no segments.
    let mut reached = if start == end { end } else { Offset(0) };
    if disk.exists(directory).map_err(Error::disk(directory))? {
        let (bases, indexed) = remove_segments_after(disk, directory, end)?;
        let start = start.max(local_start(offloaded, &bases));
        let bases = remove_trimmed_segments(disk, directory, start..end, bases)?;
        remove_stale_indexes(disk, directory, &indexed, &bases)?;
        // The first segment may begin before `start`, but not after it.
        reached = bases.first().map_or(reached, |base| start.min(*base));
        for (at, base) in bases.iter().enumerate() {
            let path = segment::path(directory, *base);
            if reached != *base {
                let detail = format!(
                    "the segment starts at event {base}, but event {reached} was expected: a segment is missing"
                );
                return Err(Error::damaged(&path, 0, detail));
            }
            if let Some(next) = bases.get(at + 1)
                && let Some(segment) = index::open_closed(disk, &path, *base, *next)
            {
                segments.push(segment);
                reached = *next;
                continue;
            }
            let file = disk.open(&path).map_err(Error::disk(&path))?;
            let (mut segment, next) = segment::scan(&*file, &path, *base, end)?;
            reached = next;
            if bases.get(at + 1).is_some() {
                check_no_trailing_data(disk, &segment)?;
                segment.index = segment.index.thinned(STREAM_INDEX_FILE_BYTES);
            } else {
                truncate(disk, &segment)?;
            }
            segments.push(segment);
        }
    }
    if reached == end {
        return Ok(segments);
    }
    let last = segments.last();
    Err(Error::Short {
        file: last.map_or(directory, |segment| &segment.path).to_owned(),
        offset: last.map_or(0, |segment| segment.bytes),
        holds: reached,
        requested: end,
    })
}

/// Returns the offset after the last offloaded segment that has no file. A crash during an eviction can leave any
/// subset of the evicted files, but the local segments must be contiguous.
fn local_start(offloaded: &[Arc<tiering::Segment>], bases: &[Offset]) -> Offset {
    let absent = offloaded
        .iter()
        .rfind(|segment| bases.binary_search(&segment.base).is_err());
    absent.map_or(Offset(0), |segment| segment.end)
}

/// Deletes the index files that do not belong to a closed segment. The last segment can grow again.
fn remove_stale_indexes(disk: &dyn Disk, directory: &Path, indexed: &[Offset], bases: &[Offset]) -> Result<(), Error> {
    let closed = &bases[..bases.len().saturating_sub(1)];
    for base in indexed.iter().filter(|base| closed.binary_search(base).is_err()) {
        let path = index::path(&segment::path(directory, *base));
        disk.remove_file(&path).map_err(Error::disk(&path))?;
    }
    Ok(())
}

/// Deletes the segments that start at or after `end`. Returns the base offsets of the other segments, and those of all
/// index files.
fn remove_segments_after(disk: &dyn Disk, directory: &Path, end: Offset) -> Result<(Vec<Offset>, Vec<Offset>), Error> {
    let (mut bases, mut indexed) = (Vec::new(), Vec::new());
    let mut removed = false;
    for entry in disk.list(directory).map_err(Error::disk(directory))? {
        let Some(base) = segment::base_of(&entry.path) else {
            indexed.extend(index::base_of(&entry.path));
            continue;
        };
        if base < end {
            bases.push(base);
        } else {
            disk.remove_file(&entry.path).map_err(Error::disk(&entry.path))?;
            removed = true;
        }
    }
    if removed {
        disk.sync_dir(directory).map_err(Error::disk(directory))?;
    }
    bases.sort_unstable();
    Ok((bases, indexed))
}

/// Deletes the segments whose events have all been trimmed, and returns the base offsets of the others. Any subset of
/// the trimmed segments may remain after a crash.
fn remove_trimmed_segments(
    disk: &dyn Disk,
    directory: &Path,
    events: Range<Offset>,
    mut bases: Vec<Offset>,
) -> Result<Vec<Offset>, Error> {
    let gone = if events.start == events.end {
        bases.len()
    } else {
        bases.partition_point(|base| *base <= events.start).saturating_sub(1)
    };
    for base in bases.drain(..gone) {
        let path = segment::path(directory, base);
        disk.remove_file(&path).map_err(Error::disk(&path))?;
    }
    if gone > 0 {
        disk.sync_dir(directory).map_err(Error::disk(directory))?;
    }
    Ok(bases)
}

/// Verifies that a segment has no data after its last batch. This is required of every segment except the last.
fn check_no_trailing_data(disk: &dyn Disk, segment: &Segment) -> Result<(), Error> {
    let file = disk.open(&segment.path).map_err(Error::disk(&segment.path))?;
    if file.len().map_err(Error::disk(&segment.path))? == segment.bytes {
        return Ok(());
    }
    let detail = "the file has unexpected data after its last batch";
    Err(Error::damaged(&segment.path, segment.bytes, detail))
}

/// Truncates the file after its last valid batch.
fn truncate(disk: &dyn Disk, segment: &Segment) -> Result<(), Error> {
    let file = disk.open(&segment.path).map_err(Error::disk(&segment.path))?;
    if file.len().map_err(Error::disk(&segment.path))? != segment.bytes {
        file.set_len(segment.bytes).map_err(Error::disk(&segment.path))?;
        file.sync_data().map_err(Error::disk(&segment.path))?;
    }
    Ok(())
}

//! Finds and replaces single damaged segments of streams that are not open.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use environment::Disk;
use machine::{Machine, Offset, TimeMs};

use super::{Error, batch, index, lost, segment};
use crate::{durable, format};

/// The unit in which a device loses data.
const BLOCK_BYTES: usize = 4096;

/// A segment that is damaged or missing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DamagedSegment {
    pub stream: String,
    /// The events that the segment must have.
    pub offsets: Range<Offset>,
    pub path: PathBuf,
}

/// Reads the segments that `machine` needs from the device, and returns the damaged ones. Blocks.
///
/// # Errors
/// [`Error::Disk`], or [`Error::Format`] for a segment of a later release.
pub fn damaged_segments(disk: &dyn Disk, directory: &Path, machine: &Machine) -> Result<Vec<DamagedSegment>, Error> {
    let mut damaged = Vec::new();
    for (stream, end) in machine.streams() {
        let start = machine.stream_starts().get(stream).copied().unwrap_or_default();
        let (directory, offloaded_end) = (directory.join(stream), machine.tiering().offloaded_end(stream));
        let found = damaged_ranges(disk, &directory, start..*end, offloaded_end)?;
        damaged.extend(found.into_iter().map(|offsets| DamagedSegment {
            stream: stream.clone(),
            path: segment::path(&directory, offsets.start),
            offsets,
        }));
    }
    Ok(damaged)
}

fn damaged_ranges(
    disk: &dyn Disk,
    directory: &Path,
    events: Range<Offset>,
    offloaded_end: Offset,
) -> Result<Vec<Range<Offset>>, Error> {
    let mut bases = Vec::new();
    if !events.is_empty() && disk.exists(directory).map_err(Error::disk(directory))? {
        let entries = disk.list(directory).map_err(Error::disk(directory))?;
        bases.extend(entries.iter().filter_map(|entry| segment::base_of(&entry.path)));
    }
    bases.retain(|base| *base < events.end);
    bases.drain(..bases.partition_point(|base| *base <= events.start).saturating_sub(1));
    bases.push(events.end);
    // Offloaded segments need no file.
    let missing = |first: Offset, end: Offset| Some(first.max(offloaded_end)..end).filter(|range| !range.is_empty());
    let mut damaged = Vec::from_iter(missing(events.start, bases[0]));
    for pair in bases.windows(2) {
        let (offsets, path) = (pair[0]..pair[1], segment::path(directory, pair[0]));
        match read_up_to(disk, &path, &offsets)? {
            // A file that ends early is either truncated, or followed by a missing one.
            Some((_, reached, has_more))
                if missing(reached, offsets.end).is_none() && (!has_more || reached == events.end) => {}
            Some(_) | None => damaged.push(offsets),
        }
    }
    Ok(damaged)
}

/// Returns the size and the end of the events that a file has of `offsets`, and whether bytes follow them. Returns `None` if the
/// file is damaged or has none of them.
fn read_up_to(disk: &dyn Disk, path: &Path, offsets: &Range<Offset>) -> Result<Option<(u64, Offset, bool)>, Error> {
    let read = || {
        let file = disk.open_uncached(path).map_err(Error::disk(path))?;
        let (found, reached) = segment::scan(&*file, path, offsets.start, offsets.end)?;
        Ok((
            found.bytes,
            reached,
            file.len().map_err(Error::disk(path))? > found.bytes,
        ))
    };
    match read() {
        Err(Error::Damaged { .. } | Error::Format(format::Error::Unreadable { .. })) => Ok(None),
        read => Ok(Some(read?).filter(|(_, reached, _)| *reached > offsets.start)),
    }
}

impl DamagedSegment {
    /// Returns the part of the range from `first` on, which is in a later file.
    #[must_use]
    pub fn rest(&self, first: Offset) -> DamagedSegment {
        DamagedSegment {
            stream: self.stream.clone(),
            offsets: first..self.offsets.end,
            path: segment::path(self.path.parent().unwrap_or(&self.path), first),
        }
    }

    /// Moves the file `copy` into the segment's place, if it is intact, and is complete or no shorter than the present file.
    /// Returns the end of its events. Blocks.
    ///
    /// # Errors
    /// [`Error::Disk`].
    pub fn replace(&self, disk: &dyn Disk, copy: &Path) -> Result<Option<Offset>, Error> {
        let present = disk.open(&self.path).and_then(|file| file.len()).unwrap_or(0);
        let usable = read_up_to(disk, copy, &self.offsets)?;
        let usable = usable.filter(|(bytes, reached, _)| *reached == self.offsets.end || *bytes >= present);
        let (Some((bytes, reached, _)), Some(directory)) = (usable, self.path.parent()) else {
            return Ok(None);
        };
        let replace = || {
            let file = disk.open(copy)?;
            file.set_len(bytes)?;
            file.sync_data()?;
            disk.create_dir_all(directory)?;
            durable::sync_parent(disk, directory)?;
            let index = index::path(&self.path);
            if disk.exists(&index)? {
                disk.remove_file(&index)?;
                disk.sync_dir(directory)?;
            }
            disk.rename(copy, &self.path)?;
            disk.sync_dir(directory)
        };
        replace().map(|()| Some(reached)).map_err(Error::disk(&self.path))
    }

    /// Returns the segment as far as one of the damaged `copies` has each batch. A batch has the same position in all of them.
    #[must_use]
    pub fn splice(&self, copies: &[Vec<u8>]) -> Vec<u8> {
        let (mut spliced, mut next) = (segment::header(self.offsets.start).to_vec(), self.offsets.start);
        while next < self.offsets.end {
            let rests = copies.iter().filter_map(|copy| copy.get(spliced.len()..));
            let found = rests
                .filter_map(|rest| Some((rest, batch::check(rest).ok().filter(|batch| batch.base == next)?)))
                .min_by_key(|(rest, batch)| lost::end_of(rest, batch).is_some());
            let Some((rest, batch)) = found else { break };
            spliced.extend_from_slice(&rest[..batch.bytes]);
            next = batch.next;
        }
        spliced
    }

    /// Returns the segment with placeholders for the unreadable batches of `bytes`, and the events that those had. Each
    /// placeholder has the size of what it replaces. `time` must not precede the segment's events.
    ///
    /// # Errors
    /// [`Error::Damaged`] if no placeholder can have those offsets.
    pub fn without_damage(&self, bytes: &[u8], time: TimeMs) -> Result<(Vec<u8>, Vec<Range<Offset>>), Error> {
        let Range { start: mut next, end } = self.offsets;
        let (mut kept, mut lost, mut at) = (segment::header(next).to_vec(), Vec::new(), segment::HEADER_BYTES);
        let batch_at = |at: usize| batch::check(bytes.get(at..)?).ok();
        while next < end {
            if let Some(batch) = batch_at(at).filter(|batch| batch.base == next && batch.next <= end) {
                kept.extend_from_slice(&bytes[at..at + batch.bytes]);
                (next, at) = (batch.next, at + batch.bytes);
                continue;
            }
            // An event can contain bytes that look like a batch, so the declared size is tried first.
            let declared = bytes.get(at..).and_then(batch::total_size).and_then(Result::ok);
            let mut later = declared
                .map(|size| at + size)
                .into_iter()
                .chain(at + lost::END.start..bytes.len());
            let resumed = later.find_map(|at| Some((at, batch_at(at).filter(|it| next < it.base && it.base <= end)?)));
            let (until, first, time) = match resumed {
                Some((until, batch)) => (until, batch.base, batch.time_max),
                None => (bytes.len().max(at + lost::END.end), end, time),
            };
            let append = &mut |batch: &[u8], _| {
                kept.extend_from_slice(batch);
                Ok(())
            };
            lost::placeholders(&self.path, next..first, at as u64..until as u64, time, append)?;
            lost.push(next..first);
            (next, at) = (first, until);
        }
        Ok((kept, lost))
    }
}

/// Returns the lost events of a segment's placeholders that end after the byte `known`. The ranges can overlap.
#[must_use]
pub fn placeholders_after(bytes: &[u8], known: u64) -> Vec<Range<Offset>> {
    let (mut at, mut found) = (segment::HEADER_BYTES, Vec::new());
    while let Some(rest) = bytes.get(at..)
        && let Ok(batch) = batch::check(rest)
    {
        at += batch.bytes;
        let end = lost::end_of(rest, &batch).filter(|_| at as u64 > known);
        found.extend(end.map(|end| batch.base..end));
    }
    found
}

/// Reads a file, with zeros in place of its lost blocks. Blocks.
///
/// # Errors
/// Returns any other I/O error.
pub fn read_remains(disk: &dyn Disk, path: &Path) -> io::Result<Vec<u8>> {
    let file = disk.open_uncached(path)?;
    let mut bytes = vec![0; usize::try_from(file.len()?).map_err(io::Error::other)?];
    match file.read_at(&mut bytes, 0) {
        Err(error) if environment::is_unreadable(&error) => {}
        read => return read.map(|_| bytes),
    }
    for (block, at) in bytes.chunks_mut(BLOCK_BYTES).zip((0..).step_by(BLOCK_BYTES)) {
        match file.read_at(block, at) {
            Err(error) if environment::is_unreadable(&error) => block.fill(0),
            read => drop(read?),
        }
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use environment::real::RealDisk;

    use super::*;

    /// Returns a segment with four batches of 100 bytes, each of which has two of the offsets from `base` on.
    fn segment_at(base: u64) -> Vec<u8> {
        let mut bytes = segment::header(Offset(base)).to_vec();
        for first in (base..base + 8).step_by(2) {
            let append = &mut |batch: &[u8], _| {
                bytes.extend_from_slice(batch);
                Ok(())
            };
            lost::placeholders(
                Path::new(""),
                Offset(first)..Offset(first + 2),
                0..100,
                TimeMs(1),
                append,
            )
            .unwrap();
        }
        bytes
    }

    #[test]
    fn any_changed_byte_loses_at_most_its_batch() {
        let (directory, whole) = (tempfile::tempdir().unwrap(), segment_at(8));
        let damaged = DamagedSegment {
            stream: "s".into(),
            offsets: Offset(8)..Offset(16),
            path: segment::path(directory.path(), Offset(8)),
        };
        for at in 0..whole.len() {
            let mut bytes = whole.clone();
            bytes[at] ^= 4;
            let (kept, lost) = damaged.without_damage(&bytes, TimeMs(1)).unwrap();
            let first = at.checked_sub(segment::HEADER_BYTES).map(|at| 8 + at as u64 / 100 * 2);
            let own = Vec::from_iter(first.map(|first| Offset(first)..Offset(first + 2)));
            // The leader's epoch is not checked.
            assert!(
                lost == own && kept == whole || lost.is_empty() && kept == bytes,
                "byte {at}: {lost:?}"
            );
        }
        let (kept, lost) = damaged.without_damage(&[], TimeMs(1)).unwrap();
        assert_eq!(lost, std::slice::from_ref(&damaged.offsets));
        let copy = directory.path().join("copy");
        let foreign = segment_at(0);
        let copies = [
            (&foreign[..], None),
            (&whole[..332], Some(14)),
            (&whole[..232], None),
            (&kept, Some(16)),
        ];
        for (bytes, reached) in copies {
            std::fs::write(&copy, bytes).unwrap();
            assert_eq!(damaged.replace(&RealDisk, &copy).unwrap(), reached.map(Offset));
        }
        assert_eq!(
            [431, 432].map(|known| !placeholders_after(&whole, known).is_empty()),
            [true, false]
        );
    }

    #[test]
    fn damaged_and_missing_segments_are_found() {
        let directory = tempfile::tempdir().unwrap();
        let mut flipped = segment_at(24);
        flipped[200] ^= 1;
        for (base, bytes) in [(8, segment_at(8)), (24, flipped), (32, segment_at(32))] {
            std::fs::write(segment::path(directory.path(), Offset(base)), bytes).unwrap();
        }
        let found = |start, end, offloaded| {
            let found = damaged_ranges(
                &RealDisk,
                directory.path(),
                Offset(start)..Offset(end),
                Offset(offloaded),
            );
            Vec::from_iter(found.unwrap().iter().map(|range| (range.start.0, range.end.0)))
        };
        assert_eq!(found(0, 42, 0), [(0, 8), (8, 24), (24, 32), (32, 42)]);
        assert_eq!(found(0, 36, 24), [(24, 32)]);
        assert_eq!([found(33, 36, 0), found(9, 12, 0), found(30, 30, 0)], [[], [], []]);
    }
}

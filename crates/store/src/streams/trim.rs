//! Trimming of old events. Readers see a trim immediately, and whole segments are deleted later.
//!
//! A segment is deleted only when a durable checkpoint records a start offset after it. After any crash, the files
//! therefore contain all events that the state requires. Leftover segments are deleted when the streams are opened.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use environment::Disk;
use machine::Offset;

use super::segment::Segment;
use super::{Error, Streams, index};

/// The offsets that local segments must cover at one point in time, for the streams that were trimmed or evicted.
#[derive(Debug, Clone, Default)]
pub struct Trimmed {
    extents: BTreeMap<String, (Offset, Offset)>,
    forgotten: BTreeSet<PathBuf>,
}

/// A job that deletes files that are no longer needed. It does not borrow the streams.
#[must_use = "the files are not deleted until the job has run"]
pub struct Removal {
    disk: Arc<dyn Disk>,
    files: Vec<PathBuf>,
    directories: BTreeSet<PathBuf>,
    /// Directories of deleted streams, which are removed recursively.
    forgotten: Vec<PathBuf>,
}

impl Removal {
    /// Deletes the files. This call blocks. Files that cannot be deleted now are deleted when the streams are next
    /// opened.
    ///
    /// # Errors
    /// After [`Error::Disk`], some of the files still exist.
    pub fn run(self) -> Result<(), Error> {
        // A path may not exist: another job may have removed its directory, or the stream may never have been flushed.
        let done = |path: &PathBuf, result: io::Result<()>| match result {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result.map_err(Error::disk(path)),
        };
        for file in &self.files {
            done(file, self.disk.remove_file(file))?;
        }
        for directory in &self.directories {
            done(directory, self.disk.sync_dir(directory))?;
        }
        for directory in &self.forgotten {
            done(directory, self.disk.remove_dir_all(directory))?;
        }
        Ok(())
    }
}

/// Returns the number of leading segments that a stream with the range `start..end` does not need. An empty stream
/// needs none of its earlier segments, because its next event starts a new one.
pub(super) fn obsolete_count(segments: &[Segment], start: Offset, end: Offset) -> usize {
    if start == end {
        return segments.partition_point(|segment| segment.base < end);
    }
    let ended = |next: Offset| next <= start && next < end;
    segments.windows(2).take_while(|pair| ended(pair[1].base)).count()
}

impl Streams {
    /// Sets the start offsets of the streams. Readers see them after the next [`Streams::flush`].
    ///
    /// Call this after every entry. The next event of an empty stream starts a new segment, and segment boundaries must
    /// be the same on every replica and after a crash.
    ///
    /// A stream whose start is `None` is deleted. Its name is never reused.
    pub fn trim(&mut self, starts: BTreeMap<String, Option<Offset>>) {
        for (stream, start) in starts {
            self.starts_changed = true;
            let Some(start) = start else {
                self.shared.streams.write().remove(&stream);
                self.forgotten
                    .extend(self.tails.remove(&stream).map(|tail| tail.directory));
                continue;
            };
            match self.tails.get_mut(&stream) {
                // The start may be after the last event, if events are copied from a cluster that has already trimmed
                // the events between the two.
                Some(tail) if tail.next <= start => (tail.next, tail.position) = (start, None),
                // A stream that does not exist yet can have a nonzero start offset for the same reason.
                None if start > Offset(0) => self.add(&stream, start, start, Vec::new()),
                Some(_) | None => {}
            }
            if let Some(tail) = self.tails.get_mut(&stream) {
                tail.start = tail.start.max(start);
            }
            self.unpublished_starts.insert(stream, start);
        }
    }

    /// Makes the start offsets visible to readers.
    pub(super) fn publish_starts(&mut self) {
        while let Some((stream, start)) = self.unpublished_starts.pop_first() {
            if let Some(tail) = self.tails.get(&stream) {
                let mut extent = tail.shared_stream.extent.write();
                extent.start = extent.start.max(start);
                extent.end = extent.end.max(extent.start);
            }
        }
    }

    /// Returns whether any stream was trimmed since the last call to [`Streams::trimmed`].
    #[must_use]
    pub fn has_new_trims(&self) -> bool {
        self.starts_changed
    }

    /// Returns the current ranges of the trimmed streams. Call this when starting the checkpoint that makes them
    /// durable.
    pub fn trimmed(&mut self) -> Trimmed {
        self.starts_changed = false;
        let extents = self.tails.iter().filter_map(|(stream, tail)| {
            let extent = tail.shared_stream.extent.read();
            let start = extent.local_start();
            (start > Offset(0)).then(|| (stream.clone(), (start, extent.end)))
        });
        Trimmed {
            extents: extents.collect(),
            forgotten: self.forgotten.clone(),
        }
    }

    /// Retries the deletions that a listing postponed. Call this after dropping a listing.
    pub fn remove_postponed(&mut self) -> Removal {
        let postponed = std::mem::take(&mut self.postponed);
        self.remove_trimmed(&postponed)
    }

    /// Drops the segments that are entirely before the start offsets in `trimmed`, and returns a job that deletes their
    /// files. The checkpoint taken with `trimmed` must be durable.
    ///
    /// The segment in which the durable state ends is retained while it has a live event. Its size determines where the
    /// next segment starts, which must be the same after a crash and on every replica.
    ///
    /// Nothing is deleted while a [`Listing`](super::Listing) exists. See [`Streams::remove_postponed`].
    pub fn remove_trimmed(&mut self, trimmed: &Trimmed) -> Removal {
        let mut removal = Removal {
            disk: self.disk.clone(),
            files: Vec::new(),
            directories: BTreeSet::new(),
            forgotten: Vec::new(),
        };
        if Arc::strong_count(&self.listed) > 1 {
            self.postponed = trimmed.clone();
            return removal;
        }
        self.postponed = Trimmed::default();
        let mut pins = self.shared.pins.lock();
        removal.files = pins.take_released();
        for directory in &trimmed.forgotten {
            if pins.covers(directory) {
                self.postponed.forgotten.insert(directory.clone());
            } else {
                removal.forgotten.extend(self.forgotten.take(directory));
            }
        }
        for (stream, (start, end)) in &trimmed.extents {
            let Some(tail) = self.tails.get(stream) else {
                continue;
            };
            let mut extent = tail.shared_stream.extent.write();
            let gone = obsolete_count(&extent.segments, *start, *end);
            if gone > 0 {
                for segment in extent.segments.drain(..gone) {
                    let index = segment.has_index_file.then(|| index::path(&segment.path));
                    removal.files.extend(index);
                    if pins.covers(&segment.path) {
                        pins.obsolete.insert(segment.path, (stream.clone(), segment.bytes));
                    } else {
                        removal.files.push(segment.path);
                    }
                }
                removal.directories.insert(tail.directory.clone());
            }
        }
        removal
    }
}

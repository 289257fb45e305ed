//! Event streams, stored as append-only segments of Kafka record batches. A batch never contains events from two log
//! entries.
//!
//! Streams are synced only when the state is checkpointed. The state records the end offset of each stream. Opening the
//! streams truncates any later data, and log replay then recreates it byte for byte. The state also records each
//! stream's start offset, and whole segments before that offset are deleted ([`Streams::remove_trimmed`]).
//!
//! Each stream has a directory with the stream's name. Each segment is a file named after its first offset, padded to
//! 20 digits. A closed segment also gets an index file ([`StreamReader::write_indexes`]), and may be offloaded to a
//! bucket ([`tiering`]).

pub mod batch;
mod error;
mod extents;
mod fetch;
mod index;
pub mod lost;
mod pins;
mod reader;
mod recover;
pub mod repair;
mod roll;
mod segment;
mod sync;
pub mod tiering;
mod trim;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use environment::channel::Notify;
use environment::metrics::Counter;
use environment::{Disk, Environment, File};
use machine::tiering::Offloaded;
use machine::{Event, EventView, Machine, Offset, Setting, TimeMs};
use parking_lot::{Mutex, RwLock};

pub use error::Error;
pub use extents::{KnownDigests, Listing, holds, missing, place, segment_path};
pub use pins::Pinned;
pub use reader::{PartlyTrimmed, SegmentSpan, StreamReader, StreamSpan};
pub use sync::SyncJob;
pub use trim::{Removal, Trimmed};

use crate::durable;
use crate::limits::{STREAM_SEGMENT_BYTES, STREAMS_OPEN_MAX};
use index::Index;
use reader::{Extent, Shared, SharedStream};
use roll::{Active, RollRules};
use segment::{HEADER_BYTES, Segment};

/// Storage options for streams. All replicas in a cluster must use the same options.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StreamOptions {
    /// Segment size in bytes at which a stream rolls over to a new segment. A larger batch gets its own segment.
    pub segment_bytes: u64,
}

impl Default for StreamOptions {
    fn default() -> Self {
        StreamOptions {
            segment_bytes: STREAM_SEGMENT_BYTES,
        }
    }
}

/// The single writer for all streams of a node. Dropping it wakes all waiting readers.
pub struct Streams {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    options: StreamOptions,
    /// The cluster setting that overrides the segment size in `options`.
    segment_bytes: Option<u64>,
    roll_rules: RollRules,
    shared: Arc<Shared>,
    tails: BTreeMap<String, Tail>,
    /// The start offsets that have changed since the last flush.
    unpublished_starts: BTreeMap<String, Offset>,
    /// Whether the start offsets or the evictions have changed since the last checkpoint captured them.
    starts_changed: bool,
    offloaded: Arc<Offloaded>,
    /// Whether `offloaded` has changed since the last flush.
    offloaded_changed: bool,
    /// Reference count that is shared with every live [`Listing`].
    listed: Arc<()>,
    /// Deletions that were postponed because a listing was in use.
    postponed: Trimmed,
    /// Directories of deleted streams. They are retained until a checkpoint has made the deletion durable.
    forgotten: BTreeSet<PathBuf>,
    /// Streams that have buffered data.
    touched: BTreeSet<String>,
    /// Files and directories modified since the last sync.
    unsynced: Unsynced,
}

/// Files and directories that the next sync must cover.
#[derive(Default)]
struct Unsynced {
    /// The value is `None` if the file was closed and must be reopened for the sync.
    files: BTreeMap<PathBuf, Option<Arc<dyn File>>>,
    directories: BTreeSet<PathBuf>,
}

/// Write state of one stream.
struct Tail {
    shared_stream: Arc<SharedStream>,
    directory: PathBuf,
    /// Offset of the next event, counting buffered events.
    next: Offset,
    /// Byte position in the current segment after the buffered data, or `None` if the stream has no segment.
    position: Option<u64>,
    active: Active,
    /// The start offset, including a trim that readers do not see yet.
    start: Offset,
    pending: Vec<PendingWrite>,
    /// Whether the stream keeps its last segment open between writes. See [`STREAMS_OPEN_MAX`].
    stays_open: bool,
}

/// Buffered batches for one segment.
struct PendingWrite {
    /// Whether these batches start a new segment.
    starts_segment: bool,
    base: Offset,
    next: Offset,
    bytes: Vec<u8>,
    /// Base offset, byte position and maximum timestamp of each batch.
    batches: Vec<(Offset, u64, TimeMs)>,
}

impl Streams {
    /// Opens all streams in `directory`, which is created if necessary, and truncates each stream to its end offset in
    /// `positions`.
    ///
    /// Deletes streams that are not in `positions`, and segments that are entirely before a stream's offset in `starts`
    /// (0 by default). Blocks while it reads and verifies each stream's last segment, and the segments that have no
    /// index file.
    ///
    /// # Errors
    /// Returns an [`Error`] if a stream ends, or is corrupt, before its offset in `positions`.
    pub fn open(
        environment: &Environment,
        directory: &Path,
        options: StreamOptions,
        positions: &BTreeMap<String, Offset>,
        starts: &BTreeMap<String, Offset>,
    ) -> Result<Streams, Error> {
        Streams::open_tiered(environment, directory, options, positions, starts, &Arc::default())
    }

    /// Like [`Streams::open`], for the streams of a state machine. Its offloaded segments need not be local.
    ///
    /// # Errors
    /// See [`Streams::open`].
    pub fn open_for(
        environment: &Environment,
        directory: &Path,
        options: StreamOptions,
        machine: &Machine,
    ) -> Result<Streams, Error> {
        let (positions, starts) = (machine.streams(), machine.stream_starts());
        let offloaded = &machine.tiering().offloaded;
        Streams::open_tiered(environment, directory, options, positions, starts, offloaded)
    }

    fn open_tiered(
        environment: &Environment,
        directory: &Path,
        options: StreamOptions,
        positions: &BTreeMap<String, Offset>,
        starts: &BTreeMap<String, Offset>,
        offloaded: &Arc<Offloaded>,
    ) -> Result<Streams, Error> {
        let disk = environment.disk.clone();
        disk.create_dir_all(directory).map_err(Error::disk(directory))?;
        durable::sync_parent(&*disk, directory).map_err(Error::disk(directory))?;
        recover::remove_unknown_streams(&*disk, directory, positions)?;
        let shared = Arc::new(Shared {
            disk: disk.clone(),
            streams: RwLock::default(),
            changed: Notify::new(),
            closed: AtomicBool::new(false),
            bytes: Counter::default(),
            indexing: Mutex::default(),
            pins: Mutex::default(),
            blocks: tiering::BlockCache::default(),
        });
        let mut streams = Streams {
            disk,
            directory: directory.to_owned(),
            options,
            segment_bytes: None,
            roll_rules: RollRules::default(),
            shared,
            tails: BTreeMap::new(),
            unpublished_starts: BTreeMap::new(),
            listed: Arc::default(),
            postponed: Trimmed::default(),
            starts_changed: false,
            offloaded: offloaded.clone(),
            offloaded_changed: false,
            forgotten: BTreeSet::new(),
            touched: BTreeSet::new(),
            unsynced: Unsynced::default(),
        };
        for (stream, end) in positions {
            check_name(stream)?;
            let start = starts.get(stream).copied().unwrap_or_default();
            let offloaded = offloaded.get(stream).map_or(&[][..], |segments| segments.as_slice());
            let segments = recover::recover(&*streams.disk, &directory.join(stream), start..*end, offloaded)?;
            streams.add(stream, start, *end, segments);
        }
        streams.publish_offloaded();
        Ok(streams)
    }

    /// Adopts the cluster's rules for the ends of segments. Call this after applying an entry and before appending its
    /// events, so that every replica starts a new segment at the same event.
    pub fn follow_settings(&mut self, machine: &Machine) {
        self.segment_bytes = machine.catalog().setting(Setting::StreamSegmentBytes);
        self.roll_rules = RollRules::of(machine.catalog());
    }

    /// Returns a reader for these streams.
    #[must_use]
    pub fn reader(&self) -> StreamReader {
        StreamReader {
            shared: self.shared.clone(),
        }
    }

    /// Returns the offset of the next event to be appended to `stream`, or 0 for a new stream.
    #[must_use]
    pub fn next(&self, stream: &str) -> Offset {
        self.tails.get(stream).map_or(Offset(0), |tail| tail.next)
    }

    /// Buffers the events of one log entry as a batch. `time` is the entry's timestamp. The event offsets must be
    /// consecutive, starting at [`Streams::next`].
    ///
    /// # Errors
    /// Returns [`Error::Name`] or [`Error::Order`], in which case nothing is appended.
    pub fn append(&mut self, stream: &str, time: TimeMs, events: &[Event]) -> Result<(), Error> {
        self.append_views(stream, time, events.iter().map(Event::view))
    }

    /// Like [`Streams::append`], but takes borrowed events.
    ///
    /// # Errors
    /// See [`Streams::append`].
    pub fn append_views<'e>(
        &mut self,
        stream: &str,
        time: TimeMs,
        events: impl Iterator<Item = EventView<'e>> + Clone,
    ) -> Result<(), Error> {
        let expected = self.next(stream);
        let follow = (expected.0..)
            .zip(events.clone())
            .find(|(offset, event)| event.offset.0 != *offset);
        if let Some((offset, event)) = follow {
            return Err(Error::Order {
                stream: stream.to_owned(),
                expected: Offset(offset),
                found: event.offset,
            });
        }
        if events.clone().next().is_none() {
            return Ok(());
        }
        let mut bytes = Vec::with_capacity(batch::estimate_size(events.clone()));
        batch::encode(time, events, &mut bytes);
        self.append_batch(stream, expected, bytes)
    }

    /// Buffers an encoded record batch and sets its base offset to `base`. The batch's checksum does not cover that
    /// field.
    ///
    /// # Errors
    /// See [`Streams::append`]. Returns [`Error::Damaged`] if `bytes` is not a valid batch.
    pub fn append_batch(&mut self, stream: &str, base: Offset, mut bytes: Vec<u8>) -> Result<(), Error> {
        let expected = self.next(stream);
        if base != expected {
            return Err(Error::Order {
                stream: stream.to_owned(),
                expected,
                found: base,
            });
        }
        if let Some(offset) = bytes.first_chunk_mut() {
            *offset = base.0.to_be_bytes();
        }
        let header = batch::header(&bytes).map_err(|detail| Error::damaged(&self.directory.join(stream), 0, detail))?;
        if !self.tails.contains_key(stream) {
            check_name(stream)?;
            self.add(stream, Offset(0), Offset(0), Vec::new());
        }
        if let Some(tail) = self.tails.get_mut(stream) {
            let segment_bytes = self.segment_bytes.unwrap_or(self.options.segment_bytes);
            if self.roll_rules.closes(stream, tail.start, tail.active, header.time_max) {
                tail.position = None;
            }
            tail.append(&StreamOptions { segment_bytes }, header, bytes);
            self.touched.insert(stream.to_owned());
        }
        Ok(())
    }

    /// Writes the buffered batches without syncing them, and makes them visible to readers.
    ///
    /// # Errors
    /// After [`Error::Disk`], the streams must be reopened.
    pub fn flush(&mut self) -> Result<(), Error> {
        for stream in std::mem::take(&mut self.touched) {
            if let Some(tail) = self.tails.get_mut(&stream) {
                let bytes: usize = tail.pending.iter().map(|write| write.bytes.len()).sum();
                self.shared.bytes.add(bytes as u64);
                tail.flush(&*self.disk, &self.directory, &mut self.unsynced)?;
            }
        }
        self.publish_starts();
        // The starts come first, so that a reader never finds a retired segment missing from an untrimmed range.
        if self.offloaded_changed {
            self.publish_offloaded();
        }
        Ok(())
    }

    /// Syncs all flushed data, blocking until it is durable.
    ///
    /// # Errors
    /// After [`Error::Disk`], the durability of the data is unknown, and the node must stop.
    pub fn sync(&mut self) -> Result<(), Error> {
        self.begin_sync().run()
    }

    /// Returns a job that syncs all flushed data. The job can run on a worker thread while writes continue. It does not
    /// cover buffered data, so flush first.
    pub fn begin_sync(&mut self) -> SyncJob {
        let Unsynced { files, directories } = std::mem::take(&mut self.unsynced);
        SyncJob {
            disk: self.disk.clone(),
            files,
            directories,
        }
    }

    fn add(&mut self, stream: &str, start: Offset, end: Offset, segments: Vec<Segment>) {
        let position = segments.last().map(|segment| segment.bytes);
        let active = segments.last().map_or_else(Active::default, |segment| Active {
            base: segment.base,
            last: segment.last,
        });
        let shared_stream = Arc::new(SharedStream {
            extent: RwLock::new(Extent {
                start,
                end,
                segments,
                offloaded: Arc::default(),
                evicted: Offset(0),
            }),
            changed: Notify::new(),
        });
        self.shared
            .streams
            .write()
            .insert(stream.to_owned(), shared_stream.clone());
        self.shared.changed.notify_waiters();
        let tail = Tail {
            shared_stream,
            directory: self.directory.join(stream),
            next: end,
            position,
            active,
            start,
            pending: Vec::new(),
            stays_open: self.tails.len() < STREAMS_OPEN_MAX,
        };
        self.tails.insert(stream.to_owned(), tail);
    }
}

impl Drop for Streams {
    fn drop(&mut self) {
        self.shared.closed.store(true, Ordering::Release);
        self.shared.changed.notify_waiters();
        for tail in self.tails.values() {
            tail.shared_stream.changed.notify_waiters();
        }
    }
}

impl Tail {
    fn append(&mut self, options: &StreamOptions, header: batch::Header, bytes: Vec<u8>) {
        let position_if_fits = self
            .position
            .filter(|position| segment::fits(options, *position, bytes.len()));
        let batch_bytes = bytes.len() as u64;
        let (base, next, time) = (header.base, header.next, header.time_max);
        let position = position_if_fits.unwrap_or(HEADER_BYTES as u64);
        match self.pending.last_mut().filter(|_| position_if_fits.is_some()) {
            Some(write) => {
                write.bytes.extend_from_slice(&bytes);
                write.batches.push((base, position, time));
                write.next = next;
            }
            None => self.pending.push(PendingWrite {
                starts_segment: position_if_fits.is_none(),
                base,
                next,
                batches: vec![(base, position, time)],
                bytes,
            }),
        }
        if position_if_fits.is_none() {
            self.active = Active { base, last: time };
        }
        self.active.last = self.active.last.max(time);
        self.position = Some(position + batch_bytes);
        self.next = next;
    }

    fn flush(&mut self, disk: &dyn Disk, root: &Path, unsynced: &mut Unsynced) -> Result<(), Error> {
        for write in std::mem::take(&mut self.pending) {
            if write.starts_segment {
                self.begin_segment(disk, root, &write, unsynced)?;
            }
            self.extend_segment(disk, &write, unsynced)?;
        }
        self.shared_stream.changed.notify_waiters();
        Ok(())
    }

    fn begin_segment(
        &mut self,
        disk: &dyn Disk,
        root: &Path,
        write: &PendingWrite,
        unsynced: &mut Unsynced,
    ) -> Result<(), Error> {
        let path = segment::path(&self.directory, write.base);
        if self.shared_stream.extent.read().segments.is_empty() {
            disk.create_dir_all(&self.directory)
                .map_err(Error::disk(&self.directory))?;
            unsynced.directories.insert(root.to_owned());
        }
        let file: Arc<dyn File> = Arc::from(disk.create_new(&path).map_err(Error::disk(&path))?);
        file.write_all_at(&segment::header(write.base), 0)
            .map_err(Error::disk(&path))?;
        unsynced.directories.insert(self.directory.clone());
        let mut extent = self.shared_stream.extent.write();
        if let Some(before) = extent.segments.last_mut() {
            before.file = None;
        }
        extent.segments.push(Segment {
            base: write.base,
            path,
            file: Some(file),
            bytes: HEADER_BYTES as u64,
            last: TimeMs::default(),
            index: Index::default(),
            has_index_file: false,
        });
        Ok(())
    }

    fn extend_segment(&mut self, disk: &dyn Disk, write: &PendingWrite, unsynced: &mut Unsynced) -> Result<(), Error> {
        let extent = self.shared_stream.extent.read();
        let Some((path, file, at)) = extent
            .segments
            .last()
            .map(|last| (last.path.clone(), last.file.clone(), last.bytes))
        else {
            return Ok(());
        };
        // Readers on the runtime's threads take this lock, so it is not held during I/O.
        drop(extent);
        let file: Arc<dyn File> = match file {
            Some(file) => file,
            None => Arc::from(disk.open(&path).map_err(Error::disk(&path))?),
        };
        file.write_all_at(&write.bytes, at).map_err(Error::disk(&path))?;
        let file = self.stays_open.then_some(file);
        unsynced.files.insert(path, file.clone());
        let mut extent = self.shared_stream.extent.write();
        extent.end = write.next;
        if let Some(segment) = extent.segments.last_mut() {
            segment.file = file;
            segment.bytes += write.bytes.len() as u64;
            for (base, position, time) in &write.batches {
                segment.index.record(*base, *position, segment.last);
                segment.last = segment.last.max(*time);
            }
        }
        Ok(())
    }
}

/// Validates a stream name, which must be safe to use as a directory name.
pub fn check_name(stream: &str) -> Result<(), Error> {
    let safe = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-_.".contains(&byte);
    let begins = stream
        .bytes()
        .next()
        .is_some_and(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit());
    if begins && stream.len() <= 200 && stream.bytes().all(safe) {
        return Ok(());
    }
    Err(Error::Name(stream.to_owned()))
}

#[cfg(test)]
mod tests;

//! The log: a sequence of records that one worker appends. A record is durable when its callback reports success.
//!
//! The log is a directory of segments. Each segment is preallocated and zero-filled in advance, so a commit needs only
//! one write and one `fdatasync`. Records are never overwritten. Replacements are appended, and opening the log replays
//! everything in the order of writing. A segment is deleted once all of its records are purged, oldest first, and is
//! never reused.
//!
//! | File | Contents |
//! |---|---|
//! | `00000000000000000001.log` … | The segments, by sequence number |
//! | `vote` | The node's vote |
//! | `committed` | The last known commit position, and a lower bound for the end of the log |

mod completeness;
mod error;
mod files;
mod memory;
mod metrics;
mod offline;
mod page;
mod positions;
mod record;
mod recover;
mod sealed;
mod segment;
mod slots;
mod vote;
mod writer;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use environment::channel::{mpsc, oneshot};
use environment::{Disk, Environment};
use machine::{ClusterId, Index, NodeId, Term};
use parking_lot::Mutex;

pub use error::Error;
pub use metrics::LogMetrics;
pub use offline::{Salvaged, lost_end, lost_vote, salvage, saved_commit, set_aside};
pub use page::{PageDamaged, read_page, write_page};
pub use record::Record;
pub use sealed::Sealed;
pub use vote::Vote;

use crate::{format, limits};
use completeness::Expected;
use files::Files;
use memory::{Extent, Found, Memory};
use positions::Positions;
use record::{Decoded, Frame};
use slots::Slots;
use writer::{Operation, Writer};

/// The name of the file that stores the node's vote.
const VOTE_FILE: &str = "vote";

/// A callback that the log's worker calls once, when an operation is durable or has failed. It must not block.
pub type Flushed = Box<dyn FnOnce(io::Result<()>) + Send>;

/// The owner of a log. It is stored in every file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identity {
    pub cluster: ClusterId,
    pub node: NodeId,
}

impl From<format::StoredIdentity> for Identity {
    fn from(format::StoredIdentity { cluster, node, .. }: format::StoredIdentity) -> Identity {
        Identity { cluster, node }
    }
}

impl Identity {
    fn foreign(self, found: Identity, file: &Path) -> format::Error {
        let name = |identity: Identity| format!("node {} of cluster {:016x}", identity.node, identity.cluster.0);
        format::Error::Foreign {
            file: file.to_owned(),
            found: name(found),
            expected: name(self),
        }
    }
}

/// The configuration of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogOptions {
    /// The size of a segment. If a round of appends is larger, its segment grows to fit it.
    pub segment_bytes: u32,
    /// The size of the cache of recent records. Records that are not yet durable are retained even beyond this size.
    pub cache_bytes: usize,
}

impl LogOptions {
    fn check(self) -> Result<(), Error> {
        let (min, max) = (limits::LOG_SEGMENT_BYTES_MIN, limits::LOG_SEGMENT_BYTES_MAX);
        if (min..=max).contains(&self.segment_bytes) {
            return Ok(());
        }
        Err(Error::Options(format!(
            "a segment size of {} bytes is out of range: use {min} to {max}",
            self.segment_bytes
        )))
    }
}

impl Default for LogOptions {
    fn default() -> Self {
        LogOptions {
            segment_bytes: limits::LOG_SEGMENT_BYTES,
            cache_bytes: limits::LOG_CACHE_BYTES,
        }
    }
}

/// The result of opening a log.
#[derive(Debug)]
pub struct Opened {
    pub log: Log,
    /// Human-readable descriptions of the problems that recovery repaired.
    pub warnings: Vec<String>,
}

/// A shared handle to the log. When the last clone is dropped, the worker finishes its queued operations and exits.
#[derive(Clone)]
pub struct Log {
    shared: Arc<Shared>,
}

struct Shared {
    identity: Identity,
    memory: Arc<Mutex<Memory>>,
    operations: mpsc::UnboundedSender<Operation>,
    metrics: Arc<LogMetrics>,
    vote_file: Mutex<Slots>,
    /// It has its own lock, so that a reader never waits for the disk.
    vote: Mutex<Option<Vote>>,
    positions: Arc<Positions>,
    disk: Arc<dyn Disk>,
}

impl std::fmt::Debug for Log {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (first, last) = (self.first(), self.last());
        formatter
            .debug_struct("Log")
            .field("first", &first)
            .field("last", &last)
            .finish_non_exhaustive()
    }
}

impl Log {
    /// Opens or creates the log in `directory`, and starts its workers. Blocks while it reads all segments.
    ///
    /// # Errors
    /// See [`Error`]. A torn tail is not an error: it is truncated and reported in [`Opened::warnings`].
    pub fn open(
        environment: &Environment,
        directory: &Path,
        identity: Identity,
        options: LogOptions,
    ) -> Result<Opened, Error> {
        options.check()?;
        let disk = &*environment.disk;
        create_directory(disk, directory)?;
        let positions = Arc::new(Positions::open(disk, directory, identity)?);
        let expected = Expected {
            tail: positions.tail(),
            length_min: options.segment_bytes.min(limits::LOG_SEGMENT_BYTES_RELEASED_MIN),
        };
        let mut recovered = recover::recover(disk, directory, identity, options.cache_bytes, expected)?;
        if recovered.memory.last().is_some() {
            require_vote(disk, directory)?;
        }
        let (vote_file, vote) = open_vote(disk, directory, identity, &mut recovered.warnings)?;
        if let Some(current) = &recovered.current {
            positions.set_tail(current.tail());
            positions.sync().map_err(Error::disk(directory))?;
        }
        // An earlier process may have created these files and stopped before it synced their names.
        disk.sync_dir(directory).map_err(Error::disk(directory))?;

        let files = Files::start(environment, directory.to_owned(), options.segment_bytes);
        files.prepare(recovered.sequence_next);
        // The channel is unbounded, because callers apply backpressure based on the unflushed records.
        let (operations, queue) = mpsc::unbounded_channel();
        let purged = recovered.memory.purged();
        let memory = Arc::new(Mutex::new(recovered.memory));
        let metrics = Arc::new(LogMetrics::default());
        let writer = Writer {
            memory: memory.clone(),
            queue,
            files,
            positions: positions.clone(),
            identity,
            segment_bytes: options.segment_bytes,
            current: recovered.current,
            purged,
            buffer: Vec::new(),
            clock: environment.clock.clone(),
            metrics: metrics.clone(),
        };
        environment.spawn_essential_worker("log-writer", writer.run());
        let shared = Shared {
            identity,
            memory,
            operations,
            metrics,
            vote_file: Mutex::new(vote_file),
            vote: Mutex::new(vote),
            positions,
            disk: environment.disk.clone(),
        };
        Ok(Opened {
            log: Log {
                shared: Arc::new(shared),
            },
            warnings: recovered.warnings,
        })
    }

    /// Appends consecutive records, replacing all existing records from the first one's index on. The records are
    /// readable immediately, and are durable when `flushed` is called with `Ok`. Callbacks run in the order of the
    /// appends.
    ///
    /// After the first I/O error, this and all later operations fail, because a failed sync is never retried. An append
    /// that leaves a gap or starts at a purged index is rejected, and leaves the log intact. An empty log that has
    /// never been purged accepts any first index.
    pub fn append(&self, records: Vec<Record>, flushed: Flushed) {
        let mut memory = self.shared.memory.lock();
        let operation = match (memory.failed(), memory.check(&records)) {
            (Some(error), _) => Operation::Reject(error, flushed),
            (None, Err(reason)) => Operation::Reject(io::Error::new(io::ErrorKind::InvalidInput, reason), flushed),
            (None, Ok(())) => {
                memory.accept_append(&records);
                Operation::Append(records, flushed)
            }
        };
        // Send while holding the lock, so that the worker sees operations in the same order as the in-memory state.
        let unsent = self.shared.operations.send(operation);
        drop(memory);
        refuse(unsent);
    }

    /// Removes all records after `last`, or all records if `last` is `None`.
    pub fn truncate_after(&self, last: Option<Index>, done: Flushed) {
        let mut memory = self.shared.memory.lock();
        let from = last.map_or(memory.first(), Index::next);
        let operation = match memory.failed() {
            Some(error) => Operation::Reject(error, done),
            None if from < memory.first() => {
                let reason = format!(
                    "cannot remove the records from {from} on: the log begins at {}",
                    memory.first()
                );
                Operation::Reject(io::Error::new(io::ErrorKind::InvalidInput, reason), done)
            }
            None => {
                memory.accept_truncation(from);
                Operation::Truncate(from, done)
            }
        };
        let unsent = self.shared.operations.send(operation);
        drop(memory);
        refuse(unsent);
    }

    /// Removes all records up to and including `index`, whose term is `term`. `index` may be beyond the end of the log,
    /// in which case the next record is `index + 1`. Disk space is freed in whole segments. `done` is called when the
    /// purge is durable.
    pub fn purge_through(&self, index: Index, term: Term, done: Flushed) {
        let mut memory = self.shared.memory.lock();
        let operation = match memory.failed() {
            Some(error) => Operation::Reject(error, done),
            None => {
                memory.accept_purge(index, term);
                let (index, term) = memory.purged().unwrap_or((index, term));
                Operation::Purge(index, term, done)
            }
        };
        let unsent = self.shared.operations.send(operation);
        drop(memory);
        refuse(unsent);
    }

    /// Reads about `bytes_max` bytes of the records in `from..to`, and at least one record if any exists. The result is
    /// a consistent view of the log. Blocks if the records are not cached.
    ///
    /// # Errors
    /// Returns [`Error::Purged`], [`Error::Damaged`] or [`Error::Disk`].
    pub fn read(&self, from: Index, to: Index, bytes_max: usize) -> Result<Vec<Record>, Error> {
        let mut records: Vec<Record> = Vec::new();
        let mut from = from;
        let mut left = bytes_max;
        let mut truncations = None;
        loop {
            if !records.is_empty() && left == 0 {
                return Ok(records);
            }
            let found = {
                let memory = self.shared.memory.lock();
                // After a truncation, the records read so far may no longer be a prefix of the log.
                let changed = *truncations.get_or_insert(memory.truncations()) != memory.truncations();
                if !records.is_empty() && (changed || from < memory.first()) {
                    return Ok(records);
                }
                memory.find(from, to, left.min(limits::LOG_READ_BYTES))?
            };
            let more = match found {
                Found::Nothing => return Ok(records),
                Found::Records(more) => more,
                Found::Extent(extent) => extent.read()?,
            };
            for record in more {
                // Only the first record may exceed the byte limit.
                if !records.is_empty() && record.payload.len() > left {
                    return Ok(records);
                }
                left = left.saturating_sub(record.payload.len());
                from = record.index.next();
                records.push(record);
            }
        }
    }

    /// Like [`Log::read`], but never blocks. Returns `None` unless the record at `from` is cached.
    #[must_use]
    pub fn read_cached(&self, from: Index, to: Index, bytes_max: usize) -> Option<Vec<Record>> {
        match self.shared.memory.lock().find(from, to, bytes_max) {
            Ok(Found::Records(records)) => Some(records),
            Ok(Found::Nothing | Found::Extent(_)) | Err(_) => None,
        }
    }

    /// Rereads every segment from disk, bypassing the record cache, and verifies each record. Blocks.
    ///
    /// # Errors
    /// Returns [`Error::Damaged`] for a corrupt record, [`Error::Format`] for a corrupt segment header, or
    /// [`Error::Disk`].
    pub fn check(&self) -> Result<(), Error> {
        self.check_files()?;
        let segments = self.shared.memory.lock().segments();
        for (path, file, salt, end) in segments {
            let disk = &self.shared.disk;
            let opened = disk.can_bypass_cache().then(|| disk.open_uncached(&path));
            // A purge or a truncation may have deleted the segment meanwhile.
            if !self
                .shared
                .memory
                .lock()
                .segments()
                .iter()
                .any(|it| Arc::ptr_eq(&it.1, &file))
            {
                continue;
            }
            let uncached = opened.transpose().map_err(Error::disk(&path))?;
            let read = uncached.as_deref().unwrap_or(&*file).read_vec_at(end as usize, 0);
            let bytes = read.map_err(Error::disk(&path))?;
            if let Some(sequence) = segment::sequence_of(&path) {
                segment::Header::decode(&bytes, &path, self.shared.identity, sequence)?;
            }
            segment::scan_full(&bytes, salt, end).map_err(|damage| damage.in_file(&path))?;
        }
        Ok(())
    }

    /// Checks that no segment was deleted, which neither reads nor writes of an open file show. Rewrites a damaged vote file from
    /// memory. Blocks.
    ///
    /// # Errors
    /// Returns [`Error::Format`] for a deleted segment, or [`Error::Disk`].
    pub fn check_files(&self) -> Result<(), Error> {
        let paths = || {
            Vec::from_iter(
                self.shared
                    .memory
                    .lock()
                    .segments()
                    .into_iter()
                    .map(|segment| segment.0),
            )
        };
        for path in paths() {
            // A purge may have deleted the segment meanwhile.
            if !self.shared.disk.exists(&path).map_err(Error::disk(&path))? && paths().contains(&path) {
                return Err(format::LOG_SEGMENT.unreadable(&path, "the file was deleted").into());
            }
        }
        let mut file = self.shared.vote_file.lock();
        self.read_vote()
            .map_or(Ok(()), |vote| file.restore(&*self.shared.disk, &vote.to_value()))
    }

    /// Returns the index of the first record, or of the next record if the log is empty.
    #[must_use]
    pub fn first(&self) -> Index {
        self.shared.memory.lock().first()
    }

    /// Returns the index and term of the last record, or of the last purged record if the log is empty.
    #[must_use]
    pub fn last(&self) -> Option<(Index, Term)> {
        self.shared.memory.lock().last()
    }

    /// Returns the index and term of the last purged record.
    #[must_use]
    pub fn purged(&self) -> Option<(Index, Term)> {
        self.shared.memory.lock().purged()
    }

    /// Returns the error with which all appends fail after an I/O error, if one has occurred. The appends that were in
    /// flight at that time are lost.
    #[must_use]
    pub fn failed(&self) -> Option<io::Error> {
        self.shared.memory.lock().failed()
    }

    /// Returns the last durable index.
    #[must_use]
    pub fn flushed(&self) -> Option<Index> {
        self.shared.memory.lock().flushed()
    }

    /// Returns the number of segments.
    #[must_use]
    pub fn segment_count(&self) -> usize {
        self.shared.memory.lock().segment_count()
    }

    /// Returns the total written size of the segments that contain a record after `index`.
    #[must_use]
    pub fn segment_bytes_after(&self, index: Index) -> u64 {
        self.shared.memory.lock().segment_bytes_after(index)
    }

    /// Returns the total size of the records after `index`.
    #[must_use]
    pub fn bytes_after(&self, index: Index) -> u64 {
        self.shared.memory.lock().bytes_after(index)
    }

    /// Returns the size in bytes of the written records that follow `after`, up to and including `through`.
    #[must_use]
    pub fn bytes_between(&self, after: Index, through: Index) -> u64 {
        let memory = self.shared.memory.lock();
        memory.bytes_after(after).saturating_sub(memory.bytes_after(through))
    }

    /// Returns the writer's metrics.
    #[must_use]
    pub fn metrics(&self) -> &LogMetrics {
        &self.shared.metrics
    }

    /// Returns the term of the record at `index`, which may also be the last purged record.
    #[must_use]
    pub fn term_at(&self, index: Index) -> Option<Term> {
        self.shared.memory.lock().term_at(index)
    }

    /// Durably saves the vote. Blocks.
    ///
    /// # Errors
    /// After an I/O error, it is unknown whether the vote was saved, so the node must stop.
    pub fn save_vote(&self, vote: Vote) -> io::Result<()> {
        let mut file = self.shared.vote_file.lock();
        file.save(&vote.to_value(), true)?;
        *self.shared.vote.lock() = Some(vote);
        file.duplicate(&vote.to_value())
    }

    /// Returns the most recently saved vote.
    #[must_use]
    pub fn read_vote(&self) -> Option<Vote> {
        *self.shared.vote.lock()
    }

    /// Saves the commit position without syncing it. After a crash, the log may have an older position, or none.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn save_committed(&self, committed: Option<(Index, Term)>) -> io::Result<()> {
        self.set_committed(committed);
        self.write_committed()
    }

    /// Sets the commit position in memory. It is saved by [`Log::write_committed`], and at shutdown.
    pub fn set_committed(&self, committed: Option<(Index, Term)>) {
        self.shared.positions.set_committed(committed);
    }

    /// Saves the commit position without syncing it, if it has changed. Blocks.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn write_committed(&self) -> io::Result<()> {
        self.shared.positions.write()
    }

    /// Writes, syncs and reads the commit position, which shows that the disk responds. Blocks.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn probe_disk(&self) -> io::Result<()> {
        self.shared.positions.sync()
    }

    /// Returns whether the log has ever recorded any of its records as committed.
    #[must_use]
    pub fn knew_committed(&self) -> bool {
        self.shared.positions.committed().is_some()
    }

    /// Returns the saved commit position, clamped to the range from the last purged record to the last record.
    #[must_use]
    pub fn read_committed(&self) -> Option<(Index, Term)> {
        let committed = self.shared.positions.committed();
        let memory = self.shared.memory.lock();
        let (index, term) = committed.max(memory.purged())?;
        let (last, last_term) = memory.last()?;
        if index > last {
            return Some((last, last_term));
        }
        match memory.term_at(index) {
            Some(found) if found == term => Some((index, term)),
            // The committed record was lost and has been replaced, so only the purged records are known to be
            // committed.
            Some(_) | None => memory.purged(),
        }
    }

    /// Waits until all queued operations have completed and the workers have exited. Later appends fail.
    pub async fn shutdown(&self) {
        let (done, ended) = oneshot::channel();
        if self.shared.operations.send(Operation::Shutdown(done)).is_ok() {
            // An error means that the worker has ended already.
            let _ = ended.await;
        }
    }
}

/// Returns whether `directory` contains a log. A log exists from [`begin`] on, for the node's whole lifetime.
///
/// # Errors
/// Returns [`Error::Disk`] on an I/O error.
pub fn exists(disk: &(dyn Disk + 'static), directory: &Path) -> Result<bool, Error> {
    let vote = directory.join(VOTE_FILE);
    disk.exists(&vote).map_err(Error::disk(&vote))
}

/// Durably creates an empty log. A node does this before it writes its identity, so a node with an identity but no log
/// has lost its log.
///
/// # Errors
/// Returns [`Error::Disk`] on an I/O error, or [`Error::Format`] if the directory contains another node's log.
pub fn begin(disk: &(dyn Disk + 'static), directory: &Path, identity: Identity) -> Result<(), Error> {
    create_directory(disk, directory)?;
    let vote = directory.join(VOTE_FILE);
    match Slots::open(disk, &vote, format::VOTE, identity) {
        // An interrupted earlier start may have used a different identity.
        Err(Error::Format(format::Error::Foreign { .. })) if recover::list(disk, directory)?.is_empty() => {
            slots::discard(disk, &vote)?;
            Slots::open(disk, &vote, format::VOTE, identity).map(drop)
        }
        opened => opened.map(drop),
    }
}

/// Fails an operation that could not be sent because the worker has exited.
fn refuse(unsent: Result<(), mpsc::error::SendError<Operation>>) {
    if let Err(mpsc::error::SendError(operation)) = unsent
        && let Ok(flushed) = operation.into_flushed()
    {
        flushed(Err(io::Error::other("the log is shut down")));
    }
}

impl Extent {
    fn read(self) -> Result<Vec<Record>, Error> {
        let length = (self.stop - self.start) as usize;
        let buffer = self.file.read_vec_at(length, u64::from(self.start));
        let buffer = Bytes::from(buffer.map_err(Error::disk(&self.path))?);
        let mut records = Vec::with_capacity(self.positions.len());
        for (index, offset) in self.positions {
            let at = (offset - self.start) as usize;
            let detail = match Frame::decode(buffer.get(at..).unwrap_or_default(), self.salt, offset) {
                Decoded::Frame(frame) if frame.index == index => {
                    let payload = at + record::HEADER_BYTES;
                    let payload = buffer.slice(payload..payload + frame.payload_bytes as usize);
                    records.push(frame.with_payload(payload));
                    continue;
                }
                Decoded::Frame(_) => "found a different record",
                Decoded::End => "found no record",
                Decoded::Bad(detail) => detail,
            };
            return Err(Error::Damaged {
                file: self.path,
                offset: u64::from(offset),
                detail: format!("record {index}: {detail}"),
            });
        }
        Ok(records)
    }
}

fn create_directory(disk: &(dyn Disk + 'static), directory: &Path) -> Result<(), Error> {
    disk.create_dir_all(directory).map_err(Error::disk(directory))?;
    // The previous process may have created or removed a file here and ended before it synced the directory.
    disk.sync_dir(directory).map_err(Error::disk(directory))?;
    crate::durable::sync_parent(disk, directory).map_err(Error::disk(directory))
}

/// Checks that the vote file exists, as it is created before the first record. A node that has lost the file may
/// already have voted, and must not vote again.
fn require_vote(disk: &(dyn Disk + 'static), directory: &Path) -> Result<(), Error> {
    if exists(disk, directory)? {
        return Ok(());
    }
    let detail = "the file is missing, but the log contains records";
    Err(format::VOTE.unreadable(&directory.join(VOTE_FILE), detail).into())
}

fn open_vote(
    disk: &(dyn Disk + 'static),
    directory: &Path,
    identity: Identity,
    warnings: &mut Vec<String>,
) -> Result<(Slots, Option<Vote>), Error> {
    let path: PathBuf = directory.join(VOTE_FILE);
    let opened = Slots::open(disk, &path, format::VOTE, identity)?;
    if opened.torn {
        warnings.push(format!(
            "{}: one of the two copies of the vote was torn; using the other copy",
            path.display()
        ));
    }
    if let Some(value) = &opened.value {
        opened.slots.duplicate(value).map_err(Error::disk(&path))?;
    }
    Ok((opened.slots, opened.value.as_ref().map(Vote::from_value)))
}

#[cfg(test)]
mod tests;

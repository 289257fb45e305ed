//! The log writer. Each round uses one write and one sync for all operations that have queued up since the previous
//! round.

use std::io;
use std::sync::Arc;

use environment::channel::{mpsc, oneshot};
use environment::{Clock, File};
use machine::{Index, Term};
use parking_lot::Mutex;

use super::files::Files;
use super::memory::{Memory, Segment};
use super::metrics::LogMetrics;
use super::positions::{Positions, Tail};
use super::record::{Frame, Tag, frame_bytes};
use super::segment::{self, HEADER_BYTES, Header};
use super::{Flushed, Identity, Record};
use crate::limits::LOG_ROUND_BYTES;

/// A request to the writer.
pub(super) enum Operation {
    Append(Vec<Record>, Flushed),
    Truncate(Index, Flushed),
    Purge(Index, Term, Flushed),
    /// A rejected operation. It is queued so that callbacks run in order.
    Reject(io::Error, Flushed),
    Shutdown(oneshot::Sender<()>),
}

/// The active segment, which receives new frames.
pub(super) struct Current {
    pub file: Arc<dyn File>,
    pub salt: u32,
    /// The offset of the next frame.
    pub end: u32,
    /// The number of bytes that are known to be durable.
    pub durable: u32,
    pub sequence: u64,
    /// The length of the file. Only the first round can increase it.
    pub length: u32,
}

impl Current {
    pub fn tail(&self) -> Tail {
        Tail {
            sequence: self.sequence,
            end: self.durable,
            length: self.length,
        }
    }

    fn fits(&self, bytes: usize, segment_bytes: u32) -> bool {
        self.end as usize + bytes <= self.length.min(segment_bytes) as usize
    }
}

pub(super) struct Writer {
    pub memory: Arc<Mutex<Memory>>,
    pub queue: mpsc::UnboundedReceiver<Operation>,
    pub files: Files,
    pub positions: Arc<Positions>,
    pub identity: Identity,
    pub segment_bytes: u32,
    pub current: Option<Current>,
    /// The last purge that is durable.
    pub purged: Option<(Index, Term)>,
    pub buffer: Vec<u8>,
    /// The clock, which is used only for metrics. No decision depends on it.
    pub clock: Arc<dyn Clock>,
    pub metrics: Arc<LogMetrics>,
}

/// The effect of a written frame, which is recorded in memory once the frame is durable.
pub(super) enum WrittenFrame {
    Record(Index, u32),
    Truncation(Index),
    Purge(Index, Term),
}

impl Writer {
    pub(super) async fn run(mut self) {
        while let Some(first) = self.queue.recv().await {
            let mut round = Vec::new();
            let mut bytes = 0;
            let mut next = Some(first);
            let mut shutdown = None;
            while let Some(operation) = next {
                bytes += operation.bytes();
                if let Operation::Shutdown(done) = operation {
                    shutdown = Some(done);
                    break;
                }
                round.push(operation);
                next = if bytes < LOG_ROUND_BYTES {
                    self.queue.try_recv().ok()
                } else {
                    None
                };
            }
            self.round(round, bytes).await;
            if let Some(done) = shutdown {
                self.end(done).await;
                return;
            }
        }
        self.files.finish().await;
    }

    /// Closes the queue, fails the operations that are still queued, and stops the file worker.
    async fn end(mut self, done: oneshot::Sender<()>) {
        self.queue.close();
        // An older commit position is safe.
        self.positions.write().ok();
        let mut also = Vec::new();
        while let Some(operation) = self.queue.recv().await {
            match operation.into_flushed() {
                Ok(flushed) => flushed(Err(io::Error::other("the log is shut down"))),
                Err(done) => also.push(done),
            }
        }
        self.files.finish().await;
        for done in also.into_iter().chain([done]) {
            // The caller may have stopped waiting.
            let _ = done.send(());
        }
    }

    async fn round(&mut self, round: Vec<Operation>, bytes: usize) {
        let failed = self.memory.lock().failed();
        let first = round.iter().find_map(Operation::first);
        let space = match failed {
            Some(error) => Err(error),
            None if bytes == 0 => Ok(None),
            None => self.rotate_if_full(first, bytes).await,
        };
        let result = space.and_then(|fresh| self.write(&round, fresh)).inspect_err(|error| {
            let mut memory = self.memory.lock();
            if memory.failed().is_none() {
                tracing::error!(%error, "the log could not be written");
                memory.fail(error);
            }
        });
        for operation in round {
            match operation {
                Operation::Reject(error, flushed) => flushed(Err(error)),
                Operation::Append(_, flushed) | Operation::Truncate(_, flushed) | Operation::Purge(_, _, flushed) => {
                    let duplicate = |error: &io::Error| io::Error::new(error.kind(), error.to_string());
                    flushed(result.as_ref().copied().map_err(duplicate));
                }
                Operation::Shutdown(_) => {}
            }
        }
        if result.is_ok()
            && self.queue.is_empty()
            && let Err(error) = self.mark_durable()
        {
            tracing::error!(%error, "the log could not be written");
            self.memory.lock().fail(&error);
        }
    }

    /// Writes and syncs a round, and then updates the in-memory state that readers use.
    fn write(&mut self, round: &[Operation], fresh: Option<Segment>) -> io::Result<()> {
        let waiting = round.iter().filter(|operation| operation.is_tracked()).count();
        if round.iter().all(|operation| operation.bytes() == 0) {
            self.memory.lock().mark_durable(waiting);
            return Ok(());
        }
        let Some(current) = &mut self.current else {
            return Err(io::Error::other("there is no segment to write to"));
        };
        // A new segment's header is written together with its first frames.
        let start = if fresh.is_some() { 0 } else { current.end };
        let placed = encode(round, current, &mut self.buffer);
        let started = self.clock.now();
        current.file.write_all_at(&self.buffer, u64::from(start))?;
        let written = self.clock.now();
        current.file.sync_data()?;
        let synced = self.clock.now();
        self.metrics.round(&placed, self.buffer.len(), started, written, synced);
        current.end = start + self.buffer.len() as u32;
        current.durable = current.end;
        debug_assert!(
            fresh.is_some() || current.end <= current.length,
            "only its first round grows a segment"
        );
        current.length = current.length.max(current.end);
        self.positions.set_tail(current.tail());
        if fresh.is_some() {
            // The loss of this segment must be detectable before any of its records is acknowledged.
            self.positions.sync()?;
        }
        self.buffer.clear();
        self.buffer.shrink_to(LOG_ROUND_BYTES);

        let mut memory = self.memory.lock();
        if let Some(segment) = fresh {
            memory.add_segment(segment);
        }
        let mut purged = None;
        for placed in placed {
            match placed {
                WrittenFrame::Record(index, offset) => memory.set_location(index, offset),
                WrittenFrame::Truncation(from) => memory.clear_locations(from),
                WrittenFrame::Purge(index, term) => purged = Some((index, term)),
            }
        }
        memory.set_end(current.end);
        memory.mark_durable(waiting);
        if let Some((index, term)) = purged {
            self.purged = Some((index, term));
            self.files.remove(memory.drop_purged(index));
        }
        Ok(())
    }

    /// Switches to the next segment if the current one is sealed, or if the round does not fit. The buffer then contains the
    /// new segment's header.
    async fn rotate_if_full(&mut self, first: Option<Index>, bytes: usize) -> io::Result<Option<Segment>> {
        let is_sealed = std::mem::take(&mut self.memory.lock().is_sealed);
        if let Some(current) = &self.current
            && !is_sealed
            && current.fits(bytes, self.segment_bytes)
        {
            return Ok(None);
        }
        let prepared = self.files.prepared().await?;
        debug_assert!(
            self.current
                .as_ref()
                .is_none_or(|current| current.sequence + 1 == prepared.sequence),
            "segments are numbered consecutively"
        );
        let header = Header {
            identity: self.identity,
            sequence: prepared.sequence,
            first: first.unwrap_or_default(),
            // Beyond the durable length, there is at most an unsynced `Durable` frame, which may be torn.
            previous_end: self.current.as_ref().map_or(0, |current| current.durable),
            purged: self.purged,
        };
        self.buffer.clear();
        header.encode(&mut self.buffer);
        let salt = segment::salt(self.identity, prepared.sequence);
        let full = self.current.replace(Current {
            file: prepared.file.clone(),
            salt,
            end: HEADER_BYTES as u32,
            durable: 0,
            sequence: prepared.sequence,
            length: self.segment_bytes,
        });
        if let Some(full) = full {
            self.files.evict(full.file);
        }
        self.files.prepare(prepared.sequence + 1);
        let segment = Segment::new(prepared.path, prepared.file, salt, HEADER_BYTES as u32);
        Ok(Some(segment))
    }

    /// Writes a `Durable` frame without syncing it. Once that frame is on disk, corruption of the previous round cannot
    /// be mistaken for a torn write.
    fn mark_durable(&mut self) -> io::Result<()> {
        let Some(current) = &mut self.current else {
            return Ok(());
        };
        let space = current.fits(frame_bytes(0), self.segment_bytes);
        if !space || current.durable < current.end {
            return Ok(());
        }
        self.buffer.clear();
        let mark = Frame::mark(Tag::Durable, Index(0), Term(0), current.durable);
        mark.encode(&[], current.salt, current.end, &mut self.buffer);
        current.file.write_all_at(&self.buffer, u64::from(current.end))?;
        current.end += self.buffer.len() as u32;
        self.buffer.clear();
        Ok(())
    }
}

/// Appends the frames of a round to the buffer, which may already contain the segment's header.
fn encode(round: &[Operation], current: &Current, buffer: &mut Vec<u8>) -> Vec<WrittenFrame> {
    let start = if buffer.is_empty() { current.end } else { 0 };
    let mut placed = Vec::new();
    for operation in round {
        let at = start + buffer.len() as u32;
        match operation {
            Operation::Append(records, _) => {
                for record in records {
                    let at = start + buffer.len() as u32;
                    Frame::of(record, current.durable).encode(&record.payload, current.salt, at, buffer);
                    placed.push(WrittenFrame::Record(record.index, at));
                }
            }
            Operation::Truncate(from, _) => {
                Frame::mark(Tag::Truncate, *from, Term(0), current.durable).encode(&[], current.salt, at, buffer);
                placed.push(WrittenFrame::Truncation(*from));
            }
            Operation::Purge(index, term, _) => {
                Frame::mark(Tag::Purge, *index, *term, current.durable).encode(&[], current.salt, at, buffer);
                placed.push(WrittenFrame::Purge(*index, *term));
            }
            Operation::Reject(..) | Operation::Shutdown(_) => {}
        }
    }
    placed
}

impl Operation {
    /// Returns the size of the operation's frames.
    fn bytes(&self) -> usize {
        match self {
            Operation::Append(records, _) => records.iter().map(|record| frame_bytes(record.payload.len())).sum(),
            Operation::Truncate(..) | Operation::Purge(..) => frame_bytes(0),
            Operation::Reject(..) | Operation::Shutdown(_) => 0,
        }
    }

    fn first(&self) -> Option<Index> {
        match self {
            Operation::Append(records, _) => records.first().map(|record| record.index),
            Operation::Truncate(..) | Operation::Purge(..) | Operation::Reject(..) | Operation::Shutdown(_) => None,
        }
    }

    /// Returns whether [`Memory`] tracks this operation as pending.
    fn is_tracked(&self) -> bool {
        match self {
            Operation::Append(..) | Operation::Truncate(..) | Operation::Purge(..) => true,
            Operation::Reject(..) | Operation::Shutdown(_) => false,
        }
    }

    pub(super) fn into_flushed(self) -> Result<Flushed, oneshot::Sender<()>> {
        match self {
            Operation::Append(_, flushed)
            | Operation::Truncate(_, flushed)
            | Operation::Purge(_, _, flushed)
            | Operation::Reject(_, flushed) => Ok(flushed),
            Operation::Shutdown(done) => Err(done),
        }
    }
}

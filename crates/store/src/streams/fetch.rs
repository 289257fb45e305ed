//! Reads and verifies batches at a position in a segment file or in a cached block.

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use environment::{Disk, File};
use machine::{Event, Offset};

use super::segment::{HEADER_BYTES, Segment};
use super::{Error, batch, index, lost, tiering};
use crate::limits::{STREAM_INDEX_BYTES, STREAM_INDEX_FILE_BYTES, STREAM_READ_BYTES};

/// The position at which a read starts.
pub(super) struct ReadPosition {
    /// The segment's file, or the name of a block's stream.
    path: PathBuf,
    source: Source,
    position: u64,
    /// Offset of the first event at `position`.
    base: Offset,
    stop: u64,
}

enum Source {
    Open(Arc<dyn File>),
    Closed { has_index_file: bool },
    Block(Arc<Vec<u8>>),
}

impl ReadPosition {
    pub(super) fn in_segment(segment: &Segment, from: Offset) -> ReadPosition {
        let (base, position) = segment.index.find(from).unwrap_or((segment.base, HEADER_BYTES as u64));
        let has_index_file = segment.has_index_file;
        ReadPosition {
            path: segment.path.clone(),
            source: (segment.file.clone()).map_or(Source::Closed { has_index_file }, Source::Open),
            position,
            base,
            stop: segment.bytes,
        }
    }

    pub(super) fn in_block(stream: &str, object: Arc<Vec<u8>>, from: Offset) -> ReadPosition {
        let stop = object.len() as u64;
        let (base, position) = tiering::seek(&object, from).unwrap_or((from, stop));
        ReadPosition {
            path: stream.into(),
            source: Source::Block(object),
            position,
            base,
            stop,
        }
    }

    /// Moves closer to `from` by the segment's index file. Without a readable file, the read skips more batches.
    pub(super) fn refined(mut self, disk: &(dyn Disk + 'static), from: Offset) -> ReadPosition {
        if matches!(self.source, Source::Closed { has_index_file: true })
            && self.base < from
            && let Some(found) = index::load(disk, &self.path).and_then(|index| index.find(from))
        {
            (self.base, self.position) = found.max((self.base, self.position));
        }
        self
    }

    pub(super) fn is_in_block(&self) -> bool {
        matches!(self.source, Source::Block(_))
    }

    /// Returns the error for an invalid batch. An invalid block says nothing about this node's disk, so it must not
    /// cause a rebuild.
    pub(super) fn invalid(&self, position: u64, detail: &str) -> Error {
        if self.is_in_block() {
            let message = format!("an offloaded block is invalid at byte {position}: {detail}");
            return Error::disk(&self.path)(io::Error::other(message));
        }
        Error::damaged(&self.path, position, detail)
    }

    /// Reads batches, starting with the batch that contains the start of `range`. Also returns their byte position.
    pub(super) fn fetch(
        &self,
        disk: &dyn Disk,
        range: &Range<Offset>,
        bytes_max: usize,
    ) -> Result<(u64, Fetched), Error> {
        // The target batch starts within one index interval, or directly after one large batch.
        let wanted = |interval: u64| bytes_max.min(STREAM_READ_BYTES) + interval as usize;
        match &self.source {
            Source::Open(file) => self.fetch_with(range, bytes_max, wanted(STREAM_INDEX_BYTES), |bytes, at| {
                file.read_vec_at(bytes, at)
            }),
            Source::Closed { has_index_file } => {
                let file = disk.open(&self.path).map_err(Error::disk(&self.path))?;
                let interval = if *has_index_file {
                    STREAM_INDEX_FILE_BYTES
                } else {
                    STREAM_INDEX_BYTES
                };
                self.fetch_with(range, bytes_max, wanted(interval), |bytes, at| {
                    file.read_vec_at(bytes, at)
                })
            }
            // The batches are copied, so that a slow client does not keep an evicted block in memory.
            Source::Block(object) => self.fetch_with(range, bytes_max, wanted(STREAM_INDEX_BYTES), |bytes, at| {
                Ok(object
                    .get(at as usize..at as usize + bytes)
                    .unwrap_or_default()
                    .to_vec())
            }),
        }
    }

    fn fetch_with(
        &self,
        range: &Range<Offset>,
        bytes_max: usize,
        mut wanted: usize,
        read_at: impl Fn(usize, u64) -> io::Result<Vec<u8>>,
    ) -> Result<(u64, Fetched), Error> {
        let (mut at, mut base) = (self.position, self.base);
        loop {
            let left = usize::try_from(self.stop.saturating_sub(at)).unwrap_or(usize::MAX);
            let requested = wanted.min(left);
            let buffer = read_at(requested, at).map_err(Error::disk(&self.path))?;
            let read = buffer.len();
            let damaged = |cursor: usize, detail: &str| self.invalid(at + cursor as u64, detail);
            let part = part(&buffer, base, range, bytes_max).map_err(|(cursor, detail)| damaged(cursor, detail))?;
            if part.start < part.stop {
                let batches = Bytes::from(buffer).slice(part.start..part.stop);
                let next = part.next;
                return Ok((at + part.start as u64, Fetched { batches, next }));
            }
            if let Some(next) = part.lost_end {
                return Err(Error::Lost { next });
            }
            if read == left || read < requested {
                return Err(damaged(part.stop, "the file ends in the middle of a batch"));
            }
            at += part.stop as u64;
            base = part.next;
            wanted = wanted.max(part.needed);
        }
    }
}

/// Complete batches, and the offset after their last event.
pub(super) struct Fetched {
    pub batches: Bytes,
    pub next: Offset,
}

/// Removes the events outside `range` from the batches.
pub(super) fn within(fetched: Fetched, range: &Range<Offset>) -> Result<Fetched, &'static str> {
    let Fetched { mut batches, next } = fetched;
    if batch::header(&batches)?.base >= range.start && next <= range.end {
        return Ok(Fetched { batches, next });
    }
    let mut out = Vec::with_capacity(batches.len());
    while !batches.is_empty() {
        let header = batch::header(&batches)?;
        let whole = batches.split_to(header.bytes.min(batches.len()));
        if header.base >= range.start && header.next <= range.end {
            out.extend_from_slice(&whole);
            continue;
        }
        let mut events = batch::decode(&whole)?;
        events.retain(|event| range.contains(&event.offset));
        batch::encode(header.time, events.iter().map(Event::view), &mut out);
    }
    Ok(Fetched {
        batches: out.into(),
        next: next.min(range.end),
    })
}

/// The part of a read buffer that contains the requested batches.
struct Part {
    start: usize,
    /// Byte position at which the complete batches end.
    stop: usize,
    /// Offset after the last event in those batches.
    next: Offset,
    /// Size in bytes of the batch that starts at `stop`.
    needed: usize,
    /// The offset after the lost events, if the batch at `stop` is a placeholder.
    lost_end: Option<Offset>,
}

/// Locates and verifies the requested batches in `bytes`. The first batch must start at offset `base`, and each later
/// batch where the previous one ends. This needs a separate check because checksums do not cover base offsets.
fn part(bytes: &[u8], base: Offset, range: &Range<Offset>, bytes_max: usize) -> Result<Part, (usize, &'static str)> {
    let mut part = Part {
        start: 0,
        stop: 0,
        next: base,
        needed: batch::HEADER_BYTES,
        lost_end: None,
    };
    loop {
        let rest = &bytes[part.stop..];
        part.needed = match batch::total_size(rest) {
            Some(whole) => whole.map_err(|detail| (part.stop, detail))?,
            None => batch::HEADER_BYTES,
        };
        let taken = part.stop - part.start;
        if rest.len() < part.needed || (taken > 0 && taken + part.needed > bytes_max) {
            return Ok(part);
        }
        let header = batch::check(rest).map_err(|detail| (part.stop, detail))?;
        if header.base != part.next {
            return Err((part.stop, "batch has an unexpected base offset"));
        }
        part.lost_end = lost::end_of(rest, &header).filter(|_| header.next > range.start);
        if part.lost_end.is_some() || (taken > 0 && header.base >= range.end) {
            return Ok(part);
        }
        part.stop += header.bytes;
        part.next = header.next;
        if header.next <= range.start {
            part.start = part.stop;
        }
    }
}

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use environment::channel::Notify;
use environment::metrics::Counter;
use environment::{Disk, File};
use machine::{BatchPage, Event, EventPage, Offset, TimeMs};
use parking_lot::RwLock;

use super::segment::{HEADER_BYTES, Segment};
use super::{Error, batch};
use crate::limits::{STREAM_INDEX_BYTES, STREAM_READ_BYTES};

/// A handle for reading streams concurrently with the writer. Clones share the same state.
#[derive(Clone)]
pub struct StreamReader {
    pub(super) shared: Arc<Shared>,
}

/// The offset range and segments of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamSpan {
    /// The first readable offset. The event at this offset may not exist yet.
    pub start: Offset,
    /// Offset of the next event to be appended.
    pub end: Offset,
    /// The segments, in offset order.
    pub segments: Vec<SegmentSpan>,
}

/// A summary of one segment file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentSpan {
    /// Offset of the segment's first event.
    pub base: Offset,
    /// Valid length of the file in bytes, including the header.
    pub bytes: u64,
    /// Timestamp of the segment's latest event.
    pub last: TimeMs,
}

/// State shared by the writer and all readers.
pub(super) struct Shared {
    pub disk: Arc<dyn Disk>,
    pub streams: RwLock<BTreeMap<String, Arc<SharedStream>>>,
    /// Notified when a stream is created or the writer is dropped.
    pub changed: Notify,
    pub closed: AtomicBool,
    /// Bytes of batches written since the streams were opened.
    pub bytes: Counter,
}

/// The state of one stream that is visible to readers.
pub(super) struct SharedStream {
    pub extent: RwLock<Extent>,
    /// Notified when the stream grows or the writer is dropped.
    pub changed: Notify,
}

/// The readable range and segments of a stream.
pub(super) struct Extent {
    pub start: Offset,
    pub end: Offset,
    pub segments: Vec<Segment>,
}

/// The result of looking up an offset in a stream.
struct Lookup {
    start: Offset,
    end: Offset,
    /// `None` if the offset is at or after the end of the stream.
    location: Option<ReadPosition>,
}

/// The position in a segment at which a read starts.
struct ReadPosition {
    path: PathBuf,
    file: Option<Arc<dyn File>>,
    position: u64,
    /// Offset of the first event at `position`.
    base: Offset,
    stop: u64,
}

impl StreamReader {
    /// Reads about `bytes_max` bytes of events, starting at `from`. Returns at least one event if any is available, or
    /// `None` if the stream does not exist. This call blocks.
    ///
    /// # Errors
    /// [`Error::Trimmed`], [`Error::Disk`], [`Error::Damaged`].
    pub fn read(&self, stream: &str, from: Offset, bytes_max: usize) -> Result<Option<EventPage>, Error> {
        let Some(Lookup { start, end, location }) = self.find(stream, from)? else {
            return Ok(None);
        };
        let mut events = Vec::new();
        let Some(location) = location else {
            return Ok(Some(EventPage { events, start, end }));
        };
        let (at, Fetched { mut batches, .. }) = self.fetch(stream, &location, from..Offset(u64::MAX), bytes_max)?;
        let mut bytes = 0;
        'page: while !batches.is_empty() {
            let damaged = |detail: &str| Error::damaged(&location.path, at, detail);
            let header = batch::header(&batches).map_err(damaged)?;
            let batch = batches.split_to(header.bytes.min(batches.len()));
            for event in batch::decode(&batch).map_err(damaged)? {
                if event.offset < from {
                    continue;
                }
                bytes += event.value.len() + event.key.as_ref().map_or(0, Bytes::len);
                if bytes > bytes_max && !events.is_empty() {
                    break 'page;
                }
                events.push(event);
            }
        }
        Ok(Some(EventPage { events, start, end }))
    }

    /// Reads about `bytes_max` bytes of encoded batches for the events in `range`. Returns at least one batch if any is
    /// available, or `None` if the stream does not exist. This call blocks.
    ///
    /// A batch that crosses a boundary of `range` is re-encoded without the events outside the range, which may have
    /// been trimmed.
    ///
    /// # Errors
    /// [`Error::Trimmed`], [`Error::Disk`], [`Error::Damaged`].
    pub fn read_batches(
        &self,
        stream: &str,
        range: Range<Offset>,
        bytes_max: usize,
    ) -> Result<Option<BatchPage>, Error> {
        let from = range.start;
        let Some(Lookup { start, end, location }) = self.find(stream, from)? else {
            return Ok(None);
        };
        let Fetched { batches, next } = match location {
            Some(location) => {
                let (at, fetched) = self.fetch(stream, &location, range.clone(), bytes_max)?;
                within(fetched, &range).map_err(|detail| Error::damaged(&location.path, at, detail))?
            }
            None => Fetched {
                batches: Bytes::new(),
                next: from,
            },
        };
        Ok(Some(BatchPage {
            batches,
            next,
            start,
            end,
        }))
    }

    /// Returns the offset of the next event, or `None` if the stream does not exist.
    #[must_use]
    pub fn end(&self, stream: &str) -> Option<Offset> {
        let streams = self.shared.streams.read();
        streams.get(stream).map(|shared_stream| shared_stream.extent.read().end)
    }

    /// Like [`StreamReader::read_batches`], but returns unmodified batches, starting with the batch that contains
    /// `from`. This call blocks.
    ///
    /// # Errors
    /// See [`StreamReader::read_batches`].
    pub fn read_whole(&self, stream: &str, from: Offset, bytes_max: usize) -> Result<Bytes, Error> {
        let Some(location) = self.find(stream, from)?.and_then(|found| found.location) else {
            return Ok(Bytes::new());
        };
        let (_, fetched) = self.fetch(stream, &location, from..Offset(u64::MAX), bytes_max)?;
        Ok(fetched.batches)
    }

    /// Returns the offset range of a stream, or `None` if the stream does not exist.
    #[must_use]
    pub fn extent(&self, stream: &str) -> Option<Range<Offset>> {
        let streams = self.shared.streams.read();
        let extent = streams.get(stream)?.extent.read();
        Some(extent.start..extent.end)
    }

    /// Returns an offset at or shortly before the first event whose timestamp is at least `time`. Returns the end
    /// offset if there is no such event, or `None` if the stream does not exist.
    #[must_use]
    pub fn near(&self, stream: &str, time: TimeMs) -> Option<Offset> {
        let streams = self.shared.streams.read();
        let extent = streams.get(stream)?.extent.read();
        let segment = extent.segments.iter().find(|segment| segment.last >= time);
        let near = segment.map_or(extent.end, |segment| segment.index.near(time).unwrap_or(segment.base));
        Some(near.max(extent.start))
    }

    /// Returns the span of every stream, by name.
    #[must_use]
    pub fn spans(&self) -> BTreeMap<String, StreamSpan> {
        let streams = self.shared.streams.read();
        let extent = |shared_stream: &SharedStream| {
            let extent = shared_stream.extent.read();
            StreamSpan {
                start: extent.start,
                end: extent.end,
                segments: extent.segments.iter().map(Segment::span).collect(),
            }
        };
        streams
            .iter()
            .map(|(name, shared_stream)| (name.clone(), extent(shared_stream)))
            .collect()
    }

    /// Returns the end offset of every stream.
    #[must_use]
    pub fn ends(&self) -> Vec<(String, Offset)> {
        let streams = self.shared.streams.read();
        let ends = streams
            .iter()
            .map(|(name, shared_stream)| (name.clone(), shared_stream.extent.read().end));
        ends.collect()
    }

    /// Returns the number of bytes written to all streams since they were opened.
    #[must_use]
    pub fn bytes_written(&self) -> u64 {
        self.shared.bytes.get()
    }

    /// Waits until the stream's end offset exceeds `beyond`, or the streams are closed.
    pub async fn wait_beyond(&self, stream: &str, beyond: Offset) {
        loop {
            let shared_stream = self.shared.streams.read().get(stream).cloned();
            let changed = match &shared_stream {
                Some(shared_stream) => &shared_stream.changed,
                None => &self.shared.changed,
            };
            let mut changed = std::pin::pin!(changed.notified());
            // Register for notification before checking the offset, so that no change is missed.
            changed.as_mut().enable();

            let passed = shared_stream
                .as_ref()
                .is_some_and(|shared_stream| shared_stream.extent.read().end > beyond);
            if passed || self.shared.closed.load(Ordering::Acquire) {
                return;
            }
            if shared_stream.is_some() || !self.shared.streams.read().contains_key(stream) {
                changed.await;
            }
        }
    }

    fn find(&self, stream: &str, from: Offset) -> Result<Option<Lookup>, Error> {
        let shared_stream = self.shared.streams.read().get(stream).cloned();
        let Some(shared_stream) = shared_stream else {
            return Ok(None);
        };
        let extent = shared_stream.extent.read();
        if from < extent.start {
            return Err(Error::Trimmed {
                stream: stream.to_owned(),
                start: extent.start,
            });
        }
        let after = extent.segments.partition_point(|segment| segment.base <= from);
        let segment = extent
            .segments
            .get(after.saturating_sub(1))
            .filter(|_| from < extent.end);
        let location = segment.map(|segment| {
            let (base, position) = segment.index.find(from).unwrap_or((segment.base, HEADER_BYTES as u64));
            ReadPosition {
                path: segment.path.clone(),
                file: segment.file.clone(),
                position,
                base,
                stop: segment.bytes,
            }
        });
        Ok(Some(Lookup {
            start: extent.start,
            end: extent.end,
            location,
        }))
    }

    /// Reads batches, starting with the batch that contains the start of `range`. Also returns their byte position in
    /// the file.
    fn fetch(
        &self,
        stream: &str,
        location: &ReadPosition,
        range: Range<Offset>,
        bytes_max: usize,
    ) -> Result<(u64, Fetched), Error> {
        match self.fetch_at(location, &range, bytes_max) {
            Ok(found) => Ok(found),
            // The segment may have been deleted since the lookup. In that case, report that the offset was trimmed.
            Err(error) => self.find(stream, range.start).and(Err(error)),
        }
    }

    fn fetch_at(
        &self,
        location: &ReadPosition,
        range: &Range<Offset>,
        bytes_max: usize,
    ) -> Result<(u64, Fetched), Error> {
        let file: Arc<dyn File> = match &location.file {
            Some(file) => file.clone(),
            None => {
                let opened = self.shared.disk.open(&location.path);
                opened.map_err(Error::disk(&location.path))?.into()
            }
        };
        let (mut at, mut base) = (location.position, location.base);
        // The target batch starts within one index interval, or directly after one large batch.
        let mut wanted = bytes_max.min(STREAM_READ_BYTES) + STREAM_INDEX_BYTES as usize;
        loop {
            let left = usize::try_from(location.stop.saturating_sub(at)).unwrap_or(usize::MAX);
            let requested = wanted.min(left);
            let buffer = file.read_vec_at(requested, at).map_err(Error::disk(&location.path))?;
            let read = buffer.len();
            let damaged = |cursor: usize, detail: &str| Error::damaged(&location.path, at + cursor as u64, detail);
            let part = part(&buffer, base, range, bytes_max).map_err(|(cursor, detail)| damaged(cursor, detail))?;
            if part.start < part.stop {
                let batches = Bytes::from(buffer).slice(part.start..part.stop);
                let next = part.next;
                return Ok((at + part.start as u64, Fetched { batches, next }));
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
struct Fetched {
    batches: Bytes,
    next: Offset,
}

/// Removes the events outside `range` from the batches.
fn within(fetched: Fetched, range: &Range<Offset>) -> Result<Fetched, &'static str> {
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
}

/// Locates and verifies the requested batches in `bytes`. The first batch must start at offset `base`, and each later
/// batch where the previous one ends. This needs a separate check because checksums do not cover base offsets.
fn part(bytes: &[u8], base: Offset, range: &Range<Offset>, bytes_max: usize) -> Result<Part, (usize, &'static str)> {
    let mut part = Part {
        start: 0,
        stop: 0,
        next: base,
        needed: batch::HEADER_BYTES,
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
        if taken > 0 && header.base >= range.end {
            return Ok(part);
        }
        part.stop += header.bytes;
        part.next = header.next;
        if header.next <= range.start {
            part.start = part.stop;
        }
    }
}

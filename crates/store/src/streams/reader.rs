use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use environment::Disk;
use environment::channel::Notify;
use environment::metrics::Counter;
use machine::{BatchPage, EventPage, Offset, TimeMs, tiering};
use parking_lot::{Mutex, RwLock};

use super::fetch::{Fetched, ReadPosition, within};
use super::segment::{HEADER_BYTES, Segment};
use super::tiering::BlockCache;
use super::{Error, batch};

/// The number of segments beyond which [`StreamReader::bytes_from`] saturates.
const ESTIMATED_SEGMENTS_MAX: usize = 64;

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
    /// The local and the offloaded segments, in offset order.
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

/// A segment that still stores trimmed events, because it also has live ones.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartlyTrimmed {
    /// The offsets of the live events. A trim to their end deletes the segment.
    pub live: Range<Offset>,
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
    /// Held while index files are written.
    pub indexing: Mutex<()>,
    pub blocks: BlockCache,
    pub pins: Mutex<super::pins::Pins>,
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
    /// The local segments.
    pub segments: Vec<Segment>,
    /// The offloaded segments. The later ones may also be local.
    pub offloaded: Arc<Vec<Arc<tiering::Segment>>>,
    /// The offset before which local segments are no longer needed, because they are offloaded.
    pub evicted: Offset,
}

impl Extent {
    /// Returns the position of the last local segment that starts at or before `offset`, or 0 if no segment does.
    pub(super) fn position_of(&self, offset: Offset) -> usize {
        let after = self.segments.partition_point(|segment| segment.base <= offset);
        after.saturating_sub(1)
    }

    fn segment_spans(&self) -> impl Iterator<Item = SegmentSpan> {
        let remote = self.remote().iter().map(|segment| SegmentSpan {
            base: segment.base,
            bytes: segment.bytes,
            last: segment.last,
        });
        remote.chain(self.segments.iter().map(Segment::span))
    }

    fn span(&self) -> StreamSpan {
        StreamSpan {
            start: self.start,
            end: self.end,
            segments: self.segment_spans().collect(),
        }
    }

    fn partly_trimmed(&self) -> Option<PartlyTrimmed> {
        let segment = self.segment_spans().take_while(|span| span.base < self.start).last()?;
        let next = self.segment_spans().find(|span| span.base >= self.start);
        let live = self.start..next.map_or(self.end, |span| span.base);
        (!live.is_empty()).then_some(PartlyTrimmed {
            live,
            last: segment.last,
        })
    }
}

/// The result of looking up an offset in a stream.
struct Lookup {
    start: Offset,
    end: Offset,
    /// `None` if the offset is at or after the end of the stream.
    location: Option<ReadPosition>,
}

impl StreamReader {
    /// Reads about `bytes_max` bytes of events, starting at `from`. Returns at least one event if any is available, or
    /// `None` if the stream does not exist. This call blocks.
    ///
    /// # Errors
    /// [`Error::Trimmed`], [`Error::Offloaded`], [`Error::Disk`], [`Error::Damaged`].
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
            let damaged = |detail: &str| location.invalid(at, detail);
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
    /// [`Error::Trimmed`], [`Error::Offloaded`], [`Error::Disk`], [`Error::Damaged`].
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
                within(fetched, &range).map_err(|detail| location.invalid(at, detail))?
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
        let near = extent.remote_near(time).or_else(|| {
            let segment = extent.segments.iter().find(|segment| segment.last >= time)?;
            Some(segment.index.near(time).unwrap_or(segment.base))
        });
        Some(near.unwrap_or(extent.end).max(extent.start))
    }

    /// Estimates the stored bytes from `from` to the end of a stream, without I/O. The estimate is never too low. It is
    /// accurate to an index interval in the last segment, and saturates at `u32::MAX` far from the end. Returns `None`
    /// if the stream does not exist.
    #[must_use]
    pub fn bytes_from(&self, stream: &str, from: Offset) -> Option<u64> {
        let streams = self.shared.streams.read();
        let extent = streams.get(stream)?.extent.read();
        let from = from.max(extent.start);
        let segments = &extent.segments[extent.position_of(from)..];
        let Some(first) = segments.first().filter(|_| from < extent.end) else {
            return Some(0);
        };
        if from < first.base || segments.len() > ESTIMATED_SEGMENTS_MAX {
            return Some(u32::MAX.into());
        }
        let skipped = first
            .index
            .find(from)
            .map_or(HEADER_BYTES as u64, |(_, position)| position);
        Some(
            segments
                .iter()
                .map(|segment| segment.bytes)
                .sum::<u64>()
                .saturating_sub(skipped),
        )
    }

    /// Returns the span of every stream, by name.
    #[must_use]
    pub fn spans(&self) -> BTreeMap<String, StreamSpan> {
        let streams = self.shared.streams.read();
        streams
            .iter()
            .map(|(name, shared_stream)| (name.clone(), shared_stream.extent.read().span()))
            .collect()
    }

    /// Returns the partly trimmed segment of each stream that has one.
    #[must_use]
    pub fn partly_trimmed(&self) -> Vec<(String, PartlyTrimmed)> {
        let streams = self.shared.streams.read();
        let segments = streams.iter().filter_map(|(name, shared_stream)| {
            let segment = shared_stream.extent.read().partly_trimmed()?;
            Some((name.clone(), segment))
        });
        segments.collect()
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
        let (start, end) = (extent.start, extent.end);
        if from < start {
            let stream = stream.to_owned();
            return Err(Error::Trimmed { stream, start });
        }
        let location = if let Some(block) = extent.remote_block(from) {
            drop(extent);
            let object = self.shared.blocks.get(&block);
            if object.as_ref().is_some_and(|object| **object == block.tombstone()) {
                return Err(Error::Lost {
                    next: block.offsets().end,
                });
            }
            Some(ReadPosition::in_block(
                stream,
                object.ok_or(Error::Offloaded(block))?,
                from,
            ))
        } else {
            let segment = extent.segments.get(extent.position_of(from)).filter(|_| from < end);
            // Reading from a later segment would skip events silently.
            if segment.is_some_and(|segment| from < segment.base) {
                let source = std::io::Error::other(format!("no segment contains event {from}"));
                return Err(Error::disk(std::path::Path::new(stream))(source));
            }
            let location = segment.map(|segment| ReadPosition::in_segment(segment, from));
            drop(extent);
            location.map(|location| location.refined(&*self.shared.disk, from))
        };
        Ok(Some(Lookup { start, end, location }))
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
        let disk = &*self.shared.disk;
        location.fetch(disk, &range, bytes_max).or_else(|error| {
            // The segment may have been trimmed or evicted since the lookup.
            match self.find(stream, range.start)?.and_then(|found| found.location) {
                Some(moved) if moved.is_in_block() => moved.fetch(disk, &range, bytes_max),
                Some(_) | None => Err(error),
            }
        })
    }
}

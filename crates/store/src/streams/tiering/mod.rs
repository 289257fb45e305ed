//! Offloaded segments. This module never contacts a bucket: a read of a block that is not cached fails with
//! [`Error::Offloaded`](super::Error::Offloaded), and the caller downloads the block and repeats the read.

mod blocks;
mod cache;

use std::sync::Arc;

use machine::tiering::{Offloaded, Segment};
use machine::{Offset, TimeMs};

pub use blocks::ClosedSegment;
pub(super) use blocks::seek;
pub use cache::{BlockCache, BlockRef};

use super::reader::Extent;
use super::{SegmentSpan, StreamReader, Streams, segment, trim};

impl Streams {
    /// Sets the offloaded segments. Readers see them after the next [`Streams::flush`]. Call this after every entry.
    pub fn set_offloaded(&mut self, offloaded: &Arc<Offloaded>) {
        if !Arc::ptr_eq(&self.offloaded, offloaded) {
            (self.offloaded, self.offloaded_changed) = (offloaded.clone(), true);
        }
    }

    pub(super) fn publish_offloaded(&mut self) {
        self.offloaded_changed = false;
        for (stream, tail) in &self.tails {
            tail.shared_stream.extent.write().offloaded = self.offloaded.get(stream).cloned().unwrap_or_default();
        }
    }

    /// Deletes the local copies of the offloaded segments that end at or before `before`. As with a trim, the files are
    /// deleted only after the next checkpoint, which makes their offload durable. Other segments are never deleted.
    pub fn evict(&mut self, stream: &str, before: Offset) {
        let Some(tail) = self.tails.get(stream) else {
            return;
        };
        let mut extent = tail.shared_stream.extent.write();
        let before = before.min(extent.offloaded_end());
        if before > extent.evicted {
            (extent.evicted, self.starts_changed) = (before, true);
        }
    }
}

impl Extent {
    /// Returns the first offset that must stay on the local disk.
    pub(super) fn local_start(&self) -> Offset {
        self.start.max(self.evicted)
    }

    /// Returns the offset after the last offloaded segment, or 0 if no segment is offloaded.
    pub(super) fn offloaded_end(&self) -> Offset {
        self.offloaded.last().map_or(Offset(0), |segment| segment.end)
    }

    /// Returns the offloaded segments that have no local copy. They precede all local segments.
    pub(super) fn remote(&self) -> &[Arc<Segment>] {
        let local = self.segments.first().map_or(self.end, |segment| segment.base);
        &self.offloaded[..self.offloaded.partition_point(|segment| segment.base < local)]
    }

    /// Returns the block that contains `offset`, if no local segment does.
    pub(super) fn remote_block(&self, offset: Offset) -> Option<BlockRef> {
        let remote = self.remote();
        let segment = remote.get(remote.partition_point(|segment| segment.end <= offset))?;
        let after = segment.blocks.partition_point(|block| block.base <= offset);
        BlockRef::new(segment.clone(), after.checked_sub(1)?)
    }

    /// Returns the start of the first block without a local copy that may have a timestamp of at least `time`.
    pub(super) fn remote_near(&self, time: TimeMs) -> Option<Offset> {
        let segment = self.remote().iter().find(|segment| segment.last >= time)?;
        let block = segment.blocks.iter().rfind(|block| block.latest_before < time);
        Some(block.map_or(segment.base, |block| block.base))
    }
}

impl StreamReader {
    /// Returns the cache from which offloaded segments are read.
    #[must_use]
    pub fn block_cache(&self) -> &BlockCache {
        &self.shared.blocks
    }

    /// Returns the block that a read at `offset` needs, if the event has no local copy.
    #[must_use]
    pub fn remote_block(&self, stream: &str, offset: Offset) -> Option<BlockRef> {
        self.shared
            .streams
            .read()
            .get(stream)?
            .extent
            .read()
            .remote_block(offset)
    }

    /// Returns the segments of a stream that stay on the local disk, in offset order. Those that are trimmed or evicted
    /// are omitted, although their files remain until the next checkpoint.
    #[must_use]
    pub fn local_segments(&self, stream: &str) -> Vec<SegmentSpan> {
        let streams = self.shared.streams.read();
        let Some(extent) = streams.get(stream).map(|stream| stream.extent.read()) else {
            return Vec::new();
        };
        let gone = trim::obsolete_count(&extent.segments, extent.local_start(), extent.end);
        extent.segments[gone..].iter().map(segment::Segment::span).collect()
    }

    /// Returns the local segment that contains `offset`, or the stream's start if that is later. Returns `None` if that
    /// segment can still grow, or is not local.
    #[must_use]
    pub fn closed_segment(&self, stream: &str, offset: Offset) -> Option<ClosedSegment> {
        let streams = self.shared.streams.read();
        let extent = streams.get(stream)?.extent.read();
        let offset = offset.max(extent.start);
        let [segment, next, ..] = &extent.segments[extent.position_of(offset)..] else {
            return None;
        };
        (segment.base <= offset).then(|| ClosedSegment {
            disk: self.shared.disk.clone(),
            path: segment.path.clone(),
            stream: stream.to_owned(),
            offsets: segment.base..next.base,
            bytes: segment.bytes,
        })
    }
}

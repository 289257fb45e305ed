//! A segment file: a 32-byte header followed by batches.
//!
//! The header contains the magic and format number (12 bytes), the offset of the first event (8 bytes, little-endian),
//! zeros (8 bytes), and the CRC-32C of the preceding bytes. It contains nothing node-specific, so the files of all
//! replicas are identical.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use environment::File;
use machine::{Offset, TimeMs};

use super::batch::{self, Header};
use super::index::Index;
use super::{Error, SegmentSpan, StreamOptions};
use crate::format::{STREAM_SEGMENT, file_number};
use crate::limits::STREAM_READ_BYTES;

/// Size of the segment header.
pub(super) const HEADER_BYTES: usize = 32;

/// The part of a segment that is visible to readers.
pub(super) struct Segment {
    /// Offset of the segment's first event.
    pub base: Offset,
    pub path: PathBuf,
    /// The open file, while the segment is being written.
    pub file: Option<Arc<dyn File>>,
    /// Valid length of the file in bytes, including the header.
    pub bytes: u64,
    /// Timestamp of the segment's latest event.
    pub last: TimeMs,
    /// Only an outline of a few entries if the segment has an index file.
    pub index: Index,
    pub has_index_file: bool,
}

impl Segment {
    pub(super) fn span(&self) -> SegmentSpan {
        SegmentSpan {
            base: self.base,
            bytes: self.bytes,
            last: self.last,
        }
    }
}

pub(super) fn header(base: Offset) -> [u8; HEADER_BYTES] {
    let mut bytes = [0; HEADER_BYTES];
    bytes[..12].copy_from_slice(&STREAM_SEGMENT.prefix());
    bytes[12..20].copy_from_slice(&base.0.to_le_bytes());
    let checksum = crc32c::crc32c(&bytes[..28]);
    bytes[28..].copy_from_slice(&checksum.to_le_bytes());
    bytes
}

pub(super) fn path(directory: &Path, base: Offset) -> PathBuf {
    directory.join(format!("{:020}.segment", base.0))
}

/// Parses the base offset from a segment's file name. Returns `None` for other files.
pub(super) fn base_of(path: &Path) -> Option<Offset> {
    file_number(path, ".segment").map(Offset)
}

/// Returns whether a batch of `batch_bytes` fits in a segment at `position`. Any batch fits in an empty segment.
pub(super) fn fits(options: &StreamOptions, position: u64, batch_bytes: usize) -> bool {
    position == HEADER_BYTES as u64 || position + batch_bytes as u64 <= options.segment_bytes
}

/// Reads and verifies a segment up to offset `end`, exclusive. Returns the segment and the offset reached, which is
/// less than `end` if the file ends earlier.
pub(super) fn scan(file: &dyn File, path: &Path, base: Offset, end: Offset) -> Result<(Segment, Offset), Error> {
    let length = file.len().map_err(Error::disk(path))?;
    let mut window = Window {
        file,
        path,
        length,
        start: 0,
        buffer: Vec::new(),
    };
    let head = window.at(0, HEADER_BYTES)?;
    if head.is_empty() && length == 0 {
        return Err(STREAM_SEGMENT.unreadable(path, "it is empty").into());
    }
    STREAM_SEGMENT.check_header(head, path)?;
    if head != header(base) {
        return Err(STREAM_SEGMENT
            .unreadable(path, "its header is damaged or does not match the file name")
            .into());
    }
    let mut index = Index::default();
    let mut position = HEADER_BYTES as u64;
    let mut next = base;
    let mut last = TimeMs::default();
    while next < end && position < length {
        let batch = window.batch(position)?;
        if batch.base != next {
            let detail = format!("found event {} where event {next} was expected", batch.base);
            return Err(Error::damaged(path, position, detail));
        }
        if batch.next > end {
            let detail = format!(
                "the state's end offset {end} is inside the batch that ends at {}",
                batch.next
            );
            return Err(Error::damaged(path, position, detail));
        }
        index.record(batch.base, position, last);
        position += batch.bytes as u64;
        next = batch.next;
        last = last.max(batch.time_max);
    }
    let segment = Segment {
        base,
        path: path.to_owned(),
        file: None,
        bytes: position,
        last,
        index,
        has_index_file: false,
    };
    Ok((segment, next))
}

/// A buffer for reading a file sequentially in large chunks.
struct Window<'a> {
    file: &'a dyn File,
    path: &'a Path,
    length: u64,
    start: u64,
    buffer: Vec<u8>,
}

impl Window<'_> {
    /// Returns `count` bytes starting at `position`, or fewer at the end of the file.
    fn at(&mut self, position: u64, count: usize) -> Result<&[u8], Error> {
        let buffered_end = self.start + self.buffer.len() as u64;
        if position < self.start || position + count as u64 > buffered_end {
            let left = self.length.saturating_sub(position);
            let bytes = usize::try_from(left)
                .unwrap_or(usize::MAX)
                .min(count.max(STREAM_READ_BYTES));
            self.buffer.resize(bytes, 0);
            let read = self
                .file
                .read_at(&mut self.buffer, position)
                .map_err(Error::disk(self.path))?;
            self.buffer.truncate(read);
            self.start = position;
        }
        let from = (position - self.start) as usize;
        let to = (from + count).min(self.buffer.len());
        Ok(self.buffer.get(from..to).unwrap_or_default())
    }

    fn batch(&mut self, position: u64) -> Result<Header, Error> {
        let path = self.path;
        let damaged = |detail: &str| Error::damaged(path, position, detail);
        let whole = batch::total_size(self.at(position, batch::HEADER_BYTES)?);
        let whole = whole
            .ok_or_else(|| damaged("the file ends in the middle of a batch"))?
            .map_err(damaged)?;
        batch::check(self.at(position, whole)?).map_err(damaged)
    }
}

//! Placeholders for the events whose loss an operator has accepted.
//!
//! A placeholder has the offsets and the size of the lost segment, so that later segments begin where they did before. Its
//! batches are uncompressed and start with a record of length -1, which no producer can store.

use std::ops::Range;
use std::path::Path;

use environment::Disk;
use machine::{Offset, TimeMs};

use super::{Error, batch, segment};

/// The varint -1.
const MARK: u8 = 1;
const BATCH_BYTES: u64 = 1 << 20;
/// The position of the end of the lost range, which follows the mark if the batch is large enough.
pub(super) const END: Range<usize> = batch::HEADER_BYTES + 1..batch::HEADER_BYTES + 9;

/// Returns the offset after the lost events, if a verified batch is a placeholder.
pub(super) fn end_of(bytes: &[u8], header: &batch::Header) -> Option<Offset> {
    let bytes = bytes
        .get(..header.bytes)
        .filter(|it| it.get(batch::HEADER_BYTES) == Some(&MARK))?;
    record_batch::Header::parse(bytes)
        .ok()
        .filter(|it| it.attributes == 0)?;
    let end = bytes
        .get(END)
        .and_then(|end| end.try_into().ok())
        .map(u64::from_le_bytes);
    Some(header.next.max(Offset(end.unwrap_or_default())))
}

/// Creates and syncs a placeholder of `bytes` bytes. `time` must not precede the lost events. This call blocks.
///
/// # Errors
/// [`Error::Disk`], or [`Error::Damaged`] if no segment can have that size and those offsets.
pub fn write_placeholder(
    disk: &dyn Disk,
    path: &Path,
    offsets: Range<Offset>,
    bytes: u64,
    time: TimeMs,
) -> Result<(), Error> {
    let file = disk.create_new(path).map_err(Error::disk(path))?;
    file.write_all_at(&segment::header(offsets.start), 0)
        .map_err(Error::disk(path))?;
    let write = &mut |batch: &[u8], at| file.write_all_at(batch, at).map_err(Error::disk(path));
    placeholders(path, offsets, segment::HEADER_BYTES as u64..bytes, time, write)?;
    file.sync_data().map_err(Error::disk(path))
}

/// Passes each batch that takes the place of `offsets` to `write`, with its position within `bytes`.
pub(super) fn placeholders(
    path: &Path,
    offsets: Range<Offset>,
    bytes: Range<u64>,
    time: TimeMs,
    mut write: impl FnMut(&[u8], u64) -> Result<(), Error>,
) -> Result<(), Error> {
    let (mut base, end, mut at) = (offsets.start.0, offsets.end.0, bytes.start);
    let batches = bytes
        .end
        .saturating_sub(at)
        .div_ceil(BATCH_BYTES)
        .max(1)
        .min(end.saturating_sub(base));
    for left in (1..=batches).rev() {
        let size = bytes.end.saturating_sub(at) / left;
        let is_possible = (END.start as u64..=crate::limits::STREAM_BATCH_BYTES_MAX as u64).contains(&size);
        let count = i32::try_from((end - base) / left).ok().filter(|_| is_possible);
        let count = count.ok_or_else(|| Error::damaged(path, at, "its size does not match its offsets"))?;
        let header = record_batch::Header {
            base_offset: base as i64,
            last_offset_delta: count - 1,
            base_timestamp: time.0 as i64,
            max_timestamp: time.0 as i64,
            count,
            ..record_batch::Header::EMPTY
        };
        let mut batch = [&header.to_bytes()[..], &[MARK], &end.to_le_bytes()].concat();
        batch.resize(size as usize, 0);
        record_batch::seal(&mut batch);
        write(&batch, at)?;
        (base, at) = (base + count as u64, at + size);
    }
    Ok(())
}

/// Returns the timestamp of a segment's first batch, if the file has one. This call blocks.
#[must_use]
pub fn first_time(disk: &dyn Disk, path: &Path) -> Option<TimeMs> {
    let bytes = disk
        .open(path)
        .ok()?
        .read_vec_at(batch::HEADER_BYTES, segment::HEADER_BYTES as u64)
        .ok()?;
    Some(batch::header(&bytes).ok()?.time_max)
}

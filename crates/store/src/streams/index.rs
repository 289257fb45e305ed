//! Sparse indexes of segments, and the files that store the indexes of closed segments.
//!
//! An index file is a cache. It is never synced or copied, and a segment without a valid one is scanned when the
//! streams are opened. Releases up to 0.2.0 ignore these files.

use std::io;
use std::path::{Path, PathBuf};

use environment::Disk;
use machine::{Offset, TimeMs};

use super::segment::Segment;
use super::{Error, StreamReader};
use crate::format::{Format, STREAM_INDEX, file_number};
use crate::limits::{STREAM_INDEX_BYTES, STREAM_INDEX_FILE_BYTES};

/// The maximum number of entries that stay in memory once a segment has an index file.
const OUTLINE_ENTRIES: usize = 16;
const ENTRY_BYTES: usize = 24;
/// The size of the part that is read at startup: the prefix, the segment's bounds, the outline and a checksum.
const HEAD_BYTES: usize = Format::PREFIX_BYTES + (2 + OUTLINE_ENTRIES) * ENTRY_BYTES + 4;
/// The maximum size of an index file. The largest segment needs less than half of it.
const FILE_BYTES_MAX: usize = 1 << 20;

/// A sparse index of a segment's batches. Each entry has a base offset, a byte position, and the latest timestamp
/// before that batch.
#[derive(Default, Clone)]
pub(super) struct Index(pub Vec<(Offset, u64, TimeMs)>);

impl Index {
    /// Adds a batch to the index if it is at least `STREAM_INDEX_BYTES` after the previous entry.
    pub(super) fn record(&mut self, base: Offset, position: u64, latest: TimeMs) {
        let previous = self.0.last();
        if previous.is_none_or(|(_, last, _)| position >= last + STREAM_INDEX_BYTES) {
            self.0.push((base, position, latest));
        }
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns the base offset and byte position of the last indexed batch that starts at or before `offset`.
    pub(super) fn find(&self, offset: Offset) -> Option<(Offset, u64)> {
        let after = self.0.partition_point(|(base, ..)| *base <= offset);
        after.checked_sub(1).map(|at| (self.0[at].0, self.0[at].1))
    }

    /// Returns the base offset of the last indexed batch that is preceded only by events older than `time`.
    pub(super) fn near(&self, time: TimeMs) -> Option<Offset> {
        let after = self.0.partition_point(|(.., latest)| *latest < time);
        after.checked_sub(1).map(|at| self.0[at].0)
    }

    /// Returns an index with the first entry, and with further entries that are at least `interval_bytes` apart.
    pub(super) fn thinned(&self, interval_bytes: u64) -> Index {
        let mut entries = self.0.clone();
        entries.dedup_by(|(_, position, _), (_, previous, _)| *position < *previous + interval_bytes);
        entries.shrink_to_fit();
        Index(entries)
    }

    fn encode(&self, out: &mut Vec<u8>) {
        for (base, position, latest) in &self.0 {
            put([base.0, *position, latest.0], out);
        }
    }

    fn decode(bytes: &[u8]) -> Index {
        let entries = triples(bytes).map(|[base, position, latest]| (Offset(base), position, TimeMs(latest)));
        Index(entries.collect())
    }
}

fn put(numbers: [u64; 3], out: &mut Vec<u8>) {
    out.extend(numbers.into_iter().flat_map(u64::to_le_bytes));
}

fn triples(bytes: &[u8]) -> impl Iterator<Item = [u64; 3]> {
    let (numbers, _) = bytes.as_chunks::<8>();
    let (triples, _) = numbers.as_chunks::<3>();
    triples.iter().map(|triple| triple.map(u64::from_le_bytes))
}

fn append_checksum(bytes: &mut Vec<u8>) {
    let checksum = crc32c::crc32c(bytes);
    bytes.extend(checksum.to_le_bytes());
}

/// Returns the bytes before a matching checksum.
fn checked(bytes: &[u8]) -> Option<&[u8]> {
    let (content, checksum) = bytes.split_last_chunk()?;
    (crc32c::crc32c(content) == u32::from_le_bytes(*checksum)).then_some(content)
}

/// Returns the path of a segment's index file.
pub(super) fn path(segment: &Path) -> PathBuf {
    segment.with_extension("index")
}

/// Parses the base offset from an index file's name. Returns `None` for other files.
pub(super) fn base_of(path: &Path) -> Option<Offset> {
    file_number(path, ".index").map(Offset)
}

/// Describes the closed segment from `base` to `end` without reading it. Returns `None` unless its index file is
/// intact and matches its offsets and its size.
pub(super) fn open_closed(disk: &dyn Disk, file: &Path, base: Offset, end: Offset) -> Option<Segment> {
    let head = disk.open(&path(file)).ok()?.read_vec_at(HEAD_BYTES, 0).ok()?;
    let head = checked(&head)?.strip_prefix(&STREAM_INDEX.prefix())?;
    let mut fields = triples(head);
    let (bounds, [last, entries, _]) = (fields.next()?, fields.next()?);
    let bytes = disk.open(file).ok()?.len().ok()?;
    let mut index = Index::decode(head.get(2 * ENTRY_BYTES..)?);
    index.0.truncate(usize::try_from(entries).ok()?);
    (bounds == [base.0, end.0, bytes]).then(|| Segment {
        base,
        path: file.to_owned(),
        file: None,
        bytes,
        last: TimeMs(last),
        index,
        has_index_file: true,
    })
}

/// Reads a segment's index file. A damaged file is deleted, so that the next startup recreates it.
pub(super) fn load(disk: &(dyn Disk + 'static), segment: &Path) -> Option<Index> {
    let path = path(segment);
    let bytes = disk.read_whole(&path, FILE_BYTES_MAX).ok()?;
    let entries = checked(&bytes).and_then(|content| content.get(HEAD_BYTES..));
    if entries.is_none() {
        disk.remove_file(&path).ok();
    }
    entries.map(Index::decode)
}

/// Returns the contents of a closed segment's index file, and the outline in it.
fn encode(segment: &Segment, end: Offset) -> (Vec<u8>, Index) {
    let stored = segment.index.thinned(STREAM_INDEX_FILE_BYTES);
    let outline = stored.thinned(segment.bytes.div_ceil(OUTLINE_ENTRIES as u64));
    let mut bytes = STREAM_INDEX.prefix().to_vec();
    put([segment.base.0, end.0, segment.bytes], &mut bytes);
    put([segment.last.0, outline.0.len() as u64, 0], &mut bytes);
    outline.encode(&mut bytes);
    bytes.resize(HEAD_BYTES - 4, 0);
    append_checksum(&mut bytes);
    stored.encode(&mut bytes);
    append_checksum(&mut bytes);
    (bytes, outline)
}

fn write(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    if disk.exists(path)? {
        disk.remove_file(path)?;
    }
    disk.create_new(path)?.write_all_at(bytes, 0)
}

impl StreamReader {
    /// Writes the missing index files of closed segments, and drops those indexes from memory. This call blocks. It
    /// does nothing while another call is running.
    ///
    /// # Errors
    /// After [`Error::Disk`], the remaining indexes stay in memory until the next call.
    pub fn write_indexes(&self) -> Result<(), Error> {
        let Some(_guard) = self.shared.indexing.try_lock() else {
            return Ok(());
        };
        let disk = &*self.shared.disk;
        let streams: Vec<_> = self.shared.streams.read().values().cloned().collect();
        for stream in streams {
            let mut from = Offset(0);
            loop {
                let extent = stream.extent.read();
                let first = extent.position_of(from.max(extent.start));
                let mut pairs = extent.segments[first..].windows(2);
                let Some([segment, next]) = pairs.find(|pair| !pair[0].has_index_file) else {
                    break;
                };
                let (base, file, (bytes, outline)) = (segment.base, path(&segment.path), encode(segment, next.base));
                from = next.base;
                drop(extent);
                let written = write(disk, &file, &bytes);
                let mut extent = stream.extent.write();
                match extent.segments.binary_search_by_key(&base, |segment| segment.base) {
                    Ok(at) => {
                        written.map_err(Error::disk(&file))?;
                        (extent.segments[at].index, extent.segments[at].has_index_file) = (outline, true);
                    }
                    // The segment was deleted in the meantime. A leftover index file is deleted at the next startup.
                    Err(_) => {
                        drop(extent);
                        disk.remove_file(&file).ok();
                    }
                }
            }
        }
        Ok(())
    }
}

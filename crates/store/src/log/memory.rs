//! The log's in-memory state: the cache of recent records, the locations of all records, and the log's positions.

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use environment::File;
use machine::{Index, Term};

use super::error::InvalidAppend;
use super::{Error, Record};

/// A segment and the locations of its live records.
pub(super) struct Segment {
    pub path: PathBuf,
    pub file: Arc<dyn File>,
    pub salt: u32,
    /// The offset at which the frames end.
    pub end: u32,
    /// The index of the record at `offsets[0]`.
    first: u64,
    /// The byte offsets of consecutive records.
    offsets: Vec<u32>,
}

impl Segment {
    pub(super) fn new(path: PathBuf, file: Arc<dyn File>, salt: u32, end: u32) -> Segment {
        Segment {
            path,
            file,
            salt,
            end,
            first: 0,
            offsets: Vec::new(),
        }
    }

    fn next(&self) -> u64 {
        self.first + self.offsets.len() as u64
    }
}

/// The index range of an accepted operation that is not yet durable. The range is empty for a truncation or a purge.
struct PendingOperation {
    first: u64,
    next: u64,
}

/// A run of records to be read from one segment.
pub(super) struct Extent {
    pub path: PathBuf,
    pub file: Arc<dyn File>,
    pub salt: u32,
    /// The byte range to read is `start..stop`.
    pub start: u32,
    pub stop: u32,
    /// The index and byte offset of each record in the range.
    pub positions: Vec<(Index, u32)>,
}

/// The location of the next records to read.
pub(super) enum Found {
    /// There are no more records.
    Nothing,
    /// The records are cached.
    Records(Vec<Record>),
    /// The records must be read from disk.
    Extent(Extent),
}

#[derive(Default)]
pub(super) struct Memory {
    purged: Option<(Index, Term)>,
    /// The index after the last record, or `None` if the log has never had a record.
    next: Option<u64>,
    /// The first index of each term, starting at the log's first record.
    terms: VecDeque<(u64, Term)>,
    /// The most recent records. Invariant: it contains all records that are not yet durable.
    cache: VecDeque<Record>,
    cache_bytes: usize,
    cache_bytes_max: usize,
    segments: VecDeque<Segment>,
    flushed: Option<u64>,
    /// The number of truncations so far. Readers use it to detect a concurrent truncation.
    truncations: u64,
    waiting: VecDeque<PendingOperation>,
    /// The first I/O error. No operation is accepted after it.
    failure: Option<(io::ErrorKind, String)>,
    /// Whether the next round must start a new segment.
    pub is_sealed: bool,
}

impl Memory {
    pub(super) fn new(cache_bytes_max: usize) -> Memory {
        Memory {
            cache_bytes_max,
            ..Memory::default()
        }
    }

    pub(super) fn purged(&self) -> Option<(Index, Term)> {
        self.purged
    }

    /// Returns the index of the first record, or of the next record if the log is empty.
    pub(super) fn first(&self) -> Index {
        match (self.purged, self.terms.front()) {
            (Some((purged, _)), _) => purged.next(),
            (None, Some((first, _))) => Index(*first),
            (None, None) => Index(self.next.unwrap_or(0)),
        }
    }

    pub(super) fn last(&self) -> Option<(Index, Term)> {
        match (self.terms.back(), self.next) {
            (Some((_, term)), Some(next)) => Some((Index(next - 1), *term)),
            _ => self.purged,
        }
    }

    pub(super) fn flushed(&self) -> Option<Index> {
        self.flushed.map(Index)
    }

    pub(super) fn truncations(&self) -> u64 {
        self.truncations
    }

    pub(super) fn term_at(&self, index: Index) -> Option<Term> {
        if let Some((purged, term)) = self.purged
            && purged == index
        {
            return Some(term);
        }
        if index < self.first() || self.next.is_none_or(|next| index.0 >= next) {
            return None;
        }
        let after = self.terms.partition_point(|(start, _)| *start <= index.0);
        self.terms.get(after.checked_sub(1)?).map(|(_, term)| *term)
    }

    #[cfg(test)]
    pub(super) fn cache_bytes(&self) -> usize {
        self.cache_bytes
    }

    /// Returns the error with which all operations fail after the first I/O error.
    pub(super) fn failed(&self) -> Option<io::Error> {
        let (kind, text) = self.failure.as_ref()?;
        let text = format!("the log no longer accepts writes because an earlier write failed: {text}");
        Some(io::Error::new(*kind, text))
    }

    pub(super) fn fail(&mut self, error: &io::Error) {
        self.failure.get_or_insert_with(|| (error.kind(), error.to_string()));
    }

    /// Checks that `records` are consecutive, can be appended at their index, and are within the size limits.
    pub(super) fn check(&self, records: &[Record]) -> Result<(), InvalidAppend> {
        let Some(first) = records.first() else {
            return Ok(());
        };
        let dense = records.windows(2).all(|pair| pair[1].index.0 == pair[0].index.0 + 1);
        if !dense {
            return Err(InvalidAppend::NotConsecutive);
        }
        if first.index < self.first() && self.purged.is_some() {
            return Err(InvalidAppend::Purged {
                index: first.index,
                first: self.first(),
            });
        }
        if let Some(next) = self.next
            && first.index.0 > next
        {
            return Err(InvalidAppend::Gap {
                index: first.index,
                next,
            });
        }
        let bytes: usize = records.iter().map(|record| record.payload.len()).sum();
        if bytes > crate::limits::LOG_APPEND_BYTES_MAX {
            return Err(InvalidAppend::TooLarge { bytes });
        }
        let big = |record: &&Record| record.payload.len() > crate::limits::LOG_RECORD_BYTES_MAX;
        if let Some(record) = records.iter().find(big) {
            return Err(InvalidAppend::RecordTooLarge {
                index: record.index,
                bytes: record.payload.len(),
            });
        }
        Ok(())
    }

    /// Accepts records that have passed [`Memory::check`].
    pub(super) fn accept_append(&mut self, records: &[Record]) {
        if let Some(first) = records.first() {
            self.truncate(first.index);
            for record in records {
                self.grow(record.index.0, record.term);
                self.cache_bytes += cost(record);
                self.cache.push_back(record.clone());
            }
        }
        let first = records.first().map_or(0, |record| record.index.0);
        let next = first + records.len() as u64;
        self.waiting.push_back(PendingOperation { first, next });
        self.debug_check();
    }

    /// Removes the records from `from` on, and queues the truncation as pending.
    pub(super) fn accept_truncation(&mut self, from: Index) {
        self.truncate(from);
        self.waiting.push_back(PendingOperation { first: 0, next: 0 });
        self.debug_check();
    }

    /// Removes the records up to `index`, and queues the purge as pending.
    pub(super) fn accept_purge(&mut self, index: Index, term: Term) {
        self.purge(index, term);
        self.waiting.push_back(PendingOperation { first: 0, next: 0 });
        self.debug_check();
    }

    /// Marks the oldest `count` pending operations as durable, and trims the cache. The locations of their records must
    /// already have been recorded.
    pub(super) fn mark_durable(&mut self, count: usize) {
        debug_assert!(count <= self.waiting.len(), "only pending operations become durable");
        for waiting in self.waiting.drain(..count.min(self.waiting.len())) {
            if waiting.first < waiting.next {
                debug_assert!(
                    Some(waiting.next) <= self.next,
                    "a truncated record never counts as durable"
                );
                self.flushed = self.flushed.max(Some(waiting.next - 1));
            }
        }
        while self.cache_bytes > self.cache_bytes_max {
            match self.cache.front() {
                Some(record) if self.flushed.is_some_and(|flushed| record.index.0 <= flushed) => self.drop_oldest(),
                Some(_) | None => break,
            }
        }
        self.debug_check();
    }

    /// Asserts the invariants that hold between operations:
    ///
    /// - The purged index is before the end of the log, and counts as durable.
    /// - The cache is a suffix of the log, and agrees with `terms` and `cache_bytes`.
    /// - Every term starts at a record of the log.
    /// - A record that is not durable is cached, and an operation is pending.
    fn debug_check(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        let next = self.next.unwrap_or(0);
        if let Some((purged, _)) = self.purged {
            debug_assert!(purged.0 < next, "the log continues after the purged index");
            debug_assert!(self.flushed >= Some(purged.0), "purged records count as durable");
        }
        let first_cached = self.cache.front().map_or(next, |record| record.index.0);
        debug_assert_eq!(
            first_cached + self.cache.len() as u64,
            next,
            "the cache is a suffix of the log"
        );
        debug_assert!(first_cached >= self.first().0, "purged records are not cached");
        debug_assert_eq!(
            self.cache.is_empty(),
            self.cache_bytes == 0,
            "only an empty cache has size 0"
        );
        if let Some(record) = self.cache.back() {
            debug_assert_eq!(
                Some((record.index, record.term)),
                self.last(),
                "the cache and the terms agree on the last record"
            );
        }
        if let (Some(&(oldest, _)), Some(&(newest, _))) = (self.terms.front(), self.terms.back()) {
            debug_assert!(
                self.first().0 <= oldest && newest < next,
                "every term starts within the log"
            );
            let first_unflushed = self.flushed.map_or(0, |flushed| flushed.saturating_add(1)).max(oldest);
            debug_assert!(
                first_cached <= first_unflushed,
                "a record is cached until it is durable"
            );
            debug_assert!(
                first_unflushed >= next || !self.waiting.is_empty(),
                "a record is pending until it is durable"
            );
        }
    }

    fn drop_oldest(&mut self) {
        if let Some(record) = self.cache.pop_front() {
            self.cache_bytes -= cost(&record);
        }
    }

    fn grow(&mut self, index: u64, term: Term) {
        if self.terms.back().is_none_or(|(_, last)| *last != term) {
            self.terms.push_back((index, term));
        }
        self.next = Some(index + 1);
    }

    fn truncate(&mut self, from: Index) {
        if self.next.is_none_or(|next| from.0 >= next) {
            return;
        }
        self.truncations += 1;
        let from = from.0.max(self.first().0);
        while self.terms.back().is_some_and(|(start, _)| *start >= from) {
            self.terms.pop_back();
        }
        while self.cache.back().is_some_and(|record| record.index.0 >= from) {
            if let Some(record) = self.cache.pop_back() {
                self.cache_bytes -= cost(&record);
            }
        }
        for waiting in &mut self.waiting {
            waiting.next = waiting.next.min(from);
        }
        self.next = Some(from);
        if self.flushed.is_some_and(|flushed| flushed >= from) {
            self.flushed = from.checked_sub(1);
        }
    }

    pub(super) fn purge(&mut self, index: Index, term: Term) {
        if self.purged.is_some_and(|(purged, _)| purged >= index) {
            return;
        }
        self.purged = Some((index, term));
        let first = index.0 + 1;
        while self.cache.front().is_some_and(|record| record.index.0 < first) {
            self.drop_oldest();
        }
        if self.next.is_none_or(|next| next <= first) {
            self.terms.clear();
            self.next = Some(first);
            self.flushed = Some(index.0);
            return;
        }
        while self.terms.get(1).is_some_and(|(start, _)| *start <= first) {
            self.terms.pop_front();
        }
        if let Some(front) = self.terms.front_mut() {
            front.0 = front.0.max(first);
        }
        self.flushed = self.flushed.max(Some(index.0));
    }

    /// Returns the path, file, salt and end offset of every segment, for rereading it from disk.
    pub(super) fn segments(&self) -> Vec<(PathBuf, Arc<dyn File>, u32, u32)> {
        let whole = |segment: &Segment| (segment.path.clone(), segment.file.clone(), segment.salt, segment.end);
        self.segments.iter().map(whole).collect()
    }

    /// Adds the segment that receives all further writes.
    pub(super) fn add_segment(&mut self, segment: Segment) {
        self.segments.push_back(segment);
    }

    /// Returns the number of segments.
    pub(super) fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// Returns the total written size of the segments that contain a record after `index`.
    pub(super) fn segment_bytes_after(&self, index: Index) -> u64 {
        let holds = |segment: &&Segment| !segment.offsets.is_empty() && segment.next() > index.0.saturating_add(1);
        self.segments
            .iter()
            .filter(holds)
            .map(|segment| u64::from(segment.end))
            .sum()
    }

    /// Returns the total size of the records after `index`.
    pub(super) fn bytes_after(&self, index: Index) -> u64 {
        let next = index.0.saturating_add(1);
        let bytes_in_segment = |segment: &Segment| {
            let position = usize::try_from(next.saturating_sub(segment.first)).unwrap_or(usize::MAX);
            let offset = segment.offsets.get(position)?;
            Some(u64::from(segment.end.saturating_sub(*offset)))
        };
        self.segments.iter().filter_map(bytes_in_segment).sum()
    }

    /// Sets the offset at which the frames of the last segment end.
    pub(super) fn set_end(&mut self, end: u32) {
        if let Some(segment) = self.segments.back_mut() {
            debug_assert!(segment.end <= end, "a segment never shrinks");
            debug_assert!(
                segment.offsets.last().is_none_or(|last| *last < end),
                "records start before the end of their segment"
            );
            segment.end = end;
        }
    }

    /// Records that the record `index` is at `offset` in the last segment. It replaces all records from that index on.
    pub(super) fn set_location(&mut self, index: Index, offset: u32) {
        self.clear_locations(index);
        if let Some(segment) = self.segments.back_mut() {
            if segment.offsets.is_empty() || segment.next() != index.0 {
                // A gap means that all earlier records have been purged.
                segment.offsets.clear();
                segment.first = index.0;
            }
            debug_assert!(
                segment.offsets.last().is_none_or(|last| *last < offset),
                "offsets increase within a segment"
            );
            segment.offsets.push(offset);
        }
    }

    /// Removes the locations of the records from `from` on.
    pub(super) fn clear_locations(&mut self, from: Index) {
        for segment in self.segments.iter_mut().rev() {
            if segment.offsets.is_empty() {
                continue;
            }
            if segment.next() <= from.0 {
                break;
            }
            let keep = from.0.saturating_sub(segment.first);
            segment.offsets.truncate(usize::try_from(keep).unwrap_or(usize::MAX));
        }
    }

    /// Removes the oldest segments that have no live record after `purged`, and returns their paths. The purge must
    /// already be durable, so that recovery can tell why the segments are missing.
    pub(super) fn drop_purged(&mut self, purged: Index) -> Vec<PathBuf> {
        debug_assert!(
            self.purged.is_some_and(|(index, _)| purged <= index),
            "segments are dropped only after their records are purged"
        );
        let mut paths = Vec::new();
        while self.segments.len() > 1 {
            let Some(segment) = self.segments.front() else {
                break;
            };
            if !segment.offsets.is_empty() && segment.next() > purged.0 + 1 {
                break;
            }
            paths.extend(self.segments.pop_front().map(|segment| segment.path));
        }
        paths
    }

    /// Returns the index of the oldest record that has a location in a segment.
    pub(super) fn first_on_disk(&self) -> Option<Index> {
        let holder = self.segments.iter().find(|segment| !segment.offsets.is_empty())?;
        Some(Index(holder.first))
    }

    /// Replays a record that recovery found at `offset` in the last segment. If `anywhere` is set, the record may
    /// follow a gap. Otherwise, a gap is an error that contains the expected index.
    pub(super) fn replay(&mut self, index: Index, term: Term, offset: u32, anywhere: bool) -> Result<(), Index> {
        if let Some(next) = self.next
            && index.0 > next
            && !anywhere
        {
            return Err(Index(next));
        }
        if self.purged.is_some_and(|(purged, _)| index <= purged) {
            // A newer snapshot has superseded this record. A later frame determines where the log continues.
            return Ok(());
        }
        self.truncate(index);
        self.grow(index.0, term);
        self.flushed = Some(index.0);
        self.set_location(index, offset);
        Ok(())
    }

    /// Replays a truncation that recovery found.
    pub(super) fn replay_truncation(&mut self, from: Index) {
        self.truncate(from);
        self.clear_locations(from);
    }

    /// Locates about `bytes_max` bytes of the records in `from..to`.
    pub(super) fn find(&self, from: Index, to: Index, bytes_max: usize) -> Result<Found, Error> {
        let next = self.next.unwrap_or(0);
        let to = to.0.min(next);
        if from < self.first() {
            return Err(Error::Purged {
                index: from,
                first: self.first(),
            });
        }
        if from.0 >= to {
            return Ok(Found::Nothing);
        }
        match self.cache.front() {
            Some(front) if front.index <= from => Ok(Found::Records(self.cached(from, to, bytes_max, front.index))),
            Some(front) => self.extent(from, to.min(front.index.0), bytes_max),
            None => self.extent(from, to, bytes_max),
        }
    }

    fn cached(&self, from: Index, to: u64, bytes_max: usize, front: Index) -> Vec<Record> {
        let skip = usize::try_from(from.0 - front.0).unwrap_or(usize::MAX);
        let count = usize::try_from(to - from.0).unwrap_or(usize::MAX);
        let mut bytes = 0;
        let mut records = Vec::new();
        for record in self.cache.iter().skip(skip).take(count) {
            bytes += record.payload.len();
            if !records.is_empty() && bytes > bytes_max {
                break;
            }
            records.push(record.clone());
        }
        records
    }

    fn extent(&self, from: Index, to: u64, bytes_max: usize) -> Result<Found, Error> {
        let holds =
            |segment: &&Segment| !segment.offsets.is_empty() && segment.first <= from.0 && from.0 < segment.next();
        // An uncached record is durable and therefore has a location, so a miss would be a bug in this module.
        let Some(segment) = self.segments.iter().rev().find(holds) else {
            return Ok(Found::Nothing);
        };
        let skip = (from.0 - segment.first) as usize;
        let start = segment.offsets[skip];
        let mut positions = Vec::new();
        let mut stop = segment.end;
        for (index, offset) in (from.0..to).zip(&segment.offsets[skip..]) {
            if !positions.is_empty() && (offset - start) as usize > bytes_max {
                stop = *offset;
                break;
            }
            positions.push((Index(index), *offset));
        }
        if let Some(after) = segment.offsets.get(skip + positions.len()) {
            stop = *after;
        }
        Ok(Found::Extent(Extent {
            path: segment.path.clone(),
            file: segment.file.clone(),
            salt: segment.salt,
            start,
            stop,
            positions,
        }))
    }
}

fn cost(record: &Record) -> usize {
    record.payload.len() + size_of::<Record>()
}

//! A page of records that is bounded in count and in size.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use client::wire::{PartitionRecord, RecordBytes, RecordHeader};
use machine::Offset;
use machine::kafka::Record;

use crate::limits::RECORD_PAGE_BYTES_MAX;

/// The size that is counted for each header in addition to its name and value, so that empty headers are bounded too.
const HEADER_OVERHEAD_BYTES: usize = 32;

/// Consecutive records of a partition.
pub(crate) struct Page {
    /// Invariant: the page contains every record in this range.
    pub offsets: Range<Offset>,
    /// The records, each with its size.
    records: VecDeque<(PartitionRecord, usize)>,
    bytes: usize,
    /// The maximum number of records. It is reduced to the current number when a record exceeds the size limit.
    limit: usize,
}

impl Page {
    /// Creates an empty page that can grow from `offset` in either direction. `limit` must be at least 1.
    pub(super) fn at(offset: Offset, limit: usize) -> Page {
        Page {
            offsets: offset..offset,
            records: VecDeque::new(),
            bytes: 0,
            limit,
        }
    }

    pub fn into_records(self) -> Vec<PartitionRecord> {
        self.records.into_iter().map(|(record, _)| record).collect()
    }

    /// Returns the size of the keys, values and headers.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn has_space(&self) -> bool {
        self.records.len() < self.limit
    }

    /// Appends the partition's next record, unless it is at or after `end` or does not fit. Returns whether it did.
    pub(super) fn push_back(&mut self, offset: Offset, record: &Record, end: Offset) -> bool {
        if offset >= end {
            self.offsets.end = end;
            return false;
        }
        let bytes = size_of_record(record);
        if !self.reserve(bytes) {
            return false;
        }
        self.records.push_back((encode(offset, record), bytes));
        self.offsets.end = Offset(offset.0 + 1);
        true
    }

    /// Prepends as many records as fit from the page that directly precedes this one.
    pub(super) fn prepend(&mut self, earlier: Page) {
        debug_assert_eq!(earlier.offsets.end, self.offsets.start);
        for (record, bytes) in earlier.records.into_iter().rev() {
            if !self.reserve(bytes) {
                return;
            }
            self.offsets.start = Offset(record.offset);
            self.records.push_front((record, bytes));
        }
        self.offsets.start = earlier.offsets.start;
    }

    /// Accounts for one more record, if it fits. The first record always fits, so that a reader makes progress.
    fn reserve(&mut self, bytes: usize) -> bool {
        if !self.records.is_empty() && self.bytes + bytes > RECORD_PAGE_BYTES_MAX {
            self.limit = self.records.len();
        }
        if self.has_space() {
            self.bytes += bytes;
        }
        self.has_space()
    }
}

fn size_of_record(record: &Record) -> usize {
    let length = |bytes: Option<&Bytes>| bytes.map_or(0, Bytes::len);
    let headers = record.headers.iter();
    let headers = headers.map(|(name, value)| HEADER_OVERHEAD_BYTES + name.len() + length(value.as_ref()));
    length(record.key.as_ref()) + length(record.value.as_ref()) + headers.sum::<usize>()
}

fn encode(offset: Offset, record: &Record) -> PartitionRecord {
    let mut encoded = PartitionRecord::default();
    encoded.offset = offset.0;
    encoded.time_ms = record.time.0;
    encoded.key = record.key.as_deref().map(RecordBytes::new);
    encoded.value = record.value.as_deref().map(RecordBytes::new);
    let headers = record.headers.iter();
    encoded.headers = headers
        .map(|(name, value)| RecordHeader::new(name, value.as_deref()))
        .collect();
    encoded
}

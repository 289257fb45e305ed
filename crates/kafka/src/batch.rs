//! Record batches as Kafka clients write and read them. The crate `record_batch` implements the byte layout.

use std::ops::Range;

use bytes::Bytes;
use machine::kafka::{Code, KafkaError, Record, Sequenced};
use machine::{Offset, TimeMs};
use record_batch::{HEADER_BYTES, Header, Marker, put_record};

use crate::compression::{Budget, read_portable};
use crate::limits::ELEMENTS_MAX;

/// A complete batch with a valid checksum.
#[derive(Debug, Clone)]
pub struct Batch {
    header: Header,
    bytes: Bytes,
    /// The decompressed records.
    decompressed: Bytes,
}

impl Batch {
    /// Removes the first batch from trusted bytes and decompresses it, without a time limit.
    ///
    /// # Errors
    /// Fails if the batch is corrupt or too large.
    pub fn take(from: &mut Bytes) -> Result<Batch, KafkaError> {
        Batch::take_within(from, Budget::for_stored(&|| false))
    }

    /// Returns whether the header at the start of `bytes` names a compression codec.
    #[must_use]
    pub fn is_compressed(bytes: &[u8]) -> bool {
        Header::parse(bytes).is_ok_and(|header| header.attributes & Header::COMPRESSION != 0)
    }

    /// Removes the first batch from `from` and decompresses it within `budget`.
    ///
    /// # Errors
    /// Returns the error to send to the producer.
    pub fn take_within(from: &mut Bytes, budget: Budget<'_>) -> Result<Batch, KafkaError> {
        if record_batch::magic(from).is_some_and(|magic| magic < Header::MAGIC) {
            return Err(Code::UNSUPPORTED_FOR_MESSAGE_FORMAT
                .with_reason("unsupported record format: use format v2 (Kafka 0.11 or later)"));
        }
        let parsed = Header::parse(from).and_then(|header| Ok((header, header.total_size()?)));
        let Some((header, size)) = parsed.ok().filter(|(_, size)| *size <= from.len()) else {
            return Err(Code::CORRUPT_MESSAGE.with_reason("the batch is truncated or has an invalid header"));
        };
        let bytes = from.split_to(size);
        if header.verify_checksum(&bytes).is_err() {
            return Err(Code::CORRUPT_MESSAGE.with_reason("the batch's checksum does not match"));
        }
        if header.has_unknown_attributes() {
            return Err(Code::INVALID_RECORD.with_reason("the batch has unknown attributes"));
        }
        let codec = (header.attributes & Header::COMPRESSION) as u8;
        let content = read_portable(codec, bytes.slice(HEADER_BYTES..), budget)?;
        let mut batch = Batch {
            header,
            bytes,
            decompressed: content.decompressed,
        };
        if let Some(records) = content.recompressed {
            batch.bytes = sealed([&header.to_bytes()[..], &records].concat());
            batch.header = Header::parse(&batch.bytes).map_err(|_| damaged())?;
        }
        Ok(batch)
    }

    /// Returns the record count from the header.
    #[must_use]
    pub fn count(&self) -> u32 {
        self.header.count as u32
    }

    /// Returns the size of the batch as it is stored, including its header.
    #[must_use]
    pub fn stored_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the size of the records after decompression.
    #[must_use]
    pub fn decompressed_bytes(&self) -> usize {
        self.decompressed.len()
    }

    /// Returns the offsets of the batch's records.
    #[must_use]
    pub fn offsets(&self) -> Range<Offset> {
        offsets_of(&self.header)
    }

    /// Returns the id of the batch's producer, or -1 if it has none.
    #[must_use]
    pub fn producer_id(&self) -> i64 {
        self.header.producer_id
    }

    /// Returns whether the batch belongs to a transaction.
    #[must_use]
    pub fn is_transactional(&self) -> bool {
        self.header.attributes & Header::TRANSACTIONAL != 0
    }

    /// Returns whether the batch is a transaction marker.
    #[must_use]
    pub fn is_control(&self) -> bool {
        self.header.attributes & Header::CONTROL != 0
    }

    /// Returns the batch's sequence information, or `None` if its producer is not idempotent.
    #[must_use]
    pub fn sequenced(&self) -> Option<Sequenced> {
        Some(Sequenced {
            producer: self.header.producer_id.try_into().ok()?,
            epoch: self.header.producer_epoch.try_into().ok()?,
            first: self.header.base_sequence.try_into().ok()?,
        })
    }

    /// Validates all records by decoding them as a consumer would. Returns the latest timestamp, or `None` if no record
    /// has one.
    ///
    /// # Errors
    /// Fails if a record is malformed, if the offset deltas are not consecutive from 0, or if no producer may write such
    /// a batch.
    pub fn check(&self) -> Result<Option<TimeMs>, KafkaError> {
        if self.is_control() {
            return Err(Code::INVALID_RECORD.with_reason("a producer cannot write control batches"));
        }
        if self.is_transactional() && self.sequenced().is_none() {
            return Err(Code::INVALID_RECORD.with_reason("a transactional batch needs a producer id and a sequence"));
        }
        let (mut next, mut latest) = (0, None);
        self.each(|record| {
            (next, latest) = (next + 1, latest.max(self.time(&record)));
            (record.offset_delta + 1 == next).then_some(())
        })?;
        let is_counted = next == u64::from(self.header.last_offset_delta as u32) + 1;
        is_counted.then_some(latest).ok_or_else(damaged)
    }

    pub(crate) fn lacks_timestamp(&self) -> bool {
        let mut is_missing = false;
        self.each(|record| {
            is_missing |= self.time(&record).is_none();
            Some(())
        })
        .is_ok()
            && is_missing
    }

    /// Returns the offset and timestamp of each record.
    ///
    /// # Errors
    /// Fails if a record is malformed.
    pub fn times(&self) -> Result<Vec<(Offset, TimeMs)>, KafkaError> {
        let mut times = Vec::new();
        self.each(|record| {
            times.push(self.offset_and_time(&record));
            Some(())
        })?;
        Ok(times)
    }

    /// Decodes the records.
    ///
    /// # Errors
    /// Fails if a record is malformed, or if there are too many records and headers.
    pub fn records(&self) -> Result<Vec<(Offset, Record)>, KafkaError> {
        let (mut records, mut elements) = (Vec::new(), 0);
        let read = self.each(|record| {
            elements += 1 + record.headers.len();
            (elements <= ELEMENTS_MAX).then(|| records.push(self.decode(record)))
        });
        if elements <= ELEMENTS_MAX {
            read.map(|()| records)
        } else {
            Err(Code::MESSAGE_TOO_LARGE
                .with_reason(format!("the batch has more than {ELEMENTS_MAX} records and headers")))
        }
    }

    /// Decodes the records from offset `from` on, one at a time, until `visit` returns `false`. Unlike
    /// [`Batch::records`], this does not limit the number of records.
    ///
    /// # Errors
    /// Fails if a record is malformed, or if a single record has too many headers.
    pub fn scan(&self, from: Offset, mut visit: impl FnMut(Offset, Record) -> bool) -> Result<(), KafkaError> {
        let mut rest = &self.decompressed[..];
        for _ in 0..self.count() {
            let record = record_batch::Record::take(&mut rest).map_err(|_| damaged())?;
            let (offset, _) = self.offset_and_time(&record);
            if offset < from {
                continue;
            }
            if record.headers.len() > ELEMENTS_MAX {
                let reason = format!("the record at offset {offset} has more than {ELEMENTS_MAX} headers");
                return Err(Code::MESSAGE_TOO_LARGE.with_reason(reason));
            }
            if !visit(offset, self.decode(record).1) {
                break;
            }
        }
        Ok(())
    }

    /// Returns the bytes to store, with the maximum timestamp set to `latest` because some producers omit it. If
    /// `is_append_time` is set, that timestamp applies to all records.
    #[must_use]
    pub fn stamped(&self, latest: TimeMs, is_append_time: bool) -> Bytes {
        let append_time = if is_append_time { Header::APPEND_TIME } else { 0 };
        let header = Header {
            // The leader epoch is 0, as in every stream. Served records are never truncated, so readers do not need to
            // distinguish epochs.
            leader_epoch: 0,
            attributes: self.header.attributes | append_time,
            max_timestamp: latest.0 as i64,
            ..self.header
        };
        let bytes = [&header.to_bytes()[..], &self.bytes[HEADER_BYTES..]].concat();
        // The checksum does not cover the leader epoch.
        if (header.attributes, header.max_timestamp) == (self.header.attributes, self.header.max_timestamp) {
            bytes.into()
        } else {
            sealed(bytes)
        }
    }

    /// Returns a record's timestamp, or `None` if it is negative, which means that the record has none.
    fn time(&self, record: &record_batch::Record<'_>) -> Option<TimeMs> {
        let time = match self.header.attributes & Header::APPEND_TIME {
            0 => self.header.base_timestamp.saturating_add(record.timestamp_delta),
            _ => self.header.max_timestamp,
        };
        time.try_into().ok().map(TimeMs)
    }

    /// Converts a record of this batch to one that shares the batch's buffer.
    fn decode(&self, record: record_batch::Record<'_>) -> (Offset, Record) {
        let shared = |bytes| self.decompressed.slice_ref(bytes);
        let (offset, time) = self.offset_and_time(&record);
        let headers = record.headers.map(|(name, value)| (shared(name), value.map(shared)));
        let decoded = Record {
            time,
            key: record.key.map(shared),
            value: record.value.map(shared),
            headers: headers.collect(),
        };
        (offset, decoded)
    }

    fn offset_and_time(&self, record: &record_batch::Record<'_>) -> (Offset, TimeMs) {
        let offset = (self.header.base_offset as u64).wrapping_add(record.offset_delta);
        (Offset(offset), self.time(record).unwrap_or_default())
    }

    /// Calls `visit` for each record. Fails if a record is malformed, or if `visit` returns `None`.
    fn each<'b>(&'b self, mut visit: impl FnMut(record_batch::Record<'b>) -> Option<()>) -> Result<(), KafkaError> {
        let mut rest = &self.decompressed[..];
        for _ in 0..self.count() {
            let record = record_batch::Record::take(&mut rest).ok();
            record.and_then(&mut visit).ok_or_else(damaged)?;
        }
        rest.is_empty().then_some(()).ok_or_else(damaged)
    }
}

/// Encodes records as one uncompressed batch. The records must be ordered by offset, and their offsets must span less
/// than 2^31. Returns no bytes if there are no records.
#[must_use]
pub fn encode(records: &[(Offset, Record)], sequenced: Option<Sequenced>) -> Bytes {
    encode_with(records, sequenced, 0)
}

/// Encodes records like [`encode`], as a part of a transaction.
#[must_use]
pub fn encode_transactional(records: &[(Offset, Record)], sequenced: Sequenced) -> Bytes {
    encode_with(records, Some(sequenced), Header::TRANSACTIONAL)
}

fn encode_with(records: &[(Offset, Record)], sequenced: Option<Sequenced>, attributes: u16) -> Bytes {
    let (Some((base, first)), Some((last, _))) = (records.first(), records.last()) else {
        return Bytes::new();
    };
    let header = Header {
        base_offset: base.0 as i64,
        attributes,
        last_offset_delta: last.0.wrapping_sub(base.0) as i32,
        base_timestamp: first.time.0 as i64,
        max_timestamp: records.iter().map(|(_, record)| record.time.0).max().unwrap_or(0) as i64,
        producer_id: sequenced.map_or(-1, |sequenced| sequenced.producer as i64),
        producer_epoch: sequenced.map_or(-1, |sequenced| sequenced.epoch as i16),
        base_sequence: sequenced.map_or(-1, |sequenced| sequenced.first as i32),
        count: records.len() as i32,
        ..Header::EMPTY
    };
    let mut out = header.to_bytes().to_vec();
    let parts = records.iter().flat_map(|(_, it)| it.key.iter().chain(&it.value));
    out.reserve(parts.map(|part| part.len() + size_of::<u64>()).sum());
    for (offset, record) in records {
        put_record(
            record.time.0.wrapping_sub(first.time.0) as i64,
            offset.0.wrapping_sub(base.0) as i64,
            record.key.as_deref(),
            record.value.as_deref(),
            record.headers.iter().map(|(name, value)| (&name[..], value.as_deref())),
            &mut out,
        );
    }
    sealed(out)
}

/// Encodes the records of a compacted partition or of a downcast stream. `None` marks an offset that consumers must skip.
///
/// If `is_append_time` is set, the timestamps are reported as append times. A batch has only one such time, so each
/// time starts a new batch.
#[must_use]
pub fn encode_page(page: Vec<(Offset, Option<Record>)>, is_append_time: bool) -> Bytes {
    let skipped = page
        .last()
        .filter(|(_, record)| record.is_none())
        .map(|(last, _)| *last);
    let visible = page.into_iter().filter_map(|(offset, record)| Some((offset, record?)));
    let records: Vec<(Offset, Record)> = visible.collect();
    let (mut out, mut rest) = (Vec::new(), &records[..]);
    while let Some((base, first)) = rest.first() {
        let fits = |(offset, record): &&(Offset, Record)| {
            offset.0 - base.0 <= i32::MAX as u64 && (!is_append_time || record.time == first.time)
        };
        let (batch, later) = rest.split_at(rest.iter().take_while(fits).count());
        let attributes = if is_append_time { Header::APPEND_TIME } else { 0 };
        let encoded = encode_with(batch, None, attributes);
        if batch.len() == records.len() && skipped.is_none() {
            return encoded;
        }
        out.extend_from_slice(&encoded);
        rest = later;
    }
    // A marker advances the consumer's position past the skipped offsets. No record refers to its producer.
    if let Some(offset) = skipped {
        let marker = Marker {
            producer_id: 0,
            producer_epoch: 0,
            is_commit: true,
        };
        out.extend(marker.to_batch(offset.0 as i64, 0));
    }
    out.into()
}

/// Removes the stored batches that begin at or after `end`. Returns the offset after the last remaining record, and the
/// number of records.
pub fn truncate(batches: &mut Bytes, end: Offset) -> Option<(Offset, u64)> {
    let (mut length, mut found) = (0, None);
    while let Some(header) = batches.get(length..).and_then(|rest| Header::parse(rest).ok())
        && let Ok(size) = header.total_size()
        && offsets_of(&header).start < end
    {
        let count = found.map_or(0, |(_, count)| count) + u64::from(header.count as u32);
        (length, found) = (length + size, Some((offsets_of(&header).end, count)));
    }
    batches.truncate(length);
    found
}

/// Replaces each transactional batch for which `is_aborted` returns true, given its producer and its first offset, with a
/// marker that moves consumers past it.
#[must_use]
pub fn without_aborted(batches: &Bytes, is_aborted: impl Fn(u64, Offset) -> bool) -> Bytes {
    let (mut rest, mut out) = (&batches[..], Vec::new());
    while let Ok(header) = Header::parse(rest)
        && let Some((batch, later)) = header.total_size().ok().and_then(|size| rest.split_at_checked(size))
    {
        let offsets = offsets_of(&header);
        if header.attributes & Header::TRANSACTIONAL != 0 && is_aborted(header.producer_id as u64, offsets.start) {
            out.extend_from_slice(&encode_page(vec![(Offset(offsets.end.0 - 1), None)], false));
        } else {
            out.extend_from_slice(batch);
        }
        rest = later;
    }
    out.into()
}

fn offsets_of(header: &Header) -> Range<Offset> {
    let base = header.base_offset as u64;
    Offset(base)..Offset(base.saturating_add(u64::from(header.last_offset_delta as u32) + 1))
}

/// Fills in the length and checksum of a batch. A batch with an incomplete header is returned unchanged.
#[must_use]
pub fn sealed(mut batch: Vec<u8>) -> Bytes {
    record_batch::seal(&mut batch);
    batch.into()
}

fn damaged() -> KafkaError {
    Code::INVALID_RECORD.with_reason("a record in the batch has an invalid length, count or offset")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Byte positions in a batch.
    const MAGIC: usize = 16;
    const ATTRIBUTES: usize = 21;
    const LAST_DELTA: usize = 23;
    const COUNT: usize = 57;
    const RECORDS: usize = HEADER_BYTES;

    fn records(offsets: &[u64]) -> Vec<(Offset, Record)> {
        let record = |offset: u64| Record {
            time: TimeMs(9000 - offset),
            key: Some("key".into()),
            value: (offset > 0).then(Bytes::new),
            headers: vec![("twice".into(), None), ("twice".into(), Some("2".into()))],
        };
        offsets
            .iter()
            .map(|offset| (Offset(*offset), record(*offset)))
            .collect()
    }

    fn code(mut bytes: Bytes) -> Code {
        Code::of(&Batch::take(&mut bytes).and_then(|batch| batch.check()))
    }

    #[test]
    fn gaps_tombstones_and_duplicate_headers_round_trip() {
        let batch = Batch::take(&mut encode(&records(&[0, 1, 700]), None)).unwrap();
        assert_eq!(batch.records(), Ok(records(&[0, 1, 700])));
        let stamped = Batch::take(&mut batch.stamped(TimeMs(5), true)).unwrap();
        assert_eq!(stamped.times().unwrap()[2], (Offset(700), TimeMs(5)));
    }

    fn split(mut bytes: Bytes) -> Vec<Batch> {
        std::iter::from_fn(|| (!bytes.is_empty()).then(|| Batch::take(&mut bytes).unwrap())).collect()
    }

    #[test]
    fn page_ends_after_its_skipped_offsets() {
        let visible = records(&[1, 2]).into_iter().map(|(offset, it)| (offset, Some(it)));
        let page: Vec<_> = visible.chain([(Offset(3), None), (Offset(4), None)]).collect();
        let batches = split(encode_page(page.clone(), false));
        let found: Vec<_> = batches.iter().map(|it| (it.offsets().end.0, it.is_control())).collect();
        assert_eq!(found, [(3, false), (5, true)]);

        let batches = split(encode_page(page, true));
        let types: Vec<_> = batches
            .iter()
            .map(|it| it.header.attributes & Header::APPEND_TIME)
            .collect();
        assert_eq!(types, [Header::APPEND_TIME, Header::APPEND_TIME, 0]);
        assert_eq!(batches[1].times(), Ok(vec![(Offset(2), TimeMs(8998))]));
    }

    #[test]
    fn truncation_keeps_whole_batches() {
        let all: Bytes = [encode(&records(&[0, 1]), None), encode(&records(&[2]), None)]
            .concat()
            .into();
        for (end, expected) in [(0, None), (2, Some((Offset(2), 2))), (9, Some((Offset(3), 3)))] {
            let mut batches = all.clone();
            assert_eq!(truncate(&mut batches, Offset(end)), expected);
            assert_eq!(
                split(batches).last().map(|it| it.offsets().end),
                expected.map(|it| it.0)
            );
        }
    }

    #[test]
    fn malformed_batches_are_rejected() {
        let good = encode(&records(&[0, 1]), None);
        assert_eq!(code(good.clone()), Code::NONE);
        assert_eq!(code(encode(&records(&[0, 2]), None)), Code::INVALID_RECORD);
        for cut in 0..good.len() {
            assert_eq!(code(good.slice(..cut)), Code::CORRUPT_MESSAGE);
        }
        let with = |at: usize, byte| [&good[..at], &[byte], &good[at + 1..]].concat();
        assert_eq!(code(with(RECORDS + 6, 0).into()), Code::CORRUPT_MESSAGE);
        for (at, byte, expected) in [
            (MAGIC, 1, Code::UNSUPPORTED_FOR_MESSAGE_FORMAT),
            (ATTRIBUTES + 1, 5, Code::UNSUPPORTED_COMPRESSION_TYPE),
            (ATTRIBUTES + 1, 16, Code::INVALID_RECORD),
            (ATTRIBUTES + 1, 32, Code::INVALID_RECORD),
            (ATTRIBUTES + 1, 64, Code::INVALID_RECORD),
            (COUNT, 0x7f, Code::INVALID_RECORD),
            (COUNT + 3, 1, Code::INVALID_RECORD),
            (LAST_DELTA + 3, 7, Code::INVALID_RECORD),
            (RECORDS, 0x7e, Code::INVALID_RECORD),
        ] {
            assert_eq!(code(sealed(with(at, byte))), expected, "{at}");
        }
    }
}

//! Record batches in format v2, as clients write and read them (<https://kafka.apache.org/documentation/#recordbatch>).

use bytes::{BufMut, Bytes};
use machine::kafka::{Code, KafkaError, Record, Sequenced};
use machine::{Offset, TimeMs};

use crate::compression::{Budget, decompress};
use crate::limits::ELEMENTS_MAX;

/// The byte offsets of the header fields. The length covers everything from the leader epoch on, and the checksum
/// covers everything from the attributes on.
const LENGTH: usize = 8;
const LEADER_EPOCH: usize = 12;
const MAGIC: usize = 16;
const CHECKSUM: usize = 17;
const ATTRIBUTES: usize = 21;
const LAST_DELTA: usize = 23;
const TIME_FIRST: usize = 27;
const TIME_MAX: usize = 35;
const PRODUCER: usize = 43;
const PRODUCER_EPOCH: usize = 51;
const SEQUENCE: usize = 53;
const COUNT: usize = 57;
const RECORDS: usize = 61;

/// Bit masks of the attributes. The higher bits are used for transactions.
const COMPRESSION: u8 = 0b0111;
const APPEND_TIME: u8 = 0b1000;

/// A complete batch with a valid checksum.
#[derive(Debug, Clone)]
pub struct Batch {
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
        bytes.get(ATTRIBUTES + 1).is_some_and(|bits| bits & COMPRESSION != 0)
    }

    /// Removes the first batch from `from` and decompresses it within `budget`.
    ///
    /// # Errors
    /// Returns the error to send to the producer.
    pub fn take_within(from: &mut Bytes, budget: Budget<'_>) -> Result<Batch, KafkaError> {
        if from.get(MAGIC).is_some_and(|magic| *magic < 2) {
            return Err(Code::UNSUPPORTED_FOR_MESSAGE_FORMAT
                .because("unsupported record format: use format v2 (Kafka 0.11 or later)"));
        }
        let length = LEADER_EPOCH + u32::from_be_bytes(field(from, LENGTH)) as usize;
        if !(RECORDS..=from.len()).contains(&length) || from[MAGIC] != 2 {
            return Err(Code::CORRUPT_MESSAGE.because("the batch is truncated or has an invalid header"));
        }
        let bytes = from.split_to(length);
        if crc32c::crc32c(&bytes[ATTRIBUTES..]).to_be_bytes() != field(&bytes, CHECKSUM) {
            return Err(Code::CORRUPT_MESSAGE.because("the batch's checksum does not match"));
        }
        let [0, attributes @ 0..16] = field(&bytes, ATTRIBUTES) else {
            return Err(Code::INVALID_RECORD.because("transactions are not supported: do not set transactional.id"));
        };
        let unpacked = decompress(attributes & COMPRESSION, bytes.slice(RECORDS..), budget)?;
        Ok(Batch {
            bytes,
            decompressed: unpacked,
        })
    }

    /// Returns the record count from the header.
    #[must_use]
    pub fn count(&self) -> u32 {
        u32::from_be_bytes(field(&self.bytes, COUNT))
    }

    /// Returns the batch's sequence information, or `None` if its producer is not idempotent.
    #[must_use]
    pub fn sequenced(&self) -> Option<Sequenced> {
        Some(Sequenced {
            producer: i64::from_be_bytes(field(&self.bytes, PRODUCER)).try_into().ok()?,
            epoch: i16::from_be_bytes(field(&self.bytes, PRODUCER_EPOCH)).try_into().ok()?,
            first: i32::from_be_bytes(field(&self.bytes, SEQUENCE)).try_into().ok()?,
        })
    }

    /// Validates all records by decoding them as a consumer would. Returns the latest timestamp, or `None` if no record
    /// has one.
    ///
    /// # Errors
    /// Fails if a record is malformed, or if the offset deltas are not consecutive from 0.
    pub fn check(&self) -> Result<Option<TimeMs>, KafkaError> {
        let (mut next, mut latest) = (0, None);
        self.each(|record| {
            (next, latest) = (next + 1, latest.max(record.time));
            (record.delta + 1 == next).then_some(())
        })?;
        let is_counted = next == u64::from(u32::from_be_bytes(field(&self.bytes, LAST_DELTA))) + 1;
        is_counted.then_some(latest).ok_or_else(damaged)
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
        let shared = |bytes| self.decompressed.slice_ref(bytes);
        let read = self.each(|mut record| {
            elements += 1 + record.header_count;
            (elements <= ELEMENTS_MAX).then_some(())?;
            let (offset, time) = self.offset_and_time(&record);
            let headers = std::iter::from_fn(|| record.headers.header());
            let headers = headers.map(|(name, value)| (shared(name), value.map(shared))).collect();
            records.push((
                offset,
                Record {
                    time,
                    key: record.key.map(shared),
                    value: record.value.map(shared),
                    headers,
                },
            ));
            Some(())
        });
        if elements <= ELEMENTS_MAX {
            read.map(|()| records)
        } else {
            Err(Code::MESSAGE_TOO_LARGE.because(format!("the batch has more than {ELEMENTS_MAX} records and headers")))
        }
    }

    /// Returns the bytes to store, with the maximum timestamp set to `latest` because some producers omit it. If
    /// `is_append_time` is set, that timestamp applies to all records.
    #[must_use]
    pub fn stamped(&self, latest: TimeMs, is_append_time: bool) -> Bytes {
        let mut bytes = self.bytes.to_vec();
        // The leader epoch is 0, as in every stream. Served records are never truncated, so readers do not need to
        // distinguish epochs.
        bytes[LEADER_EPOCH..MAGIC].fill(0);
        bytes[ATTRIBUTES + 1] |= if is_append_time { APPEND_TIME } else { 0 };
        bytes[TIME_MAX..PRODUCER].copy_from_slice(&latest.0.to_be_bytes());
        if bytes[ATTRIBUTES..RECORDS] == self.bytes[ATTRIBUTES..RECORDS] {
            bytes.into()
        } else {
            sealed(bytes)
        }
    }

    fn offset_and_time(&self, record: &RecordView<'_>) -> (Offset, TimeMs) {
        let base = u64::from_be_bytes(field(&self.bytes, 0));
        (Offset(base.wrapping_add(record.delta)), record.time.unwrap_or_default())
    }

    fn each<'b>(&'b self, mut visit: impl FnMut(RecordView<'b>) -> Option<()>) -> Result<(), KafkaError> {
        let time = |at| i64::from_be_bytes(field(&self.bytes, at));
        let (first, appended) = (
            time(TIME_FIRST),
            (self.bytes[ATTRIBUTES + 1] & APPEND_TIME != 0).then(|| time(TIME_MAX)),
        );
        let mut rest = Cursor(&self.decompressed);
        for _ in 0..self.count() {
            let record = rest.record(|delta| appended.unwrap_or(first.saturating_add(delta)));
            record.and_then(&mut visit).ok_or_else(damaged)?;
        }
        rest.0.is_empty().then_some(()).ok_or_else(damaged)
    }
}

/// Encodes records as one uncompressed batch. The records must be ordered by offset, and their offsets must span less
/// than 2^31. Returns no bytes if there are no records.
#[must_use]
pub fn encode(records: &[(Offset, Record)], sequenced: Option<Sequenced>) -> Bytes {
    let (Some((base, first)), Some((last, _))) = (records.first(), records.last()) else {
        return Bytes::new();
    };
    let mut out = base.0.to_be_bytes().to_vec();
    out.resize(LAST_DELTA, 0);
    out[MAGIC] = 2;
    out.put_u32(last.0.wrapping_sub(base.0) as u32);
    out.put_u64(first.time.0);
    out.put_u64(records.iter().map(|(_, record)| record.time.0).max().unwrap_or(0));
    if let Some(Sequenced { producer, epoch, first }) = sequenced {
        out.put_u64(producer);
        out.put_u16(epoch);
        out.put_u32(first);
    }
    out.resize(COUNT, 0xff);
    out.put_u32(records.len() as u32);
    let mut one = vec![0];
    for (offset, record) in records {
        // Reuse the first byte, which is the record's attributes and is always 0.
        one.truncate(1);
        put_varint(record.time.0.wrapping_sub(first.time.0) as i64, &mut one);
        put_varint(offset.0.wrapping_sub(base.0) as i64, &mut one);
        put_bytes(record.key.as_deref(), &mut one);
        put_bytes(record.value.as_deref(), &mut one);
        put_varint(record.headers.len() as i64, &mut one);
        for (name, value) in &record.headers {
            put_bytes(Some(name), &mut one);
            put_bytes(value.as_deref(), &mut one);
        }
        put_bytes(Some(&one), &mut out);
    }
    sealed(out)
}

/// Fills in the length and checksum of a batch. A batch with an incomplete header is returned unchanged.
#[must_use]
pub fn sealed(mut batch: Vec<u8>) -> Bytes {
    if batch.len() >= RECORDS {
        let (length, checksum) = (
            (batch.len() - LEADER_EPOCH) as u32,
            crc32c::crc32c(&batch[ATTRIBUTES..]),
        );
        batch[LENGTH..LEADER_EPOCH].copy_from_slice(&length.to_be_bytes());
        batch[CHECKSUM..ATTRIBUTES].copy_from_slice(&checksum.to_be_bytes());
    }
    batch.into()
}

/// Returns the header field at offset `at`, or zeros if `bytes` is too short.
fn field<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    bytes.get(at..).and_then(<[u8]>::first_chunk).copied().unwrap_or([0; N])
}

fn damaged() -> KafkaError {
    Code::INVALID_RECORD.because("a record in the batch has an invalid length, count or offset")
}

fn put_varint(value: i64, out: &mut Vec<u8>) {
    machine::log::codec::put_varint(((value << 1) ^ (value >> 63)) as u64, out);
}

fn put_bytes(bytes: Option<&[u8]>, out: &mut Vec<u8>) {
    put_varint(bytes.map_or(-1, |bytes| bytes.len() as i64), out);
    out.extend_from_slice(bytes.unwrap_or_default());
}

struct RecordView<'b> {
    time: Option<TimeMs>,
    /// The record's offset relative to the batch's base offset.
    delta: u64,
    key: Option<&'b [u8]>,
    value: Option<&'b [u8]>,
    header_count: usize,
    headers: Cursor<'b>,
}

/// A cursor over encoded records. Each method returns `None` if the input is malformed.
struct Cursor<'b>(&'b [u8]);

impl<'b> Cursor<'b> {
    fn record(&mut self, time_of: impl Fn(i64) -> i64) -> Option<RecordView<'b>> {
        let mut record = Cursor(self.bytes()??.get(1..)?);
        let view = RecordView {
            time: time_of(record.varint(64)?).try_into().ok().map(TimeMs),
            delta: record.varint(32)?.try_into().ok()?,
            key: record.bytes()?,
            value: record.bytes()?,
            header_count: record.varint(32)?.try_into().ok()?,
            headers: Cursor(record.0),
        };
        for _ in 0..view.header_count {
            record.header()?;
        }
        record.0.is_empty().then_some(view)
    }

    fn header(&mut self) -> Option<(&'b [u8], Option<&'b [u8]>)> {
        Some((self.bytes()??, self.bytes()?))
    }

    fn bytes(&mut self) -> Option<Option<&'b [u8]>> {
        match self.varint(32)? {
            -1 => Some(None),
            length => self.0.split_off(..usize::try_from(length).ok()?).map(Some),
        }
    }

    fn varint(&mut self, bits: u32) -> Option<i64> {
        let mut value = 0_u64;
        for shift in (0..bits).step_by(7) {
            let byte = self.0.split_off_first()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Some((value >> 1) as i64 ^ -((value & 1) as i64));
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
            (COUNT, 0x7f, Code::INVALID_RECORD),
            (COUNT + 3, 1, Code::INVALID_RECORD),
            (LAST_DELTA + 3, 7, Code::INVALID_RECORD),
            (RECORDS, 0x7e, Code::INVALID_RECORD),
        ] {
            assert_eq!(code(sealed(with(at, byte))), expected, "{at}");
        }
    }
}

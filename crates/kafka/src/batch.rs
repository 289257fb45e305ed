//! Record batches as Kafka clients write and read them. The crate `record_batch` implements the byte layout.

use bytes::Bytes;
use machine::kafka::{Code, KafkaError, Record, Sequenced};
use machine::{Offset, TimeMs};
use record_batch::{HEADER_BYTES, Header, put_record};

use crate::compression::{Budget, decompress};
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
        if header.has_transaction_attributes() {
            return Err(Code::INVALID_RECORD.with_reason("transactions are not supported: do not set transactional.id"));
        }
        let codec = (header.attributes & Header::COMPRESSION) as u8;
        let decompressed = decompress(codec, bytes.slice(HEADER_BYTES..), budget)?;
        Ok(Batch {
            header,
            bytes,
            decompressed,
        })
    }

    /// Returns the record count from the header.
    #[must_use]
    pub fn count(&self) -> u32 {
        self.header.count as u32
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
    /// Fails if a record is malformed, or if the offset deltas are not consecutive from 0.
    pub fn check(&self) -> Result<Option<TimeMs>, KafkaError> {
        let (mut next, mut latest) = (0, None);
        self.each(|record| {
            (next, latest) = (next + 1, latest.max(self.time(&record)));
            (record.offset_delta + 1 == next).then_some(())
        })?;
        let is_counted = next == u64::from(self.header.last_offset_delta as u32) + 1;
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
    let (Some((base, first)), Some((last, _))) = (records.first(), records.last()) else {
        return Bytes::new();
    };
    let header = Header {
        base_offset: base.0 as i64,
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

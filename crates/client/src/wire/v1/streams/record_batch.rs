//! A decoder for events in the format that nodes store them in: uncompressed Kafka record batches, format v2.
//!
//! A batch without records is a heartbeat. If a record's value has a version other than 1, the record header `version`
//! contains it in decimal.

use bytes::Bytes;
use record_batch::{HEADER_BYTES, Header, Record, VERSION_HEADER};

use crate::wire::v1::EventRecord;

/// The media type for receiving events as concatenated record batches, without separators.
pub const RECORD_BATCH_MEDIA_TYPE: &str = "application/vnd.seachange.record-batches";

/// The maximum size of a batch, which contains the events of one log entry.
const BATCH_BYTES_MAX: usize = 1 << 30;

/// An iterator over the events of a record batch.
#[derive(Debug, Clone)]
pub struct RecordBatch {
    batch: Bytes,
    /// The byte position of the next record.
    at: usize,
    left: u32,
    /// The stream offset of the next record.
    next: u64,
    /// The stream offset of the first record.
    base: u64,
    time_ms: u64,
}

/// Returns the total size of the batch at the start of `bytes`, or `None` if `bytes` is too short to contain the length
/// field.
///
/// # Errors
/// Returns an error if the length field is out of range.
pub fn whole_bytes(bytes: &[u8]) -> Result<Option<usize>, &'static str> {
    record_batch::total_size(bytes, BATCH_BYTES_MAX).transpose()
}

/// Returns an empty batch, which a node sends as a heartbeat while there are no events.
#[must_use]
pub fn heartbeat() -> Bytes {
    let mut batch = Header::EMPTY.to_bytes();
    record_batch::seal(&mut batch);
    Bytes::copy_from_slice(&batch)
}

impl RecordBatch {
    /// Validates the header and checksum of a complete batch, and returns an iterator over its events.
    ///
    /// # Errors
    /// Returns a description of the problem if the batch is malformed or uses unsupported features.
    pub fn open(batch: &Bytes) -> Result<RecordBatch, &'static str> {
        let header = Header::parse(batch)?;
        let base = u64::try_from(header.base_offset).map_err(|_| "batch offset is negative")?;
        header.verify_checksum(batch)?;
        if header.attributes != 0 {
            return Err("batch is compressed or has other attributes that this client does not support");
        }
        Ok(RecordBatch {
            batch: batch.clone(),
            at: HEADER_BYTES,
            left: u32::try_from(header.count).map_err(|_| "batch count is negative")?,
            next: base,
            base,
            time_ms: header.base_timestamp as u64,
        })
    }

    fn record(&mut self) -> Result<EventRecord, &'static str> {
        let mut records = &self.batch[self.at..];
        let record = Record::take(&mut records)?;
        if record.offset_delta != self.next - self.base {
            return Err("record offset does not match its position in the batch");
        }
        let mut version = 1;
        // Unknown headers are ignored, so that later releases can add some.
        for (_, value) in record.headers.filter(|(key, _)| *key == VERSION_HEADER) {
            let number = value.and_then(|text| std::str::from_utf8(text).ok()?.parse().ok());
            version = number.ok_or("record version is not a number")?;
        }
        let event = EventRecord {
            offset: self.next,
            time_ms: self.time_ms.wrapping_add(record.timestamp_delta as u64),
            key: record.key.map(|key| self.batch.slice_ref(key)),
            value: self.batch.slice_ref(record.value.ok_or("record has no value")?),
            version,
        };
        self.at = self.batch.len() - records.len();
        self.next += 1;
        Ok(event)
    }
}

impl Iterator for RecordBatch {
    type Item = Result<EventRecord, &'static str>;

    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        let record = self.record();
        if record.is_err() {
            self.left = 0;
        }
        Some(record)
    }
}

/// A batch of three events that starts at offset 5. An independent program generated it from the protocol
/// specification.
#[cfg(test)]
const SAMPLE: &str = "00000000000000050000004e00000000026636b4fe0000000000020000018bcfe568000000018bcfe56800\
                      ffffffffffffffffffffffffffff000000031a000000046b310a68656c6c6f000c0000020100000e0000040002ff00";

#[cfg(test)]
pub(crate) fn sample() -> Vec<u8> {
    let digits: Vec<u8> = SAMPLE.bytes().filter(u8::is_ascii_hexdigit).collect();
    let pairs = digits.chunks(2).map(|pair| std::str::from_utf8(pair).unwrap());
    pairs.map(|pair| u8::from_str_radix(pair, 16).unwrap()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batch_decodes_to_events() {
        let bytes = Bytes::from(sample());
        assert_eq!(whole_bytes(&bytes), Ok(Some(bytes.len())));
        let event = |offset, key: Option<&'static [u8]>, value: &'static [u8]| EventRecord {
            offset,
            time_ms: 1_700_000_000_000,
            key: key.map(Bytes::from_static),
            value: Bytes::from_static(value),
            version: 1,
        };
        let events: Result<Vec<EventRecord>, _> = RecordBatch::open(&bytes).unwrap().collect();
        let expected = [
            event(5, Some(b"k1"), b"hello"),
            event(6, None, b""),
            event(7, Some(b""), b"\xff"),
        ];
        assert_eq!(events.unwrap(), expected);
    }

    #[test]
    fn corrupt_or_truncated_batch_is_rejected() {
        let bytes = sample();
        for at in 0..bytes.len() * 8 {
            let mut changed = bytes.clone();
            changed[at / 8] ^= 1 << (at % 8);
            let changed = Bytes::from(changed);
            // The checksum does not cover the base offset, the length or the leader epoch.
            match RecordBatch::open(&changed) {
                Ok(_) => assert!(at / 8 < 16, "bit {at}"),
                Err(_) => assert!(at / 8 < 8 || at / 8 >= 16, "bit {at}"),
            }
        }
        for end in 0..bytes.len() {
            assert!(RecordBatch::open(&Bytes::copy_from_slice(&bytes[..end])).is_err());
        }
        assert_eq!(whole_bytes(&bytes[..11]), Ok(None));
        assert!(whole_bytes(&[0xff; 12]).is_err());
    }

    #[test]
    fn heartbeat_is_empty_batch() {
        let bytes = heartbeat();
        assert_eq!(whole_bytes(&bytes), Ok(Some(bytes.len())));
        assert_eq!(RecordBatch::open(&bytes).unwrap().count(), 0);
    }
}

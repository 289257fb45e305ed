//! Conversion between events and Kafka record batches. The crate `record_batch` implements the byte layout.
//!
//! Seachange writes batches uncompressed, with creation timestamps, and without a producer id or transaction. A record
//! has a header only if its value's version is not the first: the header is `version`, in decimal. The encoding is
//! stable, so the same events produce the same bytes in every release. Partitions of plain topics store batches as
//! their producers encoded them, and this module reads only the headers of those batches.

use std::iter;

use bytes::Bytes;
use machine::{EVENT_VERSION_FIRST, Event, EventView, Offset, TimeMs};
pub use record_batch::HEADER_BYTES;
use record_batch::{Error, Gap, Record, RecordHeaders, VERSION_HEADER, put_record};

const TRUNCATED: Error = "batch is truncated";

/// A decoded batch header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header {
    /// Offset of the first event.
    pub base: Offset,
    /// Offset after the last event.
    pub next: Offset,
    /// Base timestamp, to which the event timestamps are relative.
    pub time: TimeMs,
    /// Maximum timestamp of the events.
    pub time_max: TimeMs,
    /// Number of events, or of the offsets in a [`Gap`].
    pub count: u32,
    /// Size of the whole batch, in bytes.
    pub bytes: usize,
}

/// Appends one batch to `out` and returns the number of events. The events get consecutive offsets, starting at the
/// first event's offset.
pub fn encode<'e>(time: TimeMs, mut events: impl Iterator<Item = EventView<'e>>, out: &mut Vec<u8>) -> u32 {
    let Some(first) = events.next() else {
        return 0;
    };
    let start = out.len();
    out.extend_from_slice(&[0; HEADER_BYTES]);
    let (base, mut count, mut time_max) = (first.offset, 0_u32, first.time);
    for event in iter::once(first).chain(events) {
        encode_record(&event, time, i64::from(count), out);
        time_max = time_max.max(event.time);
        count += 1;
    }
    let header = record_batch::Header {
        base_offset: base.0 as i64,
        last_offset_delta: (count - 1) as i32,
        base_timestamp: time.0 as i64,
        max_timestamp: time_max.0 as i64,
        count: count as i32,
        ..record_batch::Header::EMPTY
    };
    let batch = &mut out[start..];
    batch[..HEADER_BYTES].copy_from_slice(&header.to_bytes());
    record_batch::seal(batch);
    count
}

/// Returns a capacity with which [`encode`] rarely has to grow its buffer.
pub(super) fn estimate_size<'e>(events: impl Iterator<Item = EventView<'e>>) -> usize {
    /// The typical upper bound on a record's lengths, deltas and attributes.
    const RECORD_OVERHEAD: usize = 16;
    let sizes = events.map(|event| RECORD_OVERHEAD + event.key.map_or(0, <[u8]>::len) + event.value.len());
    HEADER_BYTES + sizes.sum::<usize>()
}

fn encode_record(event: &EventView<'_>, time: TimeMs, offset_delta: i64, out: &mut Vec<u8>) {
    let time_delta = event.time.0.wrapping_sub(time.0) as i64;
    let (key, value) = (event.key, Some(event.value));
    if event.version == EVENT_VERSION_FIRST {
        put_record(time_delta, offset_delta, key, value, iter::empty(), out);
    } else {
        let version = event.version.to_string();
        let headers = iter::once((VERSION_HEADER, Some(version.as_bytes())));
        put_record(time_delta, offset_delta, key, value, headers, out);
    }
}

/// Returns the total size of the batch at the start of `bytes`, according to its length field. Returns `None` if
/// `bytes` is too short to contain that field.
#[must_use]
pub fn total_size(bytes: &[u8]) -> Option<Result<usize, Error>> {
    record_batch::total_size(bytes, crate::limits::STREAM_BATCH_BYTES_MAX)
}

/// Parses a batch header, without verifying the checksum.
///
/// # Errors
/// Returns a description of the problem if the header is invalid.
pub fn header(bytes: &[u8]) -> Result<Header, Error> {
    validate(&record_batch::Header::parse(bytes)?)
}

/// Checks that a batch can belong to a stream: it has known attributes, and is a gap or has a record at each offset.
#[inline]
fn validate(stored: &record_batch::Header) -> Result<Header, Error> {
    let base = u64::try_from(stored.base_offset).map_err(|_| "batch offset is negative")?;
    let bytes = stored.total_size()?;
    if stored.has_unknown_attributes() {
        return Err("batch has unsupported attributes");
    }
    let is_dense = stored.count > 0 && stored.count - 1 == stored.last_offset_delta;
    if !is_dense && Gap::of(stored).is_none() {
        return Err("batch count does not match its last offset");
    }
    let count = stored.last_offset_delta as u32 + 1;
    Ok(Header {
        base: Offset(base),
        next: Offset(base + u64::from(count)),
        time: TimeMs(stored.base_timestamp as u64),
        time_max: TimeMs(stored.max_timestamp as u64),
        count,
        bytes,
    })
}

/// Verifies the checksum of a complete batch and returns its header.
///
/// # Errors
/// Returns a description of the problem if the batch is invalid.
pub fn check(bytes: &[u8]) -> Result<Header, Error> {
    let stored = record_batch::Header::parse(bytes)?;
    let header = validate(&stored)?;
    stored.verify_checksum(bytes.get(..header.bytes).ok_or(TRUNCATED)?)?;
    Ok(header)
}

/// Decodes the events of a batch that passed [`check`], without copying their bytes.
///
/// # Errors
/// Returns a description of the problem if the batch is invalid.
pub fn decode(batch: &Bytes) -> Result<Vec<Event>, Error> {
    let stored = record_batch::Header::parse(batch)?;
    let header = validate(&stored)?;
    if stored.attributes != 0 {
        return Err("event batch has attributes that are valid only in a producer's batch");
    }
    let mut records = batch.get(HEADER_BYTES..header.bytes).ok_or(TRUNCATED)?;
    let mut events = Vec::new();
    for position in 0..u64::from(header.count) {
        let record = Record::take(&mut records)?;
        if record.offset_delta != position {
            return Err("record offset does not match its position in the batch");
        }
        let value = record.value.ok_or("record has no value")?;
        let version = match record.headers.len() {
            0 => EVENT_VERSION_FIRST,
            _ => version(record.headers)?,
        };
        events.push(Event {
            offset: Offset(header.base.0 + position),
            time: TimeMs(header.time.0.wrapping_add(record.timestamp_delta as u64)),
            key: record.key.map(|key| batch.slice_ref(key)),
            value: batch.slice_ref(value),
            version,
        });
    }
    match records {
        [] => Ok(events),
        [..] => Err("batch has trailing bytes"),
    }
}

/// Returns the version in a record's headers, which must contain nothing else.
fn version(mut headers: RecordHeaders<'_>) -> Result<u16, Error> {
    let (Some((VERSION_HEADER, Some(text))), None) = (headers.next(), headers.next()) else {
        return Err("record has an unknown header");
    };
    match std::str::from_utf8(text).map(str::parse::<u16>) {
        Ok(Ok(version)) if version > EVENT_VERSION_FIRST => Ok(version),
        Ok(_) | Err(_) => Err("record has an invalid version header"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(offset: u64, key: Option<&'static [u8]>, value: &'static [u8]) -> Event {
        Event {
            offset: Offset(offset),
            time: TimeMs(1_700_000_000_000),
            key: key.map(Bytes::from_static),
            value: Bytes::from_static(value),
            version: 1,
        }
    }

    fn sample() -> (Vec<Event>, Vec<u8>) {
        let events = vec![
            event(5, Some(b"k1"), b"hello"),
            event(6, None, b""),
            event(7, Some(b""), b"\xff"),
        ];
        let mut bytes = Vec::new();
        encode(TimeMs(1_700_000_000_000), events.iter().map(Event::view), &mut bytes);
        (events, bytes)
    }

    #[test]
    fn encoding_is_stable() {
        let (_, bytes) = sample();
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        // An independent program generated these bytes from the Kafka protocol documentation.
        let expected = "00000000000000050000004e00000000026636b4fe0000000000020000018bcfe568000000018bcfe56800\
                        ffffffffffffffffffffffffffff000000031a000000046b310a68656c6c6f000c0000020100000e0000040002ff00";
        assert_eq!(hex, expected);
    }

    #[test]
    fn events_round_trip() {
        let (mut events, _) = sample();
        events[1].version = u16::MAX;
        events[2].version = 2;
        let mut bytes = Vec::new();
        encode(TimeMs(1_700_000_000_000), events.iter().map(Event::view), &mut bytes);
        let bytes = Bytes::from(bytes);
        assert_eq!(total_size(&bytes), Some(Ok(bytes.len())));
        assert_eq!(decode(&bytes), Ok(events));
    }

    #[test]
    fn corruption_and_truncation_are_detected() {
        let (_, bytes) = sample();
        for at in 16..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 0x40;
            assert!(check(&flipped).is_err(), "byte {at}");
        }
        for cut in 0..bytes.len() {
            assert!(check(&bytes[..cut]).is_err(), "cut to {cut}");
        }
    }

    /// Regression test for a panic that fuzzing found.
    #[test]
    fn length_below_header_size_is_rejected() {
        let (_, mut bytes) = sample();
        bytes[8..12].fill(0);
        assert!(check(&bytes).is_err());
        assert!(decode(&Bytes::from(bytes)).is_err());
    }

    #[test]
    fn batch_length_limits_are_enforced() {
        let parsed_size = |whole: usize| {
            let mut bytes = [0; 12];
            bytes[8..].copy_from_slice(&i32::try_from(whole - 12).unwrap().to_be_bytes());
            total_size(&bytes).unwrap()
        };
        let limit = crate::limits::STREAM_BATCH_BYTES_MAX;
        assert_eq!(parsed_size(limit), Ok(limit));
        assert!(parsed_size(limit + 1).is_err());
        assert_eq!(parsed_size(HEADER_BYTES), Ok(HEADER_BYTES));
        assert!(parsed_size(HEADER_BYTES - 1).is_err());
    }
}

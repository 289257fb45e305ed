//! Encoding and decoding of Kafka record batches (format v2).
//!
//! Seachange writes batches uncompressed, with creation timestamps, and without a producer id or transaction. A record
//! has a header only if its value's version is not the first: the header is `version`, in decimal. The encoding is
//! stable, so the same events produce the same bytes in every release. Partitions of plain topics store batches as
//! their producers encoded them, and this module reads only the headers of those batches.
//!
//! The layout is big-endian: <https://kafka.apache.org/documentation/#recordbatch>. Integers within records are zigzag
//! varints.

use bytes::Bytes;
use machine::{EVENT_VERSION_FIRST, Event, EventView, Offset, TimeMs};

/// Size of the batch header, which precedes the first record.
pub const HEADER_BYTES: usize = 61;
/// Number of leading bytes that the batch's length field does not count.
const UNCOUNTED_BYTES: usize = 12;
/// Byte position of the checksum, which covers everything after it.
const CHECKSUM_AT: usize = 17;
/// Byte positions of the last offset delta, the maximum timestamp and the record count. These fields are filled in
/// after the records are written.
const LAST_DELTA_AT: usize = 23;
const TIME_MAX_AT: usize = 35;
const COUNT_AT: usize = 57;
const MAGIC: i8 = 2;
/// Key of the record header that contains the version of the record's value.
const VERSION_HEADER: &[u8] = b"version";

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
    /// Number of events.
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
    out.extend_from_slice(&(first.offset.0 as i64).to_be_bytes());
    out.extend_from_slice(&0_i32.to_be_bytes()); // length, set below
    out.extend_from_slice(&0_i32.to_be_bytes()); // partition leader epoch
    out.extend_from_slice(&MAGIC.to_be_bytes());
    out.extend_from_slice(&0_u32.to_be_bytes()); // checksum, set below
    out.extend_from_slice(&0_i16.to_be_bytes()); // attributes
    out.extend_from_slice(&0_i32.to_be_bytes()); // last offset delta, set below
    out.extend_from_slice(&(time.0 as i64).to_be_bytes());
    out.extend_from_slice(&0_i64.to_be_bytes()); // maximum timestamp, set below
    out.extend_from_slice(&(-1_i64).to_be_bytes()); // producer id
    out.extend_from_slice(&(-1_i16).to_be_bytes()); // producer epoch
    out.extend_from_slice(&(-1_i32).to_be_bytes()); // base sequence
    out.extend_from_slice(&0_i32.to_be_bytes()); // count, set below
    let (mut count, mut time_max) = (0_u32, first.time);
    for event in std::iter::once(first).chain(events) {
        encode_record(&event, time, i64::from(count), out);
        time_max = time_max.max(event.time);
        count += 1;
    }
    let mut set = |at: usize, bytes: &[u8]| out[start + at..start + at + bytes.len()].copy_from_slice(bytes);
    set(LAST_DELTA_AT, &(count - 1).to_be_bytes());
    set(TIME_MAX_AT, &(time_max.0 as i64).to_be_bytes());
    set(COUNT_AT, &count.to_be_bytes());
    let length = (out.len() - start - UNCOUNTED_BYTES) as i32;
    out[start + 8..start + 12].copy_from_slice(&length.to_be_bytes());
    let checksum = crc32c::crc32c(&out[start + CHECKSUM_AT + 4..]);
    out[start + CHECKSUM_AT..start + CHECKSUM_AT + 4].copy_from_slice(&checksum.to_be_bytes());
    count
}

fn encode_record(event: &EventView<'_>, time: TimeMs, offset_delta: i64, out: &mut Vec<u8>) {
    let time_delta = event.time.0.wrapping_sub(time.0) as i64;
    let key_bytes = event.key.map_or(-1, |key| key.len() as i64);
    let value_bytes = event.value.len() as i64;
    let key_len = event.key.map_or(0, <[u8]>::len);
    let length = 1
        + varint_bytes(time_delta)
        + varint_bytes(offset_delta)
        + varint_bytes(key_bytes)
        + key_len
        + varint_bytes(value_bytes)
        + event.value.len()
        + headers_bytes(event.version);
    put_varint(length as i64, out);
    out.push(0); // attributes
    put_varint(time_delta, out);
    put_varint(offset_delta, out);
    put_varint(key_bytes, out);
    out.extend_from_slice(event.key.unwrap_or_default());
    put_varint(value_bytes, out);
    out.extend_from_slice(event.value);
    put_headers(event.version, out);
}

/// Returns the encoded size of a record's headers, including the header count.
#[inline]
fn headers_bytes(version: u16) -> usize {
    match version {
        EVENT_VERSION_FIRST => 1,
        // Each of the two lengths is encoded in one byte.
        version => 1 + 1 + VERSION_HEADER.len() + 1 + version.to_string().len(),
    }
}

#[inline]
fn put_headers(version: u16, out: &mut Vec<u8>) {
    if version == EVENT_VERSION_FIRST {
        out.push(0);
        return;
    }
    let version = version.to_string();
    put_varint(1, out);
    put_varint(VERSION_HEADER.len() as i64, out);
    out.extend_from_slice(VERSION_HEADER);
    put_varint(version.len() as i64, out);
    out.extend_from_slice(version.as_bytes());
}

fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)) as u64
}

fn varint_bytes(value: i64) -> usize {
    let bits = 64 - (zigzag(value) | 1).leading_zeros() as usize;
    bits.div_ceil(7)
}

fn put_varint(value: i64, out: &mut Vec<u8>) {
    let mut rest = zigzag(value);
    while rest >= 0x80 {
        out.push((rest as u8 & 0x7f) | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

/// Returns the total size of the batch at the start of `bytes`, according to its length field. Returns `None` if
/// `bytes` is too short to contain that field.
#[must_use]
pub fn total_size(bytes: &[u8]) -> Option<Result<usize, &'static str>> {
    let length = i32::from_be_bytes(*bytes.get(8..)?.first_chunk()?);
    let whole = usize::try_from(length).ok().map(|length| length + UNCOUNTED_BYTES);
    Some(match whole {
        Some(whole) if (HEADER_BYTES..=crate::limits::STREAM_BATCH_BYTES_MAX).contains(&whole) => Ok(whole),
        Some(_) | None => Err("batch length is out of range"),
    })
}

/// Parses a batch header, without verifying the checksum.
///
/// # Errors
/// Returns a description of the problem if the header is invalid.
pub fn header(bytes: &[u8]) -> Result<Header, &'static str> {
    let mut reader = Reader { bytes };
    let base = u64::try_from(reader.i64()?).map_err(|_| "a batch's offset is negative")?;
    let length = usize::try_from(reader.i32()?).map_err(|_| "a batch's length is negative")?;
    if length + UNCOUNTED_BYTES < HEADER_BYTES {
        return Err("batch length is less than the header size");
    }
    reader.take(4)?; // partition leader epoch
    if reader.take(1)? != MAGIC.to_be_bytes() {
        return Err("a batch has a magic number other than 2");
    }
    reader.take(4)?; // checksum
    // The lowest four bits are the compression and the type of timestamps.
    if !matches!(reader.take(2)?, [0, 0..16]) {
        return Err("batch has unsupported attributes");
    }
    let last_delta = u32::try_from(reader.i32()?).map_err(|_| "a batch's last offset is negative")?;
    let time = reader.i64()? as u64;
    let time_max = TimeMs(reader.i64()? as u64);
    reader.take(8 + 2 + 4)?; // producer, epoch, sequence
    let count = u32::try_from(reader.i32()?).map_err(|_| "a batch's count is negative")?;
    if count == 0 || count != last_delta + 1 {
        return Err("a batch's count and last offset do not agree");
    }
    let next = base
        .checked_add(u64::from(count))
        .ok_or("batch offset is out of range")?;
    Ok(Header {
        base: Offset(base),
        next: Offset(next),
        time: TimeMs(time),
        time_max,
        count,
        bytes: length + UNCOUNTED_BYTES,
    })
}

/// Verifies the checksum of a complete batch and returns its header.
///
/// # Errors
/// Returns a description of the problem if the batch is invalid.
pub fn check(bytes: &[u8]) -> Result<Header, &'static str> {
    let header = header(bytes)?;
    let Some(whole) = bytes.get(..header.bytes) else {
        return Err("batch is truncated");
    };
    let mut reader = Reader {
        bytes: &whole[CHECKSUM_AT..],
    };
    if reader.i32()?.to_be_bytes() != crc32c::crc32c(&whole[CHECKSUM_AT + 4..]).to_be_bytes() {
        return Err("batch checksum mismatch");
    }
    Ok(header)
}

/// Decodes the events of a batch that passed [`check`], without copying their bytes.
///
/// # Errors
/// Returns a description of the problem if the batch is invalid.
pub fn decode(batch: &Bytes) -> Result<Vec<Event>, &'static str> {
    let header = header(batch)?;
    if batch[CHECKSUM_AT + 5] != 0 {
        return Err("event batch has attributes that are valid only in a producer's batch");
    }
    let records = batch.get(HEADER_BYTES..header.bytes);
    let mut reader = Reader {
        bytes: records.ok_or("batch is truncated")?,
    };
    let mut events = Vec::new();
    for at in 0..u64::from(header.count) {
        let record = reader.length_prefixed()?;
        let mut record = Reader { bytes: record };
        record.take(1)?; // attributes
        let time_delta = record.varint()?;
        if u64::try_from(record.varint()?) != Ok(at) {
            return Err("record offset does not match its position in the batch");
        }
        let key = match record.varint()? {
            -1 => None,
            length => Some(batch.slice_ref(record.take(usize::try_from(length).map_err(|_| LENGTH)?)?)),
        };
        let value = batch.slice_ref(record.length_prefixed()?);
        let version = match record.bytes {
            // Fast path: almost all records have no headers.
            [0] => EVENT_VERSION_FIRST,
            [..] => record.version()?,
        };
        events.push(Event {
            offset: Offset(header.base.0 + at),
            time: TimeMs(header.time.0.wrapping_add(time_delta as u64)),
            key,
            value,
            version,
        });
    }
    match reader.bytes {
        [] => Ok(events),
        [..] => Err("batch has trailing bytes"),
    }
}

const LENGTH: &str = "record contains an invalid length";
const VERSION: &str = "record has an invalid version header";

struct Reader<'a> {
    bytes: &'a [u8],
}

impl<'a> Reader<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8], &'static str> {
        let (taken, rest) = self.bytes.split_at_checked(count).ok_or("batch is truncated")?;
        self.bytes = rest;
        Ok(taken)
    }

    fn i32(&mut self) -> Result<i32, &'static str> {
        let mut four = [0; 4];
        four.copy_from_slice(self.take(4)?);
        Ok(i32::from_be_bytes(four))
    }

    fn i64(&mut self) -> Result<i64, &'static str> {
        let mut eight = [0; 8];
        eight.copy_from_slice(self.take(8)?);
        Ok(i64::from_be_bytes(eight))
    }

    fn varint(&mut self) -> Result<i64, &'static str> {
        let mut value = 0_u64;
        for shift in (0..64).step_by(7) {
            let byte = self.take(1)?[0];
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok((value >> 1) as i64 ^ -((value & 1) as i64));
            }
        }
        Err("an integer in a record is longer than 64 bits")
    }

    /// Reads a record's headers and returns the version that they specify.
    fn version(&mut self) -> Result<u16, &'static str> {
        match self.varint()? {
            0 => return Ok(EVENT_VERSION_FIRST),
            1 => {}
            _ => return Err("record has an unsupported number of headers"),
        }
        if self.length_prefixed()? != VERSION_HEADER {
            return Err("record has an unknown header");
        }
        let text = std::str::from_utf8(self.length_prefixed()?).map_err(|_| VERSION)?;
        match text.parse() {
            Ok(version) if version > EVENT_VERSION_FIRST => Ok(version),
            Ok(_) | Err(_) => Err(VERSION),
        }
    }

    fn length_prefixed(&mut self) -> Result<&'a [u8], &'static str> {
        let length = usize::try_from(self.varint()?).map_err(|_| LENGTH)?;
        self.take(length)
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
    fn varints_round_trip() {
        for value in [
            0,
            1,
            -1,
            63,
            64,
            -64,
            -65,
            8191,
            8192,
            i64::from(i32::MAX),
            i64::MAX,
            i64::MIN,
        ] {
            let mut out = Vec::new();
            put_varint(value, &mut out);
            assert_eq!(out.len(), varint_bytes(value), "{value}");
            assert_eq!(Reader { bytes: &out }.varint(), Ok(value));
        }
    }

    #[test]
    fn batch_length_limits_are_enforced() {
        let says = |whole: usize| {
            let mut bytes = [0; 12];
            bytes[8..].copy_from_slice(&i32::try_from(whole - UNCOUNTED_BYTES).unwrap().to_be_bytes());
            total_size(&bytes).unwrap()
        };
        let most = crate::limits::STREAM_BATCH_BYTES_MAX;
        assert_eq!(says(most), Ok(most));
        assert!(says(most + 1).is_err());
        assert_eq!(says(HEADER_BYTES), Ok(HEADER_BYTES));
        assert!(says(HEADER_BYTES - 1).is_err());
    }
}

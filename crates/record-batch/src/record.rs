//! The records of a batch. Their integers are zigzag varints, and a length of -1 denotes null.

use crate::{Error, TRUNCATED};

const INVALID_LENGTH: Error = "record contains an invalid length";

/// The key and value of a record header.
pub type RecordHeader<'b> = (&'b [u8], Option<&'b [u8]>);

/// One record, which borrows from its batch.
#[derive(Debug, Clone)]
pub struct Record<'b> {
    /// The timestamp, relative to the batch's base timestamp.
    pub timestamp_delta: i64,
    /// The offset, relative to the batch's base offset.
    pub offset_delta: u64,
    pub key: Option<&'b [u8]>,
    /// The value, or `None` for a tombstone.
    pub value: Option<&'b [u8]>,
    pub headers: RecordHeaders<'b>,
}

impl<'b> Record<'b> {
    /// Removes the first record from `records`, which must not be compressed.
    ///
    /// # Errors
    /// Fails if the record or one of its headers is malformed, or if its fields do not add up to its length.
    #[inline(always)]
    pub fn take(records: &mut &'b [u8]) -> Result<Record<'b>, Error> {
        // The first byte contains the record's attributes, which are unused.
        let mut rest = take_bytes(records)?.get(1..).ok_or(TRUNCATED)?;
        let timestamp_delta = take_varint(&mut rest, 64)?;
        let offset_delta = take_length(&mut rest)? as u64;
        let key = take_nullable_bytes(&mut rest)?;
        let value = take_nullable_bytes(&mut rest)?;
        let headers = match rest {
            // Fast path: almost all records have no headers.
            [0] => RecordHeaders { count: 0, bytes: &[] },
            _ => RecordHeaders::parse(rest)?,
        };
        Ok(Record {
            timestamp_delta,
            offset_delta,
            key,
            value,
            headers,
        })
    }
}

/// An iterator over the headers of a record.
#[derive(Debug, Clone)]
pub struct RecordHeaders<'b> {
    count: usize,
    /// Invariant: contains exactly `count` well-formed headers.
    bytes: &'b [u8],
}

impl<'b> RecordHeaders<'b> {
    fn parse(mut rest: &'b [u8]) -> Result<RecordHeaders<'b>, Error> {
        let (count, bytes) = (take_length(&mut rest)?, rest);
        for _ in 0..count {
            take_header(&mut rest)?;
        }
        if !rest.is_empty() {
            return Err("record has trailing bytes");
        }
        Ok(RecordHeaders { count, bytes })
    }
}

impl<'b> Iterator for RecordHeaders<'b> {
    type Item = RecordHeader<'b>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.count = self.count.checked_sub(1)?;
        take_header(&mut self.bytes).ok()
    }

    #[inline]
    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.count, Some(self.count))
    }
}

impl ExactSizeIterator for RecordHeaders<'_> {}

fn take_header<'b>(rest: &mut &'b [u8]) -> Result<RecordHeader<'b>, Error> {
    Ok((take_bytes(rest)?, take_nullable_bytes(rest)?))
}

#[inline(always)]
fn take_bytes<'b>(rest: &mut &'b [u8]) -> Result<&'b [u8], Error> {
    let length = take_length(rest)?;
    rest.split_off(..length).ok_or(TRUNCATED)
}

#[inline(always)]
fn take_nullable_bytes<'b>(rest: &mut &'b [u8]) -> Result<Option<&'b [u8]>, Error> {
    let length = match take_varint(rest, 32)? {
        -1 => return Ok(None),
        length => usize::try_from(length).map_err(|_| INVALID_LENGTH)?,
    };
    rest.split_off(..length).map(Some).ok_or(TRUNCATED)
}

/// Removes a varint that must not be negative.
#[inline(always)]
fn take_length(rest: &mut &[u8]) -> Result<usize, Error> {
    usize::try_from(take_varint(rest, 32)?).map_err(|_| INVALID_LENGTH)
}

/// Removes a varint from the start of `rest`. Its encoding may be no longer than that of an integer of `bits` bits.
#[inline(always)]
fn take_varint(rest: &mut &[u8], bits: u32) -> Result<i64, Error> {
    let (mut value, mut shift) = (0_u64, 0);
    while shift < bits {
        let byte = rest.split_off_first().ok_or(TRUNCATED)?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Ok((value >> 1) as i64 ^ -((value & 1) as i64));
        }
        shift += 7;
    }
    Err("record contains an integer that is too long")
}

/// Appends one record to `out`. See [`Record`] for the meaning of the arguments.
#[inline]
pub fn put_record<'h>(
    timestamp_delta: i64,
    offset_delta: i64,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: impl ExactSizeIterator<Item = RecordHeader<'h>> + Clone,
    out: &mut Vec<u8>,
) {
    let header_count = headers.len() as i64;
    let header_sizes = headers
        .clone()
        .map(|(key, value)| bytes_size(Some(key)) + bytes_size(value));
    let length = 1
        + varint_size(timestamp_delta)
        + varint_size(offset_delta)
        + bytes_size(key)
        + bytes_size(value)
        + varint_size(header_count)
        + header_sizes.sum::<usize>();
    put_varint(length as i64, out);
    out.push(0); // attributes
    put_varint(timestamp_delta, out);
    put_varint(offset_delta, out);
    put_bytes(key, out);
    put_bytes(value, out);
    put_varint(header_count, out);
    for (key, value) in headers {
        put_bytes(Some(key), out);
        put_bytes(value, out);
    }
}

#[inline]
fn bytes_size(bytes: Option<&[u8]>) -> usize {
    bytes.map_or(varint_size(-1), |bytes| varint_size(bytes.len() as i64) + bytes.len())
}

#[inline(always)]
fn put_bytes(bytes: Option<&[u8]>, out: &mut Vec<u8>) {
    match bytes {
        Some(bytes) => {
            put_varint(bytes.len() as i64, out);
            out.extend_from_slice(bytes);
        }
        None => put_varint(-1, out),
    }
}

#[inline]
fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)) as u64
}

#[inline]
fn varint_size(value: i64) -> usize {
    let bits = 64 - (zigzag(value) | 1).leading_zeros() as usize;
    bits.div_ceil(7)
}

#[inline(always)]
fn put_varint(value: i64, out: &mut Vec<u8>) {
    let mut rest = zigzag(value);
    while rest >= 0x80 {
        out.push((rest as u8 & 0x7f) | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn varints_round_trip() {
        for value in [0, 1, -1, 63, 64, -64, -65, 8191, 8192, 1 << 31, i64::MAX, i64::MIN] {
            let mut out = Vec::new();
            put_varint(value, &mut out);
            assert_eq!(out.len(), varint_size(value), "{value}");
            assert_eq!(take_varint(&mut &out[..], 64), Ok(value));
            assert_eq!(take_varint(&mut &out[..], 32).is_ok(), out.len() <= 5, "{value}");
        }
    }

    #[test]
    fn record_round_trips() {
        let headers: [RecordHeader<'_>; 2] = [(b"a", None), (b"", Some(&[7; 200]))];
        let mut out = Vec::new();
        put_record(-5, 300, None, Some(b"value"), headers.into_iter(), &mut out);
        let mut rest = &out[..];
        let record = Record::take(&mut rest).unwrap();
        assert_eq!((record.timestamp_delta, record.offset_delta), (-5, 300));
        assert_eq!((record.key, record.value), (None, Some(&b"value"[..])));
        assert_eq!(record.headers.collect::<Vec<_>>(), headers);
        assert!(rest.is_empty());
        for end in 0..out.len() {
            assert!(Record::take(&mut &out[..end]).is_err(), "{end}");
        }
    }

    #[test]
    fn malformed_records_are_rejected() {
        // The fields are the attributes, both deltas, the key, the value, the header count and the headers.
        let is_valid = |fields: &[u8]| Record::take(&mut &[&[fields.len() as u8 * 2], fields].concat()[..]).is_ok();
        assert!(is_valid(&[0, 0, 0, 1, 1, 0]));
        assert!(!is_valid(&[0, 0, 1, 1, 1, 0]), "negative offset delta");
        assert!(!is_valid(&[0, 0, 0, 3, 1, 0]), "key length of -2");
        assert!(!is_valid(&[0, 0, 0, 1, 1, 1]), "negative header count");
        assert!(!is_valid(&[0, 0, 0, 1, 1, 2]), "missing header");
        assert!(!is_valid(&[0, 0, 0, 1, 1, 2, 1, 1]), "null header key");
        assert!(!is_valid(&[0, 0, 0, 1, 1, 0, 0]), "trailing byte");
    }
}

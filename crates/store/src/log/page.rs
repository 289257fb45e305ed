//! Pages, the format in which log records are sent from a node. A page is a sequence of frames, encoded like a segment
//! that has salt 0 and no header.

use bytes::Bytes;

use super::record::{Decoded, Frame, HEADER_BYTES, Record, Tag, frame_bytes};

const NOT_A_RECORD: &str = "the frame is not a record";

/// The error for a corrupt page.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a page of log records is damaged at byte {offset}: {detail}")]
pub struct PageDamaged {
    /// The byte offset in the page.
    pub offset: u32,
    /// A description of the problem.
    pub detail: &'static str,
}

/// Encodes records as a page. The page must be smaller than the maximum segment size.
#[must_use]
pub fn write_page(records: &[Record]) -> Vec<u8> {
    let bytes = records.iter().map(|record| frame_bytes(record.payload.len())).sum();
    let mut page = Vec::with_capacity(bytes);
    for record in records {
        let offset = page.len() as u32;
        Frame::of(record, 0).encode(&record.payload, 0, offset, &mut page);
    }
    page
}

/// Decodes the records of a page. The payloads share the page's buffer.
///
/// # Errors
/// Returns [`PageDamaged`] if the page is corrupt.
pub fn read_page(page: &Bytes) -> Result<Vec<Record>, PageDamaged> {
    let mut records = Vec::new();
    let mut at = 0;
    while at < page.len() {
        let offset = u32::try_from(at).unwrap_or(u32::MAX);
        let damaged = |detail| PageDamaged { offset, detail };
        let frame = match Frame::decode(&page[at..], 0, offset) {
            Decoded::Frame(frame) if frame.tag == Tag::Record => frame,
            Decoded::Frame(_) => return Err(damaged(NOT_A_RECORD)),
            Decoded::End => return Err(damaged("found no record")),
            Decoded::Bad(detail) => return Err(damaged(detail)),
        };
        let payload = at + HEADER_BYTES;
        let payload_bytes = frame.payload_bytes as usize;
        records.push(frame.with_payload(page.slice(payload..payload + payload_bytes)));
        at += frame_bytes(payload_bytes);
    }
    Ok(records)
}

#[cfg(test)]
mod tests {
    use machine::{GroupId, Index, Term};

    use super::*;

    fn records() -> Vec<Record> {
        let record = |(at, bytes): (usize, &usize)| Record {
            index: Index(7 + at as u64),
            term: Term(3),
            kind: 1,
            group: GroupId(1 + at as u16),
            payload: vec![at as u8; *bytes].into(),
        };
        [0, 5, 300, 8].iter().enumerate().map(record).collect()
    }

    #[test]
    fn round_trips_and_detects_corruption() {
        assert_eq!(read_page(&Bytes::new()), Ok(vec![]));
        let page = write_page(&records());
        assert_eq!(read_page(&page.clone().into()), Ok(records()));
        for at in 0..page.len() {
            let mut flipped = page.clone();
            flipped[at] ^= 0x10;
            assert!(read_page(&flipped.into()).is_err(), "byte {at} flipped");
        }
        let ends: Vec<usize> = (0..records().len())
            .map(|count| write_page(&records()[..count]).len())
            .collect();
        for cut in (0..page.len()).filter(|cut| !ends.contains(cut)) {
            let read = read_page(&Bytes::copy_from_slice(&page[..cut]));
            assert!(read.is_err(), "truncated to {cut} bytes");
        }
        // A frame is invalid at any offset other than its original one.
        assert!(read_page(&Bytes::copy_from_slice(&page[ends[1]..])).is_err());
    }

    #[test]
    fn control_frame_is_rejected() {
        let mut page = Vec::new();
        Frame::mark(Tag::Purge, Index(9), Term(1), 0).encode(&[], 0, 0, &mut page);
        let error = read_page(&page.into()).unwrap_err();
        assert_eq!((error.offset, error.detail), (0, NOT_A_RECORD));
    }
}

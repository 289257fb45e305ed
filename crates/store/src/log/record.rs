//! Records, and the frames that store them in a segment.
//!
//! A frame consists of a 32-byte header, a payload, and zero padding to a multiple of 8 bytes. All integers are
//! little-endian.
//!
//! | Offset | Bytes | Field |
//! |---|---|---|
//! | 0 | 4 | Length of the payload |
//! | 4 | 4 | CRC-32C of the segment's salt, the frame's offset, the length, and everything from byte 8 on |
//! | 8 | 8 | Index |
//! | 16 | 8 | Term |
//! | 24 | 4 | Length of the segment that was known to be durable when the frame was written |
//! | 28 | 1 | Tag, see [`Tag`] |
//! | 29 | 1 | Kind of the record |
//! | 30 | 2 | Group of the record, counted from 0 |
//!
//! The salt and the offset make a frame valid only at the position where it was written, so bytes in a payload cannot
//! be mistaken for a frame. An all-zero header ends the segment. The durable length distinguishes a torn write, whose
//! sectors may have reached the disk in any order, from corruption of durable data.

use bytes::Bytes;
use machine::{GroupId, Index, Term};

/// One record of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    pub index: Index,
    /// The term in which the record was proposed.
    pub term: Term,
    /// The type of the payload. The log does not interpret it.
    pub kind: u8,
    /// The Raft group that the record belongs to.
    pub group: GroupId,
    pub payload: Bytes,
}

/// The size of a frame's header.
pub(super) const HEADER_BYTES: usize = 32;
/// The alignment of frames in a segment.
pub(super) const ALIGNMENT: usize = 8;

/// The type of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tag {
    /// A record, which replaces all records from its index on. Encoded as 1.
    Record,
    /// Removes all records from the index on. Encoded as 2.
    Truncate,
    /// Removes all records up to the frame's index and term. Encoded as 3.
    Purge,
    /// Only records the durable length. Encoded as 4.
    Durable,
}

impl Tag {
    fn number(self) -> u8 {
        match self {
            Tag::Record => 1,
            Tag::Truncate => 2,
            Tag::Purge => 3,
            Tag::Durable => 4,
        }
    }

    fn from_number(number: u8) -> Option<Tag> {
        match number {
            1 => Some(Tag::Record),
            2 => Some(Tag::Truncate),
            3 => Some(Tag::Purge),
            4 => Some(Tag::Durable),
            _ => None,
        }
    }
}

/// A frame without its payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Frame {
    pub tag: Tag,
    pub kind: u8,
    pub group: GroupId,
    pub index: Index,
    pub term: Term,
    pub durable: u32,
    pub payload_bytes: u32,
}

/// The result of decoding at an offset of a segment.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decoded {
    /// The end of the frames: a zero header, or fewer zero bytes than a header.
    End,
    /// A valid frame.
    Frame(Frame),
    /// Invalid data, with a description of the problem.
    Bad(&'static str),
}

/// Returns the size of a frame, including its header and padding.
pub(super) fn frame_bytes(payload_bytes: usize) -> usize {
    (HEADER_BYTES + payload_bytes).next_multiple_of(ALIGNMENT)
}

impl Frame {
    pub(super) fn mark(tag: Tag, index: Index, term: Term, durable: u32) -> Frame {
        Frame {
            tag,
            kind: 0,
            group: GroupId::FIRST,
            index,
            term,
            durable,
            payload_bytes: 0,
        }
    }

    pub(super) fn of(record: &Record, durable: u32) -> Frame {
        Frame {
            tag: Tag::Record,
            kind: record.kind,
            group: record.group,
            index: record.index,
            term: record.term,
            durable,
            // `Memory::check` has already rejected longer payloads.
            payload_bytes: u32::try_from(record.payload.len()).unwrap_or(u32::MAX),
        }
    }

    /// Returns the record that consists of this header and `payload`.
    pub(super) fn with_payload(&self, payload: Bytes) -> Record {
        Record {
            index: self.index,
            term: self.term,
            kind: self.kind,
            group: self.group,
            payload,
        }
    }

    /// Appends the encoded frame, for storage at `offset` in the segment with the given salt.
    pub(super) fn encode(&self, payload: &[u8], salt: u32, offset: u32, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend_from_slice(&self.payload_bytes.to_le_bytes());
        out.extend_from_slice(&[0; 4]);
        out.extend_from_slice(&self.index.0.to_le_bytes());
        out.extend_from_slice(&self.term.0.to_le_bytes());
        out.extend_from_slice(&self.durable.to_le_bytes());
        let [low, high] = self.group.to_zero_based().to_le_bytes();
        out.extend_from_slice(&[self.tag.number(), self.kind, low, high]);
        out.extend_from_slice(payload);
        out.resize(start + frame_bytes(payload.len()), 0);
        let checksum = checksum(&out[start..], salt, offset);
        out[start + 4..start + 8].copy_from_slice(&checksum.to_le_bytes());
    }

    /// Decodes the frame at the start of `bytes`, which were read at `offset` in the segment with the given salt.
    pub(super) fn decode(bytes: &[u8], salt: u32, offset: u32) -> Decoded {
        let Some(header) = bytes.get(..HEADER_BYTES) else {
            return if bytes.iter().all(|byte| *byte == 0) {
                Decoded::End
            } else {
                Decoded::Bad("the segment ends in the middle of a record's header")
            };
        };
        if header.iter().all(|byte| *byte == 0) {
            return Decoded::End;
        }
        let payload_bytes = u32_at(header, 0);
        let Some(tag) = Tag::from_number(header[28]) else {
            return Decoded::Bad("a record has an unknown tag");
        };
        let whole = (payload_bytes as usize)
            .checked_add(HEADER_BYTES)
            .and_then(|bytes| bytes.checked_next_multiple_of(ALIGNMENT));
        let Some(whole) = whole.and_then(|whole| bytes.get(..whole)) else {
            return Decoded::Bad("a record extends past the end of the segment");
        };
        if u32_at(header, 4) != checksum(whole, salt, offset) {
            return Decoded::Bad("a record's checksum does not match");
        }
        Decoded::Frame(Frame {
            tag,
            kind: header[29],
            group: GroupId::from_zero_based(u16::from_le_bytes([header[30], header[31]])),
            index: Index(u64_at(header, 8)),
            term: Term(u64_at(header, 16)),
            durable: u32_at(header, 24),
            payload_bytes,
        })
    }
}

fn checksum(frame: &[u8], salt: u32, offset: u32) -> u32 {
    let crc = crc32c::crc32c_append(salt, &offset.to_le_bytes());
    let crc = crc32c::crc32c_append(crc, &frame[..4]);
    crc32c::crc32c_append(crc, &frame[8..])
}

pub(super) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    let mut four = [0; 4];
    four.copy_from_slice(&bytes[at..at + 4]);
    u32::from_le_bytes(four)
}

pub(super) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    let mut eight = [0; 8];
    eight.copy_from_slice(&bytes[at..at + 8]);
    u64::from_le_bytes(eight)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(payload: &'static [u8]) -> Vec<u8> {
        let record = Record {
            index: Index(7),
            term: Term(3),
            kind: 9,
            group: GroupId::FIRST,
            payload: Bytes::from_static(payload),
        };
        let mut out = Vec::new();
        Frame::of(&record, 96).encode(&record.payload, 5, 128, &mut out);
        out
    }

    #[test]
    fn frame_layout_is_stable() {
        let bytes = encoded(b"abc");
        let expected: &[u8] = &[
            3, 0, 0, 0, 0xf8, 0x9f, 0xbd, 0xca, 7, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 96, 0, 0, 0, 1, 9, 0,
            0, b'a', b'b', b'c', 0, 0, 0, 0, 0,
        ];
        assert_eq!(bytes, expected);
    }

    #[test]
    fn corrupt_or_misplaced_frame_is_detected() {
        let bytes = encoded(b"hello");
        assert!(matches!(Frame::decode(&bytes, 5, 128), Decoded::Frame(frame) if frame.index == Index(7)));
        assert!(matches!(Frame::decode(&bytes, 6, 128), Decoded::Bad(_)));
        assert!(matches!(Frame::decode(&bytes, 5, 136), Decoded::Bad(_)));
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(matches!(Frame::decode(&flipped, 5, 128), Decoded::Bad(_)), "bit {bit}");
        }
        for cut in 1..bytes.len() {
            assert!(
                matches!(Frame::decode(&bytes[..cut], 5, 128), Decoded::Bad(_)),
                "truncated to {cut}"
            );
        }
        assert_eq!(Frame::decode(&[0; 40], 5, 128), Decoded::End);
        assert_eq!(Frame::decode(&[0; 8], 5, 128), Decoded::End);
    }
}

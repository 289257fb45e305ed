//! A segment of the log: its file name, its header, and the scanning of its frames.

use std::path::{Path, PathBuf};

use machine::{ClusterId, Index, NodeId, Term};

use super::record::{ALIGNMENT, Decoded, Frame, frame_bytes, u32_at, u64_at};
use super::{Error, Identity};
use crate::format::{self, LOG_SEGMENT};

/// The size of a segment's header.
pub(super) const HEADER_BYTES: usize = 96;

/// The 96-byte header of a segment. All integers are little-endian.
///
/// | Offset | Bytes | Field |
/// |---|---|---|
/// | 0 | 12 | Magic and format number |
/// | 12 | 4 | End offset of the previous segment's frames, all of which are durable |
/// | 16 | 8 | Cluster id |
/// | 24 | 8 | Node id |
/// | 32 | 8 | Sequence number of the segment |
/// | 40 | 8 | Index of the first record, as far as it was known |
/// | 48 | 8 | Last purged index plus 1, or 0 if nothing has been purged |
/// | 56 | 8 | Term of the last purged index |
/// | 64 | 28 | Zeros |
/// | 92 | 4 | CRC-32C of all preceding bytes |
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Header {
    pub identity: Identity,
    pub sequence: u64,
    pub first: Index,
    pub previous_end: u32,
    pub purged: Option<(Index, Term)>,
}

impl Header {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let start = out.len();
        let (purged_next, purged_term) = self.purged.map_or((0, 0), |(index, term)| (index.0 + 1, term.0));
        out.extend_from_slice(&LOG_SEGMENT.prefix());
        out.extend_from_slice(&self.previous_end.to_le_bytes());
        for number in [
            self.identity.cluster.0,
            self.identity.node.0,
            self.sequence,
            self.first.0,
            purged_next,
            purged_term,
        ] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        out.resize(start + HEADER_BYTES - 4, 0);
        let checksum = crc32c::crc32c(&out[start..]);
        out.extend_from_slice(&checksum.to_le_bytes());
    }

    /// Decodes the header of `file`, and checks that it has the given identity and sequence number.
    pub(super) fn decode(
        bytes: &[u8],
        file: &Path,
        identity: Identity,
        sequence: u64,
    ) -> Result<Header, format::Error> {
        LOG_SEGMENT.check_header(bytes.get(..HEADER_BYTES).unwrap_or(bytes), file)?;
        let Some(bytes) = bytes.get(..HEADER_BYTES) else {
            return Err(LOG_SEGMENT.unreadable(file, "it ends in the middle of its header"));
        };
        if crc32c::crc32c(&bytes[..HEADER_BYTES - 4]) != u32_at(bytes, HEADER_BYTES - 4) {
            return Err(LOG_SEGMENT.unreadable(file, "its header's checksum does not match"));
        }
        let found = Identity {
            cluster: ClusterId(u64_at(bytes, 16)),
            node: NodeId(u64_at(bytes, 24)),
        };
        if found != identity {
            return Err(identity.foreign(found, file));
        }
        if u64_at(bytes, 32) != sequence {
            let detail = format!(
                "its header identifies it as segment {}, which does not match its file name",
                u64_at(bytes, 32)
            );
            return Err(LOG_SEGMENT.unreadable(file, detail));
        }
        let purged = u64_at(bytes, 48)
            .checked_sub(1)
            .map(|index| (Index(index), Term(u64_at(bytes, 56))));
        Ok(Header {
            identity,
            sequence,
            first: Index(u64_at(bytes, 40)),
            previous_end: u32_at(bytes, 12),
            purged,
        })
    }
}

/// Returns the seed for the checksums of a segment's frames. It can be computed without the segment's header.
pub(super) fn salt(identity: Identity, sequence: u64) -> u32 {
    let crc = crc32c::crc32c(&identity.cluster.0.to_le_bytes());
    let crc = crc32c::crc32c_append(crc, &identity.node.0.to_le_bytes());
    crc32c::crc32c_append(crc, &sequence.to_le_bytes())
}

/// Returns the path of the segment `sequence`.
pub(super) fn path(directory: &Path, sequence: u64) -> PathBuf {
    directory.join(format!("{sequence:020}.log"))
}

/// Returns the sequence number in a segment's path, or `None` if the path is not a segment's.
pub(super) fn sequence_of(path: &Path) -> Option<u64> {
    format::file_number(path, ".log")
}

/// The frames of a segment.
#[derive(Debug)]
pub(super) struct Scan {
    /// Each frame with its offset.
    pub frames: Vec<(u32, Frame)>,
    /// The offset at which the next frame would begin.
    pub end: u32,
    /// The problem at `end`, if a torn write follows.
    pub torn: Option<&'static str>,
}

/// Corruption of data that was durable.
#[derive(Debug)]
pub(super) struct Damage {
    pub offset: u32,
    pub detail: &'static str,
}

impl Damage {
    pub(super) fn in_file(self, file: &Path) -> Error {
        Error::Damaged {
            file: file.to_owned(),
            offset: u64::from(self.offset),
            detail: self.detail.to_owned(),
        }
    }
}

/// Scans a segment that is not the last one. The bytes up to `end` must all be valid frames.
pub(super) fn scan_full(bytes: &[u8], salt: u32, end: u32) -> Result<Scan, Damage> {
    let mut frames = Vec::new();
    let mut at = HEADER_BYTES as u32;
    while at < end {
        match Frame::decode(bytes.get(at as usize..end as usize).unwrap_or_default(), salt, at) {
            Decoded::Frame(frame) => {
                frames.push((at, frame));
                at += frame_bytes(frame.payload_bytes as usize) as u32;
            }
            Decoded::End => {
                let detail = "records are missing according to the next segment's header";
                return Err(Damage { offset: at, detail });
            }
            Decoded::Bad(detail) => return Err(Damage { offset: at, detail }),
        }
    }
    Ok(Scan {
        frames,
        end: at,
        torn: None,
    })
}

/// Scans the last segment, whose tail may be torn.
pub(super) fn scan_last(bytes: &[u8], salt: u32) -> Result<Scan, Damage> {
    let mut frames = Vec::new();
    let mut at = HEADER_BYTES;
    let problem = loop {
        match Frame::decode(&bytes[at..], salt, at as u32) {
            Decoded::Frame(frame) => {
                frames.push((at as u32, frame));
                at += frame_bytes(frame.payload_bytes as usize);
            }
            Decoded::End if is_blank(&bytes[at..]) => break None,
            Decoded::End => break Some("zeros where a record should begin"),
            Decoded::Bad(detail) => break Some(detail),
        }
    };
    if let Some(detail) = problem
        && durable_beyond(bytes, salt, at)
    {
        return Err(Damage {
            offset: at as u32,
            detail,
        });
    }
    Ok(Scan {
        frames,
        end: at as u32,
        torn: problem,
    })
}

/// Returns whether any frame after `at` was written when the bytes at `at` were already durable. If so, invalid data at
/// `at` is corruption rather than a torn write.
pub(super) fn durable_beyond(bytes: &[u8], salt: u32, at: usize) -> bool {
    let mut offset = at.next_multiple_of(ALIGNMENT);
    while offset + super::record::HEADER_BYTES <= bytes.len() {
        let durable = u32_at(bytes, offset + 24) as usize;
        // Do the cheap checks first, because this loop visits every aligned offset of a possibly large file.
        if durable > at
            && durable <= offset
            && let Decoded::Frame(_) = Frame::decode(&bytes[offset..], salt, offset as u32)
        {
            return true;
        }
        offset += ALIGNMENT;
    }
    false
}

/// Returns whether all bytes are zero. Comparing slices is many times faster than testing each byte of a preallocated segment.
pub(super) fn is_blank(bytes: &[u8]) -> bool {
    static ZEROS: [u8; 4096] = [0; 4096];
    bytes.chunks(ZEROS.len()).all(|chunk| ZEROS.starts_with(chunk))
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDENTITY: Identity = Identity {
        cluster: ClusterId(11),
        node: NodeId(2),
    };

    #[test]
    fn header_round_trips_and_detects_corruption() {
        let header = Header {
            identity: IDENTITY,
            sequence: 4,
            first: Index(100),
            previous_end: 4096,
            purged: Some((Index(0), Term(1))),
        };
        let mut bytes = Vec::new();
        header.encode(&mut bytes);
        assert_eq!(bytes.len(), HEADER_BYTES);
        let file = Path::new("segment");
        assert_eq!(Header::decode(&bytes, file, IDENTITY, 4), Ok(header));
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1;
            assert!(Header::decode(&flipped, file, IDENTITY, 4).is_err(), "byte {at}");
        }
        assert!(Header::decode(&bytes, file, IDENTITY, 5).is_err());
        let other = Identity {
            node: NodeId(3),
            ..IDENTITY
        };
        assert!(matches!(
            Header::decode(&bytes, file, other, 4),
            Err(format::Error::Foreign { .. })
        ));
    }

    #[test]
    fn file_name_encodes_sequence_number() {
        let path = path(Path::new("d"), 12);
        assert_eq!(path, Path::new("d/00000000000000000012.log"));
        assert_eq!(sequence_of(&path), Some(12));
        for other in ["vote", "12.log", "0000000000000000001x.log", "00000000000000000012.new"] {
            assert_eq!(sequence_of(Path::new(other)), None, "{other}");
        }
    }
}

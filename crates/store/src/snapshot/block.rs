//! The blocks of a snapshot. Each consists of a length (u32), the CRC-32C of the kind and body (u32), a kind (u8) and a
//! body.

use crate::limits::SNAPSHOT_BLOCK_BYTES_MAX;

/// The size of a block's head, which precedes its body.
pub(super) const HEAD_BYTES: usize = 4 + 4 + 1;

/// The type of a block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// The snapshot's header.
    Header = 1,
    /// A batch of rows.
    Rows = 2,
    /// The count and checksums of all rows.
    End = 3,
    /// The list of files, which ends a file snapshot.
    Files = 4,
}

impl Kind {
    fn of(number: u8) -> Option<Kind> {
        [Kind::Header, Kind::Rows, Kind::End, Kind::Files]
            .into_iter()
            .find(|kind| *kind as u8 == number)
    }
}

/// Appends a block.
pub(super) fn put(kind: Kind, body: &[u8], out: &mut Vec<u8>) {
    let length = (1 + body.len()) as u32;
    let kind = [kind as u8];
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&kind), body);
    out.extend_from_slice(&length.to_le_bytes());
    out.extend_from_slice(&checksum.to_le_bytes());
    out.extend_from_slice(&kind);
    out.extend_from_slice(body);
}

/// The reason why a block is corrupt.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum InvalidBlock {
    #[error("a block declares {0} bytes, but must have at least 1 and at most {SNAPSHOT_BLOCK_BYTES_MAX}")]
    Length(usize),
    #[error("a block's checksum does not match")]
    Checksum,
    #[error("a block has the unknown kind {0}")]
    UnknownKind(u8),
}

/// Returns the body size that a block's head declares. Fails if it is out of range.
pub(super) fn body_bytes(head: &[u8; HEAD_BYTES]) -> Result<usize, InvalidBlock> {
    let length = u32::from_le_bytes([head[0], head[1], head[2], head[3]]) as usize;
    if !(1..=SNAPSHOT_BLOCK_BYTES_MAX).contains(&length) {
        return Err(InvalidBlock::Length(length));
    }
    Ok(length - 1)
}

/// Verifies a block's checksum and returns its kind.
pub(super) fn check(head: &[u8; HEAD_BYTES], body: &[u8]) -> Result<Kind, InvalidBlock> {
    let checksum = u32::from_le_bytes([head[4], head[5], head[6], head[7]]);
    if crc32c::crc32c_append(crc32c::crc32c(&head[8..]), body) != checksum {
        return Err(InvalidBlock::Checksum);
    }
    Kind::of(head[8]).ok_or(InvalidBlock::UnknownKind(head[8]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn declared_block_size_is_limited() {
        let declared = |length: usize| {
            let mut head = [0; HEAD_BYTES];
            head[..4].copy_from_slice(&u32::try_from(length).unwrap().to_le_bytes());
            body_bytes(&head)
        };
        assert_eq!(declared(SNAPSHOT_BLOCK_BYTES_MAX), Ok(SNAPSHOT_BLOCK_BYTES_MAX - 1));
        assert!(declared(SNAPSHOT_BLOCK_BYTES_MAX + 1).is_err());
        assert_eq!(declared(1), Ok(0));
        assert!(declared(0).is_err());
    }
}

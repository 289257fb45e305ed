//! Verifies the checksums of a snapshot while it is downloaded, without a file.

use machine::log::codec::Codec;

use super::Header;
use super::block::{self, HEAD_BYTES, Kind};
use crate::format::{FILE_SNAPSHOT, Format, SNAPSHOT};

/// The reason why some bytes are not an intact snapshot.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSnapshot(String);

fn invalid(reason: impl ToString) -> InvalidSnapshot {
    InvalidSnapshot(reason.to_string())
}

/// The state of a verification. It holds at most one block and one chunk.
#[derive(Default)]
pub struct Verifier {
    pending: Vec<u8>,
    /// The kind of the last block, which follows from the format number.
    last_kind: Option<Kind>,
    header: Option<Header>,
    is_complete: bool,
}

impl Verifier {
    /// Verifies the blocks that `chunk` completes.
    ///
    /// # Errors
    /// A block is corrupt or misplaced.
    pub fn update(&mut self, chunk: &[u8]) -> Result<(), InvalidSnapshot> {
        self.pending.extend_from_slice(chunk);
        let mut rest = self.pending.as_slice();
        if self.last_kind.is_none() {
            let Some((prefix, blocks)) = rest.split_first_chunk::<{ Format::PREFIX_BYTES }>() else {
                return Ok(());
            };
            let mut formats = [(SNAPSHOT, Kind::End), (FILE_SNAPSHOT, Kind::Files)].into_iter();
            let format = formats.find(|(format, _)| format.prefix() == *prefix);
            let (_, kind) =
                format.ok_or_else(|| invalid("it is not a snapshot, or has the format of a later release"))?;
            (self.last_kind, rest) = (Some(kind), blocks);
        }
        while let Some((head, after)) = rest.split_first_chunk::<HEAD_BYTES>()
            && let Some((body, after)) = after.split_at_checked(block::body_bytes(head).map_err(invalid)?)
        {
            let kind = block::check(head, body).map_err(invalid)?;
            if self.is_complete || self.header.is_none() != (kind == Kind::Header) {
                return Err(invalid("its blocks are out of order"));
            }
            if kind == Kind::Header {
                self.header = Some(Header::from_bytes(body).map_err(invalid)?);
            }
            (self.is_complete, rest) = (Some(kind) == self.last_kind, after);
        }
        let verified = self.pending.len() - rest.len();
        self.pending.drain(..verified);
        Ok(())
    }

    /// Returns the header, once its block has been verified.
    #[must_use]
    pub fn header(&self) -> Option<&Header> {
        self.header.as_ref()
    }

    /// Returns the header of the complete snapshot.
    ///
    /// # Errors
    /// The snapshot is truncated, or has trailing bytes.
    pub fn finish(self) -> Result<Header, InvalidSnapshot> {
        let header = self.header.filter(|_| self.is_complete && self.pending.is_empty());
        header.ok_or_else(|| invalid("it does not end with its last block"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::snapshot::FileList;

    #[test]
    fn every_flip_and_truncation_is_found() {
        let is_intact = |bytes: &[u8]| {
            let mut verifier = Verifier::default();
            bytes.chunks(7).all(|chunk| verifier.update(chunk).is_ok()) && verifier.finish().is_ok()
        };
        let bytes = FileList {
            id: 1,
            is_copy: false,
            files: Vec::new(),
        }
        .encode_snapshot(&Header::default());
        assert!(is_intact(&bytes) && !is_intact(&[&bytes[..], b"x"].concat()));
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(!is_intact(&flipped) && !is_intact(&bytes[..bit / 8]), "bit {bit}");
        }
    }
}

//! Splits a closed segment into blocks. A block has the format of a segment file: a header, followed by whole batches.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use environment::Disk;
use machine::tiering::{Block, Segment};
use machine::{Digest, Index, Offset};

use super::BlockRef;
use crate::streams::segment::{self, HEADER_BYTES};
use crate::streams::{Error, batch, extents};

/// The position of the partition leader epoch in a batch. No checksum covers it, so a flipped bit in it is never
/// repaired, and it must not make two copies differ.
const LEADER_EPOCH: Range<usize> = 12..16;

/// A local segment that no longer changes. Its methods block, and fail if the file has been deleted since.
#[derive(Clone)]
pub struct ClosedSegment {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) path: PathBuf,
    pub stream: String,
    pub offsets: Range<Offset>,
    /// The size of the file.
    pub bytes: u64,
}

impl ClosedSegment {
    /// Returns the file that an offloaded segment has in the streams directory `directory`, which may not exist.
    #[must_use]
    pub fn of_upload(disk: Arc<dyn Disk>, directory: &Path, upload: &Segment) -> ClosedSegment {
        ClosedSegment {
            disk,
            path: extents::segment_path(directory, &upload.stream, upload.base),
            stream: upload.stream.clone(),
            offsets: upload.base..upload.end,
            bytes: upload.bytes,
        }
    }

    /// Verifies every batch, and describes an upload in blocks of about `block_bytes`.
    ///
    /// # Errors
    /// [`Error::Disk`], or another error if the file is corrupt.
    pub fn describe(&self, block_bytes: u64, nonce: u64) -> Result<Segment, Error> {
        let Range { start: base, end } = self.offsets;
        let scanned = extents::check_segment(&*self.disk, base, end, &self.path, self.bytes)?;
        let starts = scanned.index.thinned(block_bytes).0;
        let stops = starts.iter().skip(1).map(|(_, position, _)| *position);
        let mut blocks = Vec::with_capacity(starts.len());
        for (&(base, position, latest_before), stop) in starts.iter().zip(stops.chain([self.bytes])) {
            let object = self.object(base, position..stop)?;
            blocks.push(Block {
                base,
                bytes: object.len() as u64,
                latest_before,
                sha256: Digest::of(&object),
            });
        }
        Ok(Segment {
            stream: self.stream.clone(),
            base,
            end,
            bytes: self.bytes,
            last: scanned.last,
            blocks,
            upload: Index(0),
            nonce,
        })
    }

    /// Builds a block's object from the local file, without verifying it.
    ///
    /// # Errors
    /// [`Error::Disk`].
    pub fn read_block(&self, block: &BlockRef) -> Result<Vec<u8>, Error> {
        let batch_bytes = |block: &Block| block.bytes.saturating_sub(HEADER_BYTES as u64);
        let position = HEADER_BYTES as u64 + block.earlier().iter().map(batch_bytes).sum::<u64>();
        self.object(block.block().base, position..position + batch_bytes(block.block()))
    }

    /// Returns whether the local file contains the batches of a block's verified object.
    ///
    /// # Errors
    /// [`Error::Disk`].
    pub fn contains(&self, block: &BlockRef, object: &[u8]) -> Result<bool, Error> {
        let mut local = self.read_block(block)?;
        if local.len() == object.len() && local != object {
            for (position, _) in batches(object) {
                let epoch = position + LEADER_EPOCH.start..position + LEADER_EPOCH.end;
                local[epoch.clone()].copy_from_slice(&object[epoch]);
            }
        }
        Ok(local == object)
    }

    fn object(&self, base: Offset, range: Range<u64>) -> Result<Vec<u8>, Error> {
        let file = self.disk.open(&self.path).map_err(Error::disk(&self.path))?;
        let mut object = vec![0; HEADER_BYTES + range.end.min(self.bytes).saturating_sub(range.start) as usize];
        object[..HEADER_BYTES].copy_from_slice(&segment::header(base));
        let read = file.read_at(&mut object[HEADER_BYTES..], range.start);
        object.truncate(HEADER_BYTES + read.map_err(Error::disk(&self.path))?);
        Ok(object)
    }
}

/// Returns the byte position and header of each batch in an object, without verifying checksums.
fn batches(object: &[u8]) -> impl Iterator<Item = (usize, batch::Header)> {
    let at = |position: usize| Some((position, batch::header(object.get(position..)?).ok()?));
    std::iter::successors(at(HEADER_BYTES), move |(position, header)| at(position + header.bytes))
}

/// Returns the base offset and byte position of the batch of an object that contains `offset`.
pub(in crate::streams) fn seek(object: &[u8], offset: Offset) -> Option<(Offset, u64)> {
    let (position, header) = batches(object).find(|(_, header)| header.next > offset)?;
    Some((header.base, position as u64))
}

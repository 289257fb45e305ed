//! Compresses entries and snapshots that are sent to another zone, where traffic is slow or billed.
//!
//! A compressed body is the size of the original as a little-endian `u32`, followed by an LZ4 block. Frames are compressed
//! independently, so a connection has no state, and can mix both forms.

use std::io;

use machine::{Feature, NodeId};

use super::Peers;
use super::frames::{Frame, Kind, invalid};
use crate::limits::PEER_FRAME_BYTES_MAX;

/// Each kind of frame that can be compressed, with its compressed kind.
const KINDS: [(Kind, Kind); 2] = [
    (Kind::AppendStream, Kind::CompressedAppendStream),
    (Kind::Response, Kind::CompressedResponse),
];
/// The size below which a body has too few repetitions to justify the CPU time.
const BODY_BYTES_MIN: usize = 512;
/// No LZ4 block expands by more than this factor.
const EXPANSION_MAX: usize = 255;

impl Peers {
    /// Compresses a frame if `receiver` is in another zone, and if that makes the frame smaller.
    pub fn compress_for(&self, receiver: NodeId, frame: Frame) -> Frame {
        if frame.body.len() < BODY_BYTES_MIN || !self.compresses_for(receiver) {
            return frame;
        }
        let Some(compressed) = compress(&frame) else {
            return frame;
        };
        let metrics = self.metrics.peers.of(receiver, self.environment.clock.now());
        metrics
            .saved_bytes
            .add((frame.body.len() - compressed.body.len()) as u64);
        compressed
    }

    fn compresses_for(&self, receiver: NodeId) -> bool {
        let catalog = self.applied_state.catalog();
        let zone = |node: NodeId| {
            let attributes = catalog.cluster.members.attributes.get(&node)?;
            Some(&attributes.zone).filter(|zone| !zone.is_empty())
        };
        // A member that was left out of the level raise still replicates. Its connections show a downgrade immediately.
        let level_max = || {
            let connected = self.levels.lock().get(&receiver).map(|(level, _)| *level);
            connected.or(catalog.cluster.nodes.get(&receiver).map(|node| node.level_max))
        };
        catalog.has(Feature::Standbys)
            && zone(self.node)
                .zip(zone(receiver))
                .is_some_and(|(own, other)| own != other)
            && level_max() >= Some(Feature::Standbys.level())
    }
}

fn compress(frame: &Frame) -> Option<Frame> {
    let (_, kind) = KINDS.into_iter().find(|(plain, _)| *plain == frame.kind)?;
    let body = lz4_flex::block::compress_prepend_size(&frame.body);
    (body.len() < frame.body.len()).then(|| Frame::new(kind, frame.id, body))
}

/// Returns the original of a compressed frame, and any other frame as it is.
pub(super) fn decompress(frame: Frame) -> io::Result<Frame> {
    let Some((kind, _)) = KINDS.into_iter().find(|(_, compressed)| *compressed == frame.kind) else {
        return Ok(frame);
    };
    let malformed = |error| invalid(format!("a compressed frame is malformed: {error}"));
    let (size, block) = lz4_flex::block::uncompressed_size(&frame.body).map_err(malformed)?;
    if size > PEER_FRAME_BYTES_MAX.min(block.len().saturating_mul(EXPANSION_MAX)) {
        return Err(invalid(format!("a compressed frame declares too many bytes: {size}")));
    }
    let mut body = vec![0; size];
    if lz4_flex::block::decompress_into(block, &mut body).map_err(malformed)? < size {
        return Err(invalid("a compressed frame is shorter than it declares"));
    }
    Ok(Frame::new(kind, frame.id, body))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn zeros(count: usize) -> Frame {
        Frame::new(Kind::AppendStream, 7, vec![0; count])
    }

    #[test]
    fn decompressed_size_is_bounded() {
        let largest = zeros(PEER_FRAME_BYTES_MAX);
        assert!(decompress(compress(&largest).unwrap()).unwrap() == largest);
        assert!(decompress(compress(&zeros(PEER_FRAME_BYTES_MAX + 1)).unwrap()).is_err());
    }

    #[test]
    fn wrong_size_is_rejected() {
        let compressed = compress(&zeros(1000)).unwrap();
        for size in [0, 999, 1001, 1 << 20, u32::MAX] {
            let body = [&size.to_le_bytes(), &compressed.body[4..]].concat();
            assert!(decompress(Frame::new(compressed.kind, 0, body)).is_err(), "{size}");
        }
    }

    #[test]
    fn incompressible_body_is_sent_as_it_is() {
        assert_eq!(
            compress(&Frame::new(Kind::Response, 0, Vec::from_iter(0..=u8::MAX))),
            None
        );
    }

    proptest! {
        #[test]
        fn malformed_block_never_exceeds_its_size(size in 0..200_u32, block in prop::collection::vec(any::<u8>(), 0..40)) {
            let body = [&size.to_le_bytes(), &block[..]].concat();
            let frame = decompress(Frame::new(Kind::CompressedResponse, 0, body)).ok();
            prop_assert!(frame.is_none_or(|frame| frame.body.len() == size as usize));
        }
    }
}

use std::collections::BTreeMap;

use bytes::Bytes;
use machine::log::codec::{Codec, Error, Reader};
use machine::{ClusterId, GroupId, Index, Offset, StateDigest, Term, record};

/// The metadata of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Header {
    pub cluster: ClusterId,
    /// The index of the last entry that the snapshot includes.
    pub index: Index,
    /// The term of the entry at `index`.
    pub term: Term,
    /// The digest as of that entry.
    pub digest: StateDigest,
    /// The membership as of that entry, in the node's encoding. This crate does not interpret it.
    pub members: Bytes,
    /// The streams, by name.
    pub streams: BTreeMap<String, StreamExtent>,
    /// The Raft group.
    pub group: GroupId,
}

impl Codec for Header {
    fn encode(&self, out: &mut Vec<u8>) {
        self.cluster.encode(out);
        self.index.encode(out);
        self.term.encode(out);
        self.digest.encode(out);
        self.members.encode(out);
        self.streams.encode(out);
        self.group.encode_trailing(out);
    }
    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        Ok(Header {
            cluster: Codec::decode(reader)?,
            index: Codec::decode(reader)?,
            term: Codec::decode(reader)?,
            digest: Codec::decode(reader)?,
            members: Codec::decode(reader)?,
            streams: Codec::decode(reader)?,
            group: GroupId::decode_trailing(reader)?,
        })
    }
}

/// The part of a stream that a snapshot covers.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StreamExtent {
    /// The offset of the stream's next event.
    pub end: Offset,
    /// The segments in order. The last one is included only up to `end`.
    pub segments: Vec<SegmentExtent>,
}
record!(StreamExtent { end, segments });

/// The part of a stream segment that a snapshot covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentExtent {
    /// The offset of the segment's first event.
    pub base: Offset,
    /// The length of the covered prefix of the file.
    pub bytes: u64,
    /// The 128-bit XXH3 hash of that prefix.
    pub digest: u128,
}
record!(SegmentExtent { base, bytes, digest });

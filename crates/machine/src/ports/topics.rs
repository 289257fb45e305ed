//! What Kafka's clients read at a node, beside what all clients do.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;

use super::{Pending, ReadError};
use crate::kafka::{Record, State};
use crate::{Index, NodeId, Offset, TimeMs};

/// Records as they are kept.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fetched {
    /// Whole record batches; the first may begin before the offset that was asked for.
    Batches(Bytes),
    /// Single records, with gaps between their offsets.
    Records(Vec<(Offset, Record)>),
}

/// Streams as partitions. One that was never written to is empty.
pub trait Topics: Send + Sync {
    /// Groups and compacted partitions, and the index as of which they are.
    fn state(&self) -> (Index, State);
    /// The members that do not answer, as far as this node knows: only the leader does.
    fn silent(&self) -> BTreeSet<NodeId>;
    /// Where a stream begins and ends.
    fn extent(&self, stream: &str) -> Range<Offset>;
    /// An offset before which all records are older than `time`.
    fn near(&self, stream: &str, time: TimeMs) -> Offset;
    /// About `bytes_max` of records from an offset on; one at least, if there is one.
    fn fetch(&self, stream: String, from: Offset, bytes_max: usize) -> Pending<'_, Result<Fetched, ReadError>>;
}

//! The additional read interface that Kafka clients need.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::{Pending, ReadError};
use crate::kafka::{Aborted, ProducerPage, ProducerQuery, Record, State, Topic, Transaction};
use crate::{Index, NodeId, Offset, TimeMs};

/// Records in their stored form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fetched {
    /// Whole record batches. The first one may start before the requested offset.
    Batches(Bytes),
    /// Individual records, whose offsets may have gaps. A transaction marker or an aborted record is `None`.
    Records(Vec<(Offset, Option<Record>)>),
}

/// The state of the download of offloaded records.
pub enum Prefetch {
    /// The records can be read without waiting, for as long as this block is held.
    Ready(Arc<Vec<u8>>),
    /// The future completes when the state may have changed.
    Loading(Pending<'static, ()>),
    Failed(ReadError),
}

/// Access to streams as Kafka partitions. A stream that has never been written is empty.
pub trait Topics: Send + Sync {
    /// Returns the in-memory state, and the index that it reflects. The partitions' transactions in it are at least as
    /// recent as the result of any earlier call to [`Topics::extent`].
    fn state(&self) -> (Index, State);
    /// Returns the members that are not responding. Only the leader has this information.
    fn unresponsive_members(&self) -> BTreeSet<NodeId>;
    /// Returns the start and end offsets of a stream.
    fn extent(&self, stream: &str) -> Range<Offset>;
    /// Returns an offset before which all records are older than `time`.
    fn near(&self, stream: &str, time: TimeMs) -> Offset;
    /// Reads about `bytes_max` bytes of records, starting at `from`. Returns at least one record if any exists.
    fn fetch(&self, stream: String, from: Offset, bytes_max: usize) -> Pending<'_, Result<Fetched, ReadError>>;
    /// Starts to download the records at `from`. Returns `None` if they are on the local disk.
    fn prefetch(&self, _stream: &str, _from: Offset) -> Option<Prefetch> {
        None
    }
    /// Waits until the last stable offset or the end of a compacted partition differs from `seen`.
    fn compacted_beyond(&self, _stream: String, _seen: [Offset; 2]) -> Pending<'_, ()> {
        Box::pin(std::future::pending())
    }
    /// Returns the start offsets to which retention would move the uncompacted partitions of `topics` at `now`, by stream.
    fn retention_starts(&self, _topics: &[&Topic], _now: TimeMs) -> BTreeMap<String, Offset> {
        BTreeMap::new()
    }
    /// Estimates the size of the records from `from` to the end of a stream.
    fn bytes_from(&self, stream: &str, from: Offset) -> u64;
    /// Returns whether a record at or after `from` may belong to an aborted transaction.
    fn has_aborts_from(&self, stream: &str, from: Offset) -> bool {
        self.state().1.has_aborts_from(stream, from)
    }
    /// Returns the aborted transactions that overlap `offsets`, in the order of their markers.
    fn aborted(&self, stream: String, offsets: Range<Offset>) -> Pending<'_, Result<Vec<Aborted>, ReadError>>;
    /// Returns a page of the producers of some partitions.
    fn producers(&self, query: ProducerQuery) -> Pending<'_, Result<ProducerPage, ReadError>>;
    /// Returns at most `count` transactional ids from `from` on, in order. Returns at least one if any exists.
    fn transactions(&self, from: String, count: usize) -> Pending<'_, Result<Vec<(String, Transaction)>, ReadError>>;
}

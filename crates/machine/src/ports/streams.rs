//! Events and their consumers.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::{Pending, ReadError};
use crate::{Consumers, Event, Index, Offset, Shape, TimeMs};

/// A page of events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventPage {
    /// The events, starting at the requested offset. Empty at the end of the stream.
    pub events: Vec<Event>,
    /// The stream's first retained offset.
    pub start: Offset,
    /// The offset that the next event to be appended will have.
    pub end: Offset,
}

/// A page of events in their on-disk format, which is Kafka's record batch format v2.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BatchPage {
    /// Whole batches, starting at the requested event. Empty at the end of the stream.
    pub batches: Bytes,
    /// The offset after the last returned event, or the requested offset if there are no batches.
    pub next: Offset,
    /// The stream's first retained offset.
    pub start: Offset,
    /// The offset that the next event to be appended will have.
    pub end: Offset,
}

/// The status of a stream on one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct StreamStatus {
    /// The stream's first retained offset.
    pub start: Offset,
    /// The offset that the next event to be appended will have.
    pub end: Offset,
    /// The total size of the stream's segment files.
    pub bytes: u64,
    /// The number of segment files.
    pub segments: u64,
}

/// A request for a table's changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangesRequest {
    pub application: String,
    pub table: String,
    /// The position of the first change to return.
    pub from: ChangesFrom,
    /// The index of the entry that enabled the expected feed. `None` accepts the currently enabled feed.
    pub since: Option<Index>,
    /// The approximate size limit of the response. At least one change is returned if any exists.
    pub bytes_max: usize,
}

/// The start position in a feed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChangesFrom {
    /// The first change of this entry.
    Entry(Index),
    /// This offset in the feed.
    Offset(Offset),
    /// The next change that occurs.
    End,
}

/// A change of a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableChange {
    /// The change's offset in the feed.
    pub offset: Offset,
    /// The index of the entry that changed the row.
    pub index: Index,
    /// The command's position in the entry.
    pub position: u64,
    /// The command's name.
    pub command: String,
    /// The entry's time.
    pub time: TimeMs,
    /// The row's key.
    pub key: Bytes,
    /// The new document as it was written, or `None` if the row was deleted.
    pub document: Option<Bytes>,
    /// The document's shape.
    pub shape: Shape,
    /// See [`crate::RowChange::expires_at`].
    pub expires_at: Option<Option<TimeMs>>,
}

/// A page of changes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ChangePage {
    /// The changes, in log order. Empty at the end of the feed.
    pub changes: Vec<TableChange>,
    /// The index of the entry that enabled the feed.
    pub since: Index,
    /// The offset of the feed's next event.
    pub end: Offset,
}

/// Read access to this node's streams.
pub trait Streams: Send + Sync {
    /// Reads about `bytes_max` bytes of events, starting at `from`. Returns at least one event if any exists. If
    /// `version` is given, newer events are downcast to it.
    fn events(
        &self,
        stream: String,
        from: Offset,
        bytes_max: usize,
        version: Option<u16>,
    ) -> Pending<'_, Result<EventPage, ReadError>>;
    /// Reads the events in `range` in their on-disk format. No event at or after the end of `range` is returned.
    fn event_batches(
        &self,
        stream: String,
        range: Range<Offset>,
        bytes_max: usize,
    ) -> Pending<'_, Result<BatchPage, ReadError>>;
    /// Reads the changes of a table whose feed is enabled.
    fn changes(&self, request: ChangesRequest) -> Pending<'_, Result<ChangePage, ReadError>>;
    /// Waits until the stream's end passes `beyond`. Also returns soon after the node stops serving.
    fn events_beyond(&self, stream: String, beyond: Offset) -> Pending<'_, ()>;
    /// Returns the current status of every stream on this node, by name.
    fn streams(&self) -> BTreeMap<String, StreamStatus>;
    /// Returns the named consumers as of this node's applied index.
    fn consumers(&self) -> Arc<Consumers>;
}

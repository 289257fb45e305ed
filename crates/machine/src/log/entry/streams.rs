//! Entries that trim streams and manage their named consumers.

use std::collections::BTreeMap;

use crate::{Offset, record};

/// Sets the position of a named consumer of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommitConsumer {
    pub stream: String,
    /// The consumer's name. The consumer is created if it does not exist.
    pub consumer: String,
    /// The offset of the next event to read.
    pub offset: Offset,
    /// The position that the consumer must currently have, unless it is already at `offset`. `None` accepts any
    /// position.
    pub expected: Option<Offset>,
    /// Whether the consumer may move backwards.
    pub reset: bool,
}
record!(CommitConsumer {
    stream,
    consumer,
    offset,
    expected,
    reset
});

/// Removes a named consumer of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoveConsumer {
    pub stream: String,
    /// The consumer's name.
    pub consumer: String,
}
record!(RemoveConsumer { stream, consumer });

/// Sets the version in which a named consumer receives events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PinConsumer {
    pub stream: String,
    /// The consumer's name.
    pub consumer: String,
    /// The version, starting at 1, to which newer events are downcast. `None` delivers events as they were emitted.
    pub version: Option<u16>,
}
record!(PinConsumer {
    stream,
    consumer,
    version
});

/// Permanently deletes the oldest events of streams. The entry is atomic: it trims either all of the streams or none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrimStreams {
    /// The first offset to retain in each stream. A stream that already starts at or after that offset is unchanged.
    pub starts: BTreeMap<String, Offset>,
}
record!(TrimStreams { starts });

use serde::{Deserialize, Serialize};

/// The response header with the offset of the first event in the response, or the offset that this event would have if
/// the response is empty.
pub const STREAM_FROM_HEADER: &str = "seachange-stream-from";
/// The response header with the offset of the stream's oldest retained event at the time of the request.
pub const STREAM_START_HEADER: &str = "seachange-stream-start";
/// The response header with the stream's end offset (the offset of its next event) at the time of the request.
pub const STREAM_END_HEADER: &str = "seachange-stream-end";
/// The response header of a stream that continues a topic. The offsets before its value can have gaps, because transaction
/// markers and aborted records are omitted.
pub const STREAM_GAPS_HEADER: &str = "seachange-stream-gaps-before";

/// The state of a stream on the responding node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct StreamRecord {
    /// The stream's name.
    pub name: String,
    /// The offset of the oldest retained event.
    pub start: u64,
    /// The offset that the next event will have.
    pub end: u64,
    /// The total size of the stream's segment files on this node, in bytes.
    pub bytes: u64,
    /// The number of segment files.
    pub segments: u64,
}

/// The response to `GET /v1/streams`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct StreamList {
    /// A lower bound on the log index that the response reflects.
    pub index: u64,
    /// The streams, ordered by name.
    pub streams: Vec<StreamRecord>,
}

/// The request body of `POST /v1/streams/{stream}/trim`, which permanently deletes the oldest events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct TrimRequest {
    /// The offset of the first event to retain.
    pub before: u64,
}

/// The response to a [`TrimRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct StreamTrimmed {
    /// The stream's name.
    pub stream: String,
    /// The requested offset. If the stream already started after this offset, it is unchanged.
    pub before: u64,
    /// The index of the log entry that applied the request.
    pub index: u64,
}

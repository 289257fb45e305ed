//! Streams, events and consumers.

mod consumer;
mod event;
mod formats;
pub(crate) mod record_batch;
mod stream;

pub use consumer::{
    CommitRequest, ConsumerCommitted, ConsumerList, ConsumerPinned, ConsumerRecord, ConsumerRemoved, PinRequest,
};
pub use event::{EventRecord, EventsParameters};
pub use formats::{ContinuedTopic, DowncastReplacement, EventFormat, StreamFormats};
pub use record_batch::{RECORD_BATCH_MEDIA_TYPE, RecordBatch, heartbeat, whole_bytes};
pub use stream::{
    STREAM_END_HEADER, STREAM_FROM_HEADER, STREAM_GAPS_HEADER, STREAM_START_HEADER, StreamList, StreamRecord,
    StreamTrimmed, TrimRequest,
};

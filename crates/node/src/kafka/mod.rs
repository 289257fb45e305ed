//! Reads and compaction of Kafka topics.

pub(crate) mod compaction;
pub(crate) mod topics;

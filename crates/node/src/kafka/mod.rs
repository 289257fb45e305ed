//! Compaction of Kafka topics.

pub(crate) mod compaction;

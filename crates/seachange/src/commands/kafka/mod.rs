//! Commands for Kafka topics.

pub mod topic;

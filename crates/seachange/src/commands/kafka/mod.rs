//! Commands for Kafka topics and consumer groups.

pub mod group;
pub mod records;
pub mod topic;

//! Transactions of Kafka producers.
//!
//! As in Kafka, a transaction's batches are appended as they arrive, and a marker in each partition ends it. One entry
//! appends all markers and applies the transaction's offsets, so no partition or group can have a different outcome.

mod coordinator;
mod lifetime;
mod offsets;
mod partition;

pub use lifetime::transactions;
pub use partition::aborted;

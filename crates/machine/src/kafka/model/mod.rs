//! The stored types of topics and groups, and the operations that entries contain.

pub(crate) mod brokers;
pub(crate) mod code;
pub(crate) mod consumer_group;
pub(crate) mod group;
pub(crate) mod operation;
pub(crate) mod state;
pub(crate) mod time_index;
pub(crate) mod topic;
pub(crate) mod transaction;

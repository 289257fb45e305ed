//! The stored types of topics and groups, and the operations that entries contain.

pub(crate) mod code;
pub(crate) mod group;
pub(crate) mod operation;
pub(crate) mod state;
pub(crate) mod topic;

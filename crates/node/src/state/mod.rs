//! Node-local state that all other modules share: the applied state, log time, and the local metadata.

pub(crate) mod applied_state;
pub(crate) mod apply_activity;
pub(crate) mod buffer_limits;
pub(crate) mod clocks;
pub(crate) mod cluster_reports;
pub(crate) mod lifecycle;
mod partition_waits;
pub(crate) mod pending_digest;
pub(crate) mod progress;
pub(crate) mod promises;
pub(crate) mod quarantine;
pub(crate) mod rounds;
pub(crate) mod shared_state;

//! A running node. It participates in a Raft group, applies the log, and performs the background work of changes.
//!
//! A command passes through these modules: [`driver`] batches and proposes it, `raft` replicates it, [`applier`]
//! applies it, and [`replies`] delivers the reply. This crate knows nothing about HTTP or the client protocol. The
//! client-facing servers use it through [`machine::Cluster`].

mod apps;
mod kafka;
mod lifecycle;
pub mod limits;
mod members;
mod metrics;
mod migration;
mod peer;
mod pipeline;
mod raft;
pub mod replay;
mod security;
mod storage;
mod streams;
mod tables;
mod tasks;

pub use lifecycle::log_code;
pub use lifecycle::node::{Config, MaintenanceOptions, Node, StartError};
pub use lifecycle::status::{ExitReason, request_rebuild};
pub use members::recovery::{Recovery, Survivor, collect, recover};
pub use metrics::{EntryTimes, Observed};
#[doc(hidden)]
pub use peer::decoders;
pub use storage::maintenance::Maintenance;
pub use storage::restore::{RESTORE_STAGING, RestoreOptions, Restored, backup_catalog, restore};
pub use storage::snapshots::StorageProblem;
pub use tasks::duties::Retention;

#[cfg(test)]
#[path = "../../../testing/allocations.rs"]
mod allocations;
#[cfg(test)]
mod fuzz_tests;
#[cfg(test)]
#[path = "../../../testing/mutations.rs"]
mod mutations;

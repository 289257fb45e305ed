//! A running node. It participates in a Raft group, applies the log, and performs the background work of changes.
//!
//! A command passes through these modules: [`driver`] batches and proposes it, `raft` replicates it, [`applier`]
//! applies it, and [`replies`] delivers the reply. This crate knows nothing about HTTP or the client protocol. The
//! client-facing servers use it through [`machine::Cluster`].

mod applier;
mod batches;
mod calls;
mod checkpoint;
mod clocks;
mod condition;
mod copies;
#[doc(hidden)]
pub mod decoders;
mod distances;
mod drain;
mod driver;
mod duties;
mod executors;
mod fitness;
mod followers;
mod handle;
mod identity;
pub mod limits;
mod measures;
mod node;
mod peer;
mod progress;
mod published;
mod quarantine;
mod raft;
mod readiness;
mod reads;
mod recovery;
mod repair;
pub mod replay;
mod replies;
mod restore;
mod retained;
mod room;
mod snapshots;
mod start;
mod topics;
mod troubles;
mod upkeep;

pub use condition::{ExitReason, request_rebuild};
pub use duties::Retention;
pub use measures::{EntryTimes, Observed};
pub use node::{Config, MaintenanceOptions, Node, StartError};
pub use recovery::{Recovery, Survivor, collect, recover};
pub use restore::{RESTORE_STAGING, RestoreOptions, Restored, backup_catalog, restore};
pub use snapshots::StorageProblem;
pub use upkeep::Maintenance;

#[cfg(test)]
#[path = "../../../testing/allocations.rs"]
mod allocations;
#[cfg(test)]
mod hostile;
#[cfg(test)]
#[path = "../../../testing/mutations.rs"]
mod mutations;

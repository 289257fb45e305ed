//! Repairs a data directory before the node starts to serve. It installs a received snapshot, or rebuilds damaged data
//! from the node's own snapshot and log if possible, and otherwise from the other members.
//!
//! A crash can interrupt any step. The local metadata records the pending repair until it is complete, so the next
//! start repeats it.

mod aside;
mod bundle;
mod error;
mod fetch;
mod fetch_files;
mod install;
mod rebuild;

pub use aside::{delete_damaged_logs, set_log_aside};
pub use bundle::{Bundle, INCOMING};
pub use error::RepairError;
pub use fetch::{Source, sync_incoming};
pub use install::{LogHandling, OpenBackend, RepairContext, install, wait_for};
pub use rebuild::{await_leader, await_source, rebuild};

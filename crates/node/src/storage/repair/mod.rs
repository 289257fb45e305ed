//! Repairs a data directory before the node starts to serve. It installs a received snapshot, or rebuilds damaged data
//! from the node's own snapshot and log if possible, and otherwise from the other members.
//!
//! A crash can interrupt any step. The local metadata records the pending repair until it is complete, so the next
//! start repeats it.

mod aside;
mod bundle;
mod damaged_segments;
mod error;
mod fetch;
mod fetch_files;
mod install;
mod rebuild;
mod space;

pub use aside::{delete_damaged_logs, set_log_aside};
pub use bundle::{Bundle, INCOMING};
pub use damaged_segments::{DAMAGED, set_segment_aside};
pub use error::RepairError;
pub use fetch::{Source, check_disk_space, sync_incoming};
pub use install::{OpenBackend, RepairContext, install_received, log_positions, wait_for};
pub use rebuild::{Scope, await_leader, await_source, from_local_data, rebuild};

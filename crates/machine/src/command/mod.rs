//! Execution of one command or query, and the path by which every cause writes an application's rows.
//!
//! `xtask/folders.toml` orders the modules, so that no two of them call each other in both directions.

pub(crate) mod buffer;
mod call_keys;
mod calls;
mod carried;
pub(crate) mod checks;
pub(crate) mod context;
pub(crate) mod expiry;
pub(crate) mod fuel_budget;
pub(crate) mod imports;
mod indexes;
pub(crate) mod internal;
pub(crate) mod move_groups;
mod moves;
pub(crate) mod remainders;
mod row_writer;
pub(crate) mod run;
mod space;
mod step_changes;
pub(crate) mod steps;
mod stored;
pub(crate) mod tables;
pub(crate) mod timers;
pub(crate) mod transform;
pub(crate) mod write_path;

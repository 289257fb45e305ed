//! The workflows that start migrations and takeovers.

mod dropped;
mod engine;
mod force;
mod import;
pub(super) mod mapping;
mod migrations;
mod resumption;
mod sync_schema;
mod tables;
mod takeover;

pub(super) use self::force::{force_takeover, gaps};
pub(super) use self::import::send_rows;
pub(super) use self::migrations::plan_migration;
pub(super) use self::takeover::{dry_run_takeover, plan_takeover};

/// The default time for which the source cluster may hold requests, in milliseconds.
pub(crate) const HOLD_MS: u64 = 5000;

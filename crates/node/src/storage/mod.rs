//! Checkpoints, snapshots, disk space and repair.

pub(crate) mod applier_message;
pub(crate) mod checkpoint;
pub(crate) mod copies;
pub(crate) mod disk_space;
pub(crate) mod error;
pub(crate) mod history;
pub(crate) mod jobs;
pub(crate) mod maintenance;
pub(crate) mod repair;
pub(crate) mod replay_retention;
pub(crate) mod snapshots;

/// The level from which the state is a plain tree, and snapshots list its files.
pub const FILE_SNAPSHOT_LEVEL: machine::Level = machine::Level(4);

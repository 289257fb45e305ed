//! Checkpoints, snapshots, disk space, integrity checks and repair.

pub(crate) mod checkpoint;
pub(crate) mod comparison_duty;
pub(crate) mod copies;
pub(crate) mod digest_comparison;
pub(crate) mod disk_space;
pub(crate) mod maintenance;
pub(crate) mod maintenance_task;
pub(crate) mod problems;
pub(crate) mod repair;
pub(crate) mod restore;
pub(crate) mod retained;
pub(crate) mod snapshots;

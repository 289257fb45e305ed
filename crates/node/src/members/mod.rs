//! Membership, leadership, clocks and recovery from the loss of a quorum.

pub(crate) mod absence_duty;
pub(crate) mod admission;
pub(crate) mod attributes;
pub(crate) mod clock_task;
pub(crate) mod departure;
pub(crate) mod discovery;
pub(crate) mod drain;
pub(crate) mod duplicate_detection;
pub(crate) mod fitness;
pub(crate) mod fitness_task;
pub(crate) mod followers;
pub(crate) mod former_ids;
pub(crate) mod leadership;
pub(crate) mod level_hold;
pub(crate) mod level_support;
pub(crate) mod probes;
pub(crate) mod recovery;
pub(crate) mod registration;
pub(crate) mod replacement_duty;

//! Standbys, and their promotion after the loss of the voters.

pub(crate) mod counting_duty;
pub(crate) mod promotion;
pub(crate) mod supersession_task;

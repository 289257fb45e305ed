//! Standbys: their lag, the bound on the loss, and their promotion after the loss of the voters.

pub(crate) mod backup_probe;
pub(crate) mod counting_duty;
pub(crate) mod handover;
pub(crate) mod loss_bound;
pub(crate) mod monitor;
pub(crate) mod promotion;
pub(crate) mod supersession_task;
mod timeline;

//! Building blocks for background tasks, which act on the applied state and report their results through the log.

mod duty;
mod leader_gate;
mod proposer;
mod state_watch;

pub(crate) use duty::{Due, Duty, LeaderView};
pub(crate) use leader_gate::{LeaderGate, NotLeading};
pub(crate) use proposer::Proposer;
pub(crate) use state_watch::StateWatch;

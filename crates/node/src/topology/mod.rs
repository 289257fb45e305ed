//! Keeps the voters and the leader in line with the desired topology.

mod deviations;
pub(crate) mod duty;
mod planner;
pub(crate) mod preference;

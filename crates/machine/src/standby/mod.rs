//! Standbys: learners in another region that can take the place of the voters.
//!
//! A switchover is a membership change that exchanges the two roles. A promotion removes the voters without their
//! consent, and starts a new epoch.

pub(crate) mod model;
mod promotion;
mod role;
mod switchover;

pub use model::{Era, Promoted, Promotion, Reinstated, StandbyCatalog, Supersession};
pub(crate) use promotion::promote;
pub(crate) use role::{count, join, leave, lifts_bound};
pub(crate) use switchover::exchange_roles;

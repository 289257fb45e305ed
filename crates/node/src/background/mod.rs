//! Building blocks for background tasks.

mod duty;

pub(crate) use duty::{Due, Duty, LeaderView};

//! Secondary indexes, row checks, table migrations, remainders, change feeds and timers.

pub(crate) mod batch;
pub(crate) mod checks;
pub(crate) mod feeds;
pub(crate) mod indexes;
pub(crate) mod model;
pub(crate) mod moves;
pub mod remainders;
pub(crate) mod steps;
pub(crate) mod timers;

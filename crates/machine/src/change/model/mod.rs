//! The records of changes, with their history and blockers.

pub(crate) mod blocker;
pub(crate) mod history;
pub(crate) mod record;

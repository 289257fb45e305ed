//! The stored types of applications, as they appear in entries and in the catalog.

pub(crate) mod breaks;
mod chains;
pub(crate) mod contract;
pub(crate) mod conversion;
pub(crate) mod events;
pub(crate) mod history;
pub(crate) mod random_secret;
pub(crate) mod rehearsal;
pub(crate) mod retention;
pub(crate) mod safeguards;
pub(crate) mod usage;
pub(crate) mod verification;

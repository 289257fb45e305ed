//! Stream retention.

mod expiry;
pub(crate) mod retention;

//! Stream retention.

pub(crate) mod retention;

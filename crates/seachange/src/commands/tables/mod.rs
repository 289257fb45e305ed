//! Commands that read tables.

pub mod get;
pub mod scan;
pub mod watch;

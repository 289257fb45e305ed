//! Commands that read tables.

pub mod get;
pub mod scan;
pub(crate) mod view;
pub mod watch;

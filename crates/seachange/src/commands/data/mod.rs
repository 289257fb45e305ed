//! Commands that send commands and queries to an application.

pub(crate) mod dry_run;
pub mod payloads;
pub mod query;
pub mod send;

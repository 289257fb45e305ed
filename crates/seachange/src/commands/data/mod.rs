//! Commands that send commands and queries to an application.

pub mod payloads;
pub mod query;
pub mod send;

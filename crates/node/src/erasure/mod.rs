//! Erases deleted and replaced values from this node's files within `erasure-seconds` (docs/adr/0055).
//!
//! The leader's duty begins each round through the log. Every node then runs one pass over its own files.

pub(crate) mod duty;
mod pass;
mod record;
mod set_aside;
pub(crate) mod status;
pub(crate) mod task;
mod trims;

pub(crate) use pass::Files;
pub use record::ERASED_FILE;

//! The Seachange binary as a library: node assembly, the embedding API and the CLI commands.

pub mod acknowledgements;
pub mod assemble;
pub mod bench;
pub mod bookmark;
pub mod commands;
pub mod config;
mod confirmation;
pub mod connection;
pub mod contexts;
pub mod demo;
pub mod departed;
pub mod doctor;
mod durable_file;
pub mod exit;
mod gateway;
pub mod interrupt;
pub mod local_cluster;
pub mod log;
pub mod log_time;
pub mod output;
pub mod owner;
pub mod package;
pub mod payloads;
pub mod quantity;
pub mod running;
pub mod secret_file;
pub mod server;
pub mod signing_in;
pub mod style;
pub mod watch;
pub mod watched;

pub use host::NativeApplication;
pub use machine::Version;
pub use running::Running;
pub use server::{Server, ServerBuilder};

#[cfg(test)]
#[path = "../../../testing/allocations.rs"]
mod allocations;
#[cfg(test)]
mod hostile;
#[cfg(test)]
#[path = "../../../testing/mutations.rs"]
mod mutations;

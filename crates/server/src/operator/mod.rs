//! The operator's procedures that the CLI runs and the simulator tests. They print nothing.

pub mod connection;
pub mod exit;
pub mod explanation;
pub mod health;
pub mod manifest_file;
pub mod package;
pub mod recovery;
pub mod serve_command;

mod compat;

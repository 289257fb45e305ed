//! The Seachange binary as a library: the CLI commands, and the embedding API of the crate `server`.

pub mod cli;
pub mod commands;

pub use ::server;

// Release 0.2.0 exported these modules from the crate root.
#[doc(hidden)]
pub use self::{
    cli::{connection, contexts, credentials as signing_in, exit, interrupt, output, quantity, secret_file, style},
    commands::apps::{change_progress as watch, package},
    commands::data::payloads,
    commands::streams::bookmark,
    demo::{acknowledgements, bench, local_cluster},
    server::{assemble, config, departed, log, metrics as watched, owner, running},
};
pub use commands::demo;
pub use host::NativeApplication;
pub use machine::Version;
pub use server::running::Running;
pub use server::{Server, ServerBuilder};

#[cfg(test)]
#[path = "../../../testing/allocations.rs"]
mod allocations;
#[cfg(test)]
mod fuzz_tests;
#[cfg(test)]
#[path = "../../../testing/mutations.rs"]
mod mutations;
#[cfg(test)]
mod tests;

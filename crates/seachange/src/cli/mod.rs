//! Output, exit codes and cluster connections that all commands share.

pub(crate) mod compat;
pub(crate) mod confirmation;
pub mod connection;
pub mod contexts;
pub mod credentials;
pub(crate) mod durable_file;
pub mod interrupt;
pub mod long_request;
pub mod member_names;
pub mod output;
pub(crate) mod output_file;
pub(crate) mod scratch;
pub mod secret_file;
pub mod style;
pub(crate) mod waiter;

pub use server::config::{home, quantity};
pub use server::log;
pub use server::operator::exit;

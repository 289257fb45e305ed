//! Authorization. Roles, role assignments and token hashes are replicated through the log. Authentication is done by
//! the node that receives a request.
//!
//! Until an administrator requires credentials, every client has full access.

mod action;
mod audit;
mod change;
mod collections;
mod detail;

pub(crate) use change::change;
pub use collections::{Permission, upload_name};

#[cfg(test)]
mod tests;

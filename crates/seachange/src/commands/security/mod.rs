//! Commands for certificates, TLS, tokens, roles and the audit stream.

pub mod access;
pub mod admission;
pub mod audit;
pub mod cert;
mod compat;
pub mod revocation;
pub mod role;
pub mod tls;
pub mod token;

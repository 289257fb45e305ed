//! Commands for certificates, TLS, tokens, roles and the audit stream.

pub mod access;
pub mod audit;
pub mod cert;
pub mod role;
pub mod tls;
pub mod token;

//! The stored types of access control and TLS, as they appear in entries and in the catalog.

pub(crate) mod access;
pub(crate) mod acl;
pub(crate) mod action;
pub(crate) mod admission;
pub(crate) mod backups;
pub(crate) mod certificates;
pub(crate) mod change;
pub(crate) mod grant;
mod measured_map;
pub(crate) mod tls;

//! Migration from another cluster, and the cutover between two clusters.

pub(crate) mod handover;
pub(crate) mod migrations;
mod remote;
mod service;
pub(crate) mod takeovers;

//! Migration from another cluster, and the cutover between two clusters.

mod details;
pub(crate) mod export;
pub(crate) mod handover;
pub(crate) mod import_dry_run;
pub(crate) mod journals;
pub(crate) mod migrations;
pub(crate) mod progress;
mod remainders;
mod remote;
mod service;
pub(crate) mod takeovers;
pub(crate) mod topics;
pub(crate) mod withdraw;

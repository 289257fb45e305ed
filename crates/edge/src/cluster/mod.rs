//! Routes for the state and maintenance of the cluster.

pub(crate) mod copies;
pub(crate) mod entries;
mod expiry;
pub(crate) mod health;
pub(crate) mod level;
pub(crate) mod member_security;
pub(crate) mod metrics;
mod notices;
pub(crate) mod settings;
pub(crate) mod snapshots;
mod state_metrics;
pub(crate) mod status;
pub(crate) mod topology;
pub(crate) mod watch;

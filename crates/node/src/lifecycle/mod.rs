//! Starting and stopping a node.

pub(crate) mod announce;
pub(crate) mod departure;
pub(crate) mod identity;
pub mod log_code;
pub(crate) mod node;
pub(crate) mod quarantine;
pub(crate) mod readiness;
pub(crate) mod start;
pub(crate) mod status;

//! Starting and stopping a node.

mod founding;
pub(crate) mod identity;
pub(crate) mod node;
pub(crate) mod offline_repair;
pub(crate) mod restore;
pub(crate) mod start;
pub mod supervision;

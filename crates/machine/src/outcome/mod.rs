//! The results of commands and of control entries.

pub(crate) mod decision;
pub(crate) mod excerpt;
pub mod failure;
pub(crate) mod owner;
pub(crate) mod reply;

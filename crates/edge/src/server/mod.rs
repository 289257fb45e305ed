//! Accepting connections, and the listener's lifecycle.

pub(crate) mod connection;
pub(crate) mod connection_limit;
pub(crate) mod error;
pub(crate) mod listener;
pub(crate) mod sniff;
pub(crate) mod stop;
pub(crate) mod timer;
pub(crate) mod unread_body;
pub(crate) mod workers;

//! Routes writes to the leader, and proxies requests to another cluster.

pub(crate) mod cutover_guard;
pub(crate) mod cutover_redirect;
pub(crate) mod forward;
pub(crate) mod proxy;
pub(crate) mod router;
pub(crate) mod successor;

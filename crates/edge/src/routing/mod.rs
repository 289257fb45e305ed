//! Routes writes to the leader.

pub(crate) mod forward;
pub(crate) mod router;

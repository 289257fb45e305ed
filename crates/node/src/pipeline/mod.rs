//! The path of a command from proposal to reply, and the read path.

pub(crate) mod applied_state;
pub(crate) mod applier;
pub(crate) mod driver;
pub(crate) mod forwarded_batches;
pub(crate) mod handle;
pub(crate) mod progress;
pub(crate) mod reads;
pub(crate) mod replies;

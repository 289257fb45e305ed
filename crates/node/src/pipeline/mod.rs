//! The path of a command from proposal to reply, and the read path.

pub(crate) mod applier;
pub(crate) mod driver;
pub(crate) mod forwarded_batches;
pub mod observed_host;
pub(crate) mod prefetch;
pub(crate) mod reads;
pub(crate) mod replies;

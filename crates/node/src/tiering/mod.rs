//! Tiered storage: moves closed segments to a bucket, reads them back, and deletes them when they are no longer needed.
//!
//! The log decides which objects exist (see [`machine::tiering`]). The leader uploads and deletes objects, and each node
//! decides for itself when to delete its local copies.

pub(crate) mod bucket;
pub(crate) mod copy_task;
mod error;
pub(crate) mod eviction_task;
mod loader;
mod lost_events;
pub(crate) mod offload_task;
mod prefetch;
pub(crate) mod readiness_task;
pub(crate) mod scrub_task;
mod status;
mod transfer;

use std::sync::Arc;
use std::time::Duration;

use environment::objects::ObjectStore;

pub use error::Error;
pub(crate) use loader::Tier;
pub use lost_events::LostEvents;
pub(crate) use transfer::Copier;
pub use transfer::{Transfer, offloaded_in_snapshot};

/// The size at which a segment continues in a new object. A read downloads whole objects.
pub const BLOCK_BYTES: u64 = 4 << 20;

/// The configuration of tiered storage on one node.
#[derive(Clone)]
pub struct Options {
    pub store: Arc<dyn ObjectStore>,
    /// The maximum size of the downloaded blocks that are cached in memory.
    pub cache_bytes: u64,
    /// See [`BLOCK_BYTES`].
    pub block_bytes: u64,
    /// The minimum time between the retirement of an upload and the deletion of its objects.
    pub deletion_delay: Duration,
    /// The bytes per day that the scrub may read.
    pub scrub_bytes: u64,
}

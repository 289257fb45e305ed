//! The sizes of a node's buffers. They affect its speed and when it reports overload, but never a result.

use crate::limits::{APPLY_QUEUE_BYTES_MAX, CHECKPOINT_BYTES, REQUESTS_WAITING_BYTES_MAX};

/// The sizes of a node's buffers, in bytes. The caches are configured with the log and the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BufferLimits {
    /// The total size of the requests that are queued or awaiting a reply.
    pub requests_bytes: usize,
    /// The size of the entries that are queued for the applier. Further entries are read back from the log.
    pub apply_queue_bytes: usize,
    /// The size of the dirty rows that triggers a checkpoint.
    pub checkpoint_bytes: usize,
}

impl Default for BufferLimits {
    fn default() -> BufferLimits {
        BufferLimits {
            requests_bytes: REQUESTS_WAITING_BYTES_MAX,
            apply_queue_bytes: APPLY_QUEUE_BYTES_MAX,
            checkpoint_bytes: CHECKPOINT_BYTES,
        }
    }
}

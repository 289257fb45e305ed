//! Stable values of the `code` field of log events. Tools match these values instead of the message, which can change.

/// The state or the streams are corrupt, and the node rebuilds them.
pub const DATA_DAMAGED: &str = "data_damaged";
/// The log is corrupt or incomplete. The node does not serve until it is repaired.
pub const LOG_DAMAGED: &str = "log_damaged";
/// A snapshot is corrupt, and is replaced or removed.
pub const SNAPSHOT_DAMAGED: &str = "snapshot_damaged";
/// The node has started to rebuild its data.
pub const REBUILD_STARTED: &str = "rebuild_started";
/// Applying an entry caused an internal error, and the node stops.
pub const ENTRY_FAILED: &str = "entry_failed";
/// A background task panicked, and is restarted.
pub const TASK_RESTARTED: &str = "task_restarted";
/// A peer has stopped responding.
pub const PEER_LOST: &str = "peer_lost";
/// A lost peer is responding again.
pub const PEER_RETURNED: &str = "peer_returned";
/// The leader's log contradicts entries that the node knows to be committed. The node stops serving.
pub const HISTORY_CONFLICT: &str = "history_conflict";
/// The node is stuck on work that another voter has completed.
pub const NODE_STALLED: &str = "node_stalled";

//! Copying a running node's snapshots and log, for replay elsewhere.

use bytes::Bytes;

use super::{Pending, ReadError};
use crate::{ClusterId, Index, NodeId, StateDigest};

/// The id of a session that copies a node's snapshots and log. A node serves one copy at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CopyId(pub u64);

/// The data that is available for copying, as of the start of the copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyListing {
    pub copy: CopyId,
    pub cluster: ClusterId,
    pub node: NodeId,
    /// The first index of the node's log. If the log is empty, the index of the next entry.
    pub first: Index,
    /// The last entry of the copy. It is committed, but the node may not have applied it yet.
    pub last: Index,
    /// The node's applied index.
    pub applied: Index,
    /// The node's digest as of `applied`.
    pub digest: StateDigest,
    /// The format number of the snapshots.
    pub snapshot_format: u32,
    /// The node's snapshots, oldest first.
    pub snapshots: Vec<CopySnapshot>,
}

/// A snapshot that can be copied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CopySnapshot {
    /// The snapshot's index.
    pub index: Index,
    /// The digest as of `index`.
    pub digest: StateDigest,
    /// The size of the snapshot file, which does not include the streams' segments.
    pub bytes: u64,
}

/// Serves a copy of this node's snapshots and log, for replay elsewhere.
pub trait Copies: Send + Sync {
    /// Starts a copy. Only one copy can be in progress, and it expires after 30 seconds without a request.
    fn begin_copy(&self) -> Pending<'_, Result<CopyListing, ReadError>>;
    /// Reads about 1 MiB of a snapshot, starting at byte `from`. Returns no bytes at the end of the file.
    fn copy_snapshot(&self, copy: CopyId, index: Index, from: u64) -> Pending<'_, Result<Bytes, ReadError>>;
    /// Reads about 1 MiB of log entries, and at least one, starting at `from`. The entries are in the log's own frame
    /// format. Returns no bytes after the last entry of the copy.
    fn copy_entries(&self, copy: CopyId, from: Index) -> Pending<'_, Result<Bytes, ReadError>>;
    /// Ends a copy, so that another may begin.
    fn end_copy(&self, copy: CopyId);
}

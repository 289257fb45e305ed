//! Requests to the applier, which owns the checkpoints that snapshots and scrubs read.

use std::sync::Arc;

use environment::channel::oneshot;
use machine::{Index, Offset, Scanned};
use store::snapshot::Header;
use store::state::View;

use super::checkpoint::Done;
use super::error::StorageError;
use super::snapshots::StorageProblem;

/// A view of all rows, and the index of the last entry that it reflects.
pub type RowsAsOf = (Index, Arc<dyn View>);

/// The extent to which a scrub verifies the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Depth {
    /// The checksums of its files. A store without them is verified by its rows.
    Files,
    /// Also its rows, against the digest.
    Rows,
}

/// A control message for the applier.
pub enum ApplierMessage {
    /// A checkpoint has completed or failed.
    Checkpointed(Result<Done, StorageError>),
    /// Create a snapshot from the next checkpoint.
    Snapshot(oneshot::Sender<Result<Arc<Header>, StorageProblem>>),
    /// Verify all data on disk as of the next checkpoint.
    Scan(Depth, oneshot::Sender<Result<Scanned, StorageProblem>>),
    /// Return a view of the rows as of the next checkpoint.
    View(oneshot::Sender<Result<RowsAsOf, StorageProblem>>),
    /// A snapshot or scrub has finished and no longer needs the stream files.
    ListingReleased,
    /// Requests a listing of the stream segments, which keeps them from being deleted.
    Listing(oneshot::Sender<Result<store::streams::Listing, StorageProblem>>),
    /// Delete a stream's offloaded segments before the offset from the local disk, after the next checkpoint.
    Evict(String, Offset, oneshot::Sender<()>),
    /// Write a checkpoint if one is due. An idle applier would not notice that.
    Tick {
        /// Whether the disk is full. Deleted rows free their space only after a checkpoint.
        is_urgent: bool,
    },
    /// Write a checkpoint and stop.
    Stop(oneshot::Sender<()>),
}

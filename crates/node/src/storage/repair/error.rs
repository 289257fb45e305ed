//! The error of a repair.

use crate::storage::error::StorageError;

/// The reason that a snapshot could not be fetched or installed, or that the data could not be rebuilt.
#[derive(Debug, thiserror::Error)]
pub enum RepairError {
    #[error(transparent)]
    Storage(StorageError),
    /// The other members did not provide a snapshot.
    #[error("{0}")]
    Peer(String),
    /// The snapshot, the log or the disk cannot be used for the repair.
    #[error("{0}")]
    Unusable(String),
    /// The snapshot fits on the disk only in place of this node's state and snapshots.
    #[error("the disk has space for the other member's snapshot only in place of this node's own data")]
    NoSpaceBeside,
    /// The local log is corrupt or incomplete.
    #[error("{0}")]
    LogDamaged(String),
    /// The other member lacks entries that this node knows to be committed.
    #[error("{0}")]
    Conflict(String),
}

impl<E> From<E> for RepairError
where
    StorageError: From<E>,
{
    fn from(error: E) -> RepairError {
        RepairError::Storage(error.into())
    }
}

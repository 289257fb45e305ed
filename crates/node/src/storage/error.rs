//! The error of an operation on the data directory.

use std::io;
use std::path::{Path, PathBuf};

use machine::{Index, ReadError, StateError};

use super::snapshots::StorageProblem;

/// A failure to read or write the log, the state, a stream or a snapshot.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Format(#[from] store::format::Error),
    #[error(transparent)]
    Log(#[from] store::log::Error),
    #[error(transparent)]
    Snapshot(#[from] store::snapshot::Error),
    #[error(transparent)]
    Backend(#[from] store::state::Error),
    #[error(transparent)]
    Streams(#[from] store::streams::Error),
    #[error(transparent)]
    State(#[from] StateError),
    #[error(transparent)]
    Applier(#[from] StorageProblem),
    #[error("{}: {error}", path.display())]
    File { path: PathBuf, error: io::Error },
    #[error("the snapshot at entry {index} has no stream {stream:?}")]
    UnknownStream { index: Index, stream: String },
    #[error("the log has stopped")]
    LogStopped,
    #[error("the node is stopping")]
    Stopping,
    /// The worker thread panicked with this message.
    #[error("{0}")]
    Panicked(String),
}

impl StorageError {
    /// Returns whether the files of the state or the streams have wrong contents.
    pub(crate) fn is_damage(&self) -> bool {
        use store::streams::Error::{Damaged, Format, Short};
        matches!(
            self,
            StorageError::Streams(Damaged { .. } | Format(_) | Short { .. })
                | StorageError::Backend(store::state::Error::Damaged { .. })
                | StorageError::State(_)
        )
    }

    /// Returns whether the operation failed because the node is stopping.
    pub(crate) fn is_stopping(&self) -> bool {
        matches!(
            self,
            StorageError::Stopping | StorageError::Applier(StorageProblem::Stopping)
        )
    }

    pub(crate) fn file(path: &Path, error: io::Error) -> StorageError {
        let path = path.to_owned();
        StorageError::File { path, error }
    }
}

impl From<StorageError> for ReadError {
    fn from(error: StorageError) -> ReadError {
        ReadError::Unavailable(error.to_string())
    }
}

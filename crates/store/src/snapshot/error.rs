use std::io;
use std::path::{Path, PathBuf};

use crate::{format, state};

/// An error in reading or writing a snapshot.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file has a newer format, or is not a snapshot.
    #[error(transparent)]
    Format(#[from] format::Error),
    /// The snapshot is corrupt.
    #[error("the snapshot {} is damaged at byte {offset}: {detail}", file.display())]
    Damaged {
        file: PathBuf,
        /// The byte offset in the file.
        offset: u64,
        /// A description of the problem.
        detail: String,
    },
    /// The rows that were to be written do not match the state's checksums.
    #[error("the state's rows are inconsistent at index {index}: {detail}")]
    Rows {
        /// The snapshot's index.
        index: machine::Index,
        /// A description of the mismatch.
        detail: String,
    },
    /// The state could not be read.
    #[error(transparent)]
    State(#[from] state::Error),
    /// An I/O error occurred.
    #[error("{}: {source}", path.display())]
    Disk {
        /// The file or directory.
        path: PathBuf,
        source: io::Error,
    },
}

impl Error {
    pub(super) fn disk(path: &Path) -> impl FnOnce(io::Error) -> Error {
        let path = path.to_owned();
        move |source| match source.kind() {
            // The path has the wrong file type, which is corruption rather than a disk failure.
            io::ErrorKind::IsADirectory | io::ErrorKind::NotADirectory => Error::damaged(&path, 0, source.to_string()),
            _ if environment::is_unreadable(&source) => Error::damaged(&path, 0, source.to_string()),
            _ => Error::Disk { path, source },
        }
    }

    pub(super) fn damaged(file: &Path, offset: u64, detail: impl Into<String>) -> Error {
        Error::Damaged {
            file: file.to_owned(),
            offset,
            detail: detail.into(),
        }
    }
}

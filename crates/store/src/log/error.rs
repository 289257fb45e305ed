use std::io;
use std::path::{Path, PathBuf};

use machine::Index;

use crate::format;
use crate::state::files::lost_block;

/// An error of a log operation.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file belongs to another node, has a newer format, or is unreadable.
    #[error(transparent)]
    Format(#[from] format::Error),
    /// Data that was durable has been corrupted.
    #[error(
        "{} is damaged at byte {offset}: {detail}; the log cannot be trusted beyond that point",
        file.display()
    )]
    Damaged {
        /// The segment.
        file: PathBuf,
        /// The byte offset in the segment.
        offset: u64,
        /// A description of the problem.
        detail: String,
    },
    /// A segment is missing.
    #[error(
        "the log in {} lacks the records from {from} to {to}: a segment was removed",
        directory.display()
    )]
    Missing {
        /// The log's directory.
        directory: PathBuf,
        /// The first missing index.
        from: Index,
        /// The last missing index.
        to: Index,
    },
    /// The records were purged.
    #[error("record {index} was purged: the log begins at {first}")]
    Purged {
        /// The requested index.
        index: Index,
        /// The first index of the log.
        first: Index,
    },
    /// An I/O error occurred.
    #[error("{}: {source}", path.display())]
    Disk {
        /// The file or directory.
        path: PathBuf,
        source: io::Error,
    },
    /// The options are invalid.
    #[error("invalid log options: {0}")]
    Options(String),
}

/// The reason why the log rejects an append. It is the source of an I/O error of the kind `InvalidInput`.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum InvalidAppend {
    #[error("the records of one append must be consecutive")]
    NotConsecutive,
    #[error("record {index} precedes the first retained record, {first}")]
    Purged { index: Index, first: Index },
    #[error("record {index} leaves a gap: the next one is {next}")]
    Gap { index: Index, next: u64 },
    #[error("an append of {bytes} bytes exceeds the size limit: split it")]
    TooLarge { bytes: usize },
    #[error("record {index} has {bytes} bytes, which exceeds the size limit")]
    RecordTooLarge { index: Index, bytes: usize },
}

impl Error {
    /// Returns whether the log's files are corrupt or incomplete.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        matches!(
            self,
            Error::Damaged { .. } | Error::Missing { .. } | Error::Format(format::Error::Unreadable { .. })
        )
    }

    pub(super) fn disk(path: &Path) -> impl FnOnce(io::Error) -> Error {
        let path = path.to_owned();
        move |source| {
            if environment::is_unreadable(&source) {
                return format::LOG_SEGMENT.unreadable(&path, source.to_string()).into();
            }
            if environment::is_device_error(&source)
                && let Some(lost) = lost_block(&path)
            {
                return format::LOG_SEGMENT.unreadable(&path, lost.to_string()).into();
            }
            Error::Disk { path, source }
        }
    }
}

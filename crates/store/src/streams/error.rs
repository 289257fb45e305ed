use std::io;
use std::path::{Path, PathBuf};

use machine::Offset;

use super::tiering::BlockRef;
use crate::format;
use crate::state::files::lost_block;

/// An error from reading or writing a stream.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file is not a segment, or its format is newer than this binary supports.
    #[error(transparent)]
    Format(#[from] format::Error),
    /// A segment is corrupt.
    #[error(
        "{} is damaged at byte {offset}: {detail}",
        file.display()
    )]
    Damaged {
        /// Path of the segment.
        file: PathBuf,
        /// Byte position of the corruption.
        offset: u64,
        /// Description of the problem.
        detail: String,
    },
    /// The stream's files end before the offset that the state records.
    #[error(
        "{} ends before event {holds} at byte {offset}, but the state expects events up to {requested}: stream \
             files are missing",
        file.display()
    )]
    Short {
        /// Path of the last segment, or of the stream's directory if there are no segments.
        file: PathBuf,
        /// Length of the file, in bytes.
        offset: u64,
        /// End offset of the events on disk.
        holds: Offset,
        /// End offset that the state records.
        requested: Offset,
    },
    /// The requested events precede the stream's start offset.
    #[error("stream {stream} starts at event {start}: earlier events have been trimmed")]
    Trimmed {
        stream: String,
        /// Start offset of the stream. The event at this offset may not exist yet.
        start: Offset,
    },
    /// A restore has replaced the requested events with a placeholder.
    #[error("the requested events are lost, and the stream continues at offset {next}")]
    Lost { next: Offset },
    /// The requested events are in an offloaded block that is not cached.
    #[error("the events from offset {} are in object storage, and have not been downloaded", .0.block().base)]
    Offloaded(BlockRef),
    /// The stream name is invalid.
    #[error("{0:?} is not a valid stream name: use a-z, 0-9, '-', '_' and '.', and start with a letter or digit")]
    Name(String),
    /// An event was appended out of order.
    #[error("stream {stream} expects event {expected} next, but event {found} was appended")]
    Order {
        stream: String,
        /// The stream's next offset.
        expected: Offset,
        /// Offset of the appended event.
        found: Offset,
    },
    /// An I/O operation failed.
    #[error("{}: {source}", path.display())]
    Disk { path: PathBuf, source: io::Error },
}

impl Error {
    pub(super) fn disk(path: &Path) -> impl FnOnce(io::Error) -> Error {
        let path = path.to_owned();
        move |source| match source.kind() {
            // A directory in place of a file, or the reverse, counts as corruption.
            io::ErrorKind::IsADirectory | io::ErrorKind::NotADirectory => Error::damaged(&path, 0, source.to_string()),
            _ if environment::is_unreadable(&source) => Error::damaged(&path, 0, source.to_string()),
            _ if environment::is_device_error(&source)
                && let Some(lost) = lost_block(&path) =>
            {
                Error::damaged(&path, 0, lost.to_string())
            }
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

use std::path::PathBuf;

use machine::Index;
use store::{format, log, snapshot, state};

/// The origin of the files being read, which determines the advice if one of them is corrupt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// The data directory of a node.
    Node,
    /// A copy for replay.
    Copy,
    /// A recording.
    Recording,
}

/// An error that prevents or stops a replay.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A running node has locked the directory.
    #[error("{0} belongs to a running node: stop the node, or copy the directory and replay the copy")]
    InUse(PathBuf),
    /// The directory does not contain a node's data.
    #[error(
        "{0} is neither a node's data directory nor a complete copy of one: specify the directory that was given \
             to `seachange serve --data`, or to `seachange replay --from URL --keep`"
    )]
    NoNode(PathBuf),
    /// A file is corrupt or missing.
    #[error("{what}")]
    Damaged {
        /// The origin of the file.
        whose: Source,
        /// A description of the file and the problem.
        what: String,
    },
    /// The data cannot be read.
    #[error("{0}")]
    Unreadable(String),
    /// The data received from a running node is unusable.
    #[error("cannot create the copy: {0}")]
    Copy(String),
    /// The directory of a copy cannot be written.
    #[error("the copy cannot be written: {0}")]
    CopyDisk(String),
    /// Part of a copy is missing.
    #[error("the copy is incomplete: it should reach entry {last}, but its log in {} ends at entry {current}", log.display())]
    Incomplete {
        /// The directory of the copy's log.
        log: PathBuf,
        /// The last entry that the copy should contain.
        last: Index,
        /// The last entry that the copy contains.
        current: Index,
    },
    /// No retained state is old enough for the requested range.
    #[error(
        "no state from before entry {requested} is available: the oldest state from which the log can be replayed \
             is at entry {oldest}"
    )]
    TooOld {
        /// The first requested entry.
        requested: Index,
        /// Index of the oldest available state.
        oldest: Index,
    },
    /// The log was purged, and no snapshot covers the purged entries.
    #[error(
        "the log starts at entry {0}, and no snapshot from before that entry exists: copy a directory that has \
             one, or restore a backup"
    )]
    NoStart(Index),
    /// The entry is not known to be committed.
    #[error(
        "entry {requested} is not known to be committed: this directory has committed entries up to {committed}, \
             and later entries may be uncommitted"
    )]
    NotCommitted {
        /// The requested entry.
        requested: Index,
        /// The last entry that is known to be committed.
        committed: Index,
    },
    /// An entry cannot be applied during the replay.
    #[error("cannot replay entry {index}: {reason}")]
    Stopped {
        /// Index of the entry.
        index: Index,
        /// Description of the failure.
        reason: String,
    },
    /// The candidate version cannot be activated.
    #[error("cannot activate the candidate version after entry {index}: {reason}")]
    Refused {
        /// The entry after which the version was to become active.
        index: Index,
        /// Description of the failure.
        reason: String,
    },
}

impl Error {
    pub(super) fn unreadable(error: impl std::fmt::Display) -> Error {
        Error::Unreadable(error.to_string())
    }

    pub(super) fn stopped(index: Index, reason: impl std::fmt::Display) -> Error {
        let reason = reason.to_string();
        Error::Stopped { index, reason }
    }

    /// Creates an [`Error::Damaged`] for a node's file. Use [`Error::of`] to change the origin.
    pub(super) fn damaged(error: impl std::fmt::Display) -> Error {
        Error::Damaged {
            whose: Source::Node,
            what: error.to_string(),
        }
    }

    /// Sets the origin of an [`Error::Damaged`], and returns other errors unchanged.
    pub(super) fn of(self, whose: Source) -> Error {
        match self {
            Error::Damaged { what, .. } => Error::Damaged { whose, what },
            other => other,
        }
    }
}

impl From<format::Error> for Error {
    fn from(error: format::Error) -> Error {
        match error {
            format::Error::Unreadable { .. } | format::Error::Foreign { .. } => Error::damaged(error),
            format::Error::Newer { .. } | format::Error::Disk { .. } => Error::unreadable(error),
        }
    }
}

impl From<snapshot::Error> for Error {
    fn from(error: snapshot::Error) -> Error {
        match error {
            snapshot::Error::Format(error) => error.into(),
            snapshot::Error::Damaged { .. } => Error::damaged(error),
            snapshot::Error::Rows { .. } | snapshot::Error::State(_) | snapshot::Error::Disk { .. } => {
                Error::unreadable(error)
            }
        }
    }
}

impl From<state::Error> for Error {
    fn from(error: state::Error) -> Error {
        match error {
            state::Error::Format(error) => error.into(),
            state::Error::Damaged { .. } => Error::damaged(error),
            state::Error::Store { .. } => Error::unreadable(error),
        }
    }
}

impl From<log::Error> for Error {
    fn from(error: log::Error) -> Error {
        match error {
            log::Error::Format(error) => error.into(),
            log::Error::Damaged { .. } | log::Error::Missing { .. } => Error::damaged(error),
            log::Error::Purged { .. } | log::Error::Disk { .. } | log::Error::Options(_) => Error::unreadable(error),
        }
    }
}

impl From<machine::StateError> for Error {
    fn from(error: machine::StateError) -> Error {
        Error::unreadable(error)
    }
}

use std::path::PathBuf;

use machine::StateError;

use crate::format;

/// An error in reading or writing the state.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The directory has a newer format, or does not contain a state.
    #[error(transparent)]
    Format(#[from] format::Error),
    /// The stored data is corrupt.
    #[error(
        "the state in {} is damaged: {detail}",
        directory.display()
    )]
    Damaged {
        /// The state's directory.
        directory: PathBuf,
        /// A description of the problem.
        detail: String,
    },
    /// The storage engine failed.
    #[error("the state's storage engine failed in {}: {detail}", directory.display())]
    Store {
        /// The state's directory.
        directory: PathBuf,
        /// The engine's error message.
        detail: String,
    },
}

impl From<Error> for StateError {
    fn from(error: Error) -> Self {
        match &error {
            Error::Damaged { .. } => StateError::Damaged(error.to_string()),
            Error::Format(_) | Error::Store { .. } => StateError::Failed(error.to_string()),
        }
    }
}

use environment::objects::ObjectError;

use crate::storage::error::StorageError;

/// A failure to write, read or restore a continuous backup.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// An operation on an object, or on a directory of objects, failed.
    #[error("{}{}{error}", key, if key.is_empty() { "" } else { ": " })]
    Object { key: String, error: ObjectError },
    /// The backup contains a different history from the one that was expected.
    #[error("{0}")]
    Conflict(String),
    /// The backup does not contain the requested state, or contains several candidates.
    #[error("{0}")]
    Target(String),
    /// An entry could not be applied, or produced a different digest than it did in production.
    #[error("{0}")]
    Replay(String),
    /// A log page is lost, or no snapshot leads to the target.
    #[error("{0}")]
    Incomplete(String),
    /// The local disk failed.
    #[error(transparent)]
    Storage(StorageError),
}

impl Error {
    /// Returns whether the error says nothing about the contents of the backup, so that a retry may succeed.
    pub(super) fn is_transient(&self) -> bool {
        match self {
            Error::Object { error, .. } => matches!(error, ObjectError::Unavailable(_)),
            Error::Storage(_) => true,
            Error::Conflict(_) | Error::Target(_) | Error::Replay(_) | Error::Incomplete(_) => false,
        }
    }

    /// Returns whether an object is missing or damaged.
    pub(super) fn is_loss(&self) -> bool {
        matches!(self, Error::Object { error, .. } if error.is_loss())
    }

    pub(super) fn damaged(key: &str, reason: impl ToString) -> Error {
        Error::Object {
            key: key.to_owned(),
            error: ObjectError::Damaged(reason.to_string()),
        }
    }
}

impl<E> From<E> for Error
where
    StorageError: From<E>,
{
    fn from(error: E) -> Error {
        Error::Storage(error.into())
    }
}

/// Returns a transient error as the outer result, and an error about the backup's contents as the inner one.
pub(super) fn conclusive<T>(result: Result<T, Error>) -> Result<Result<T, Error>, Error> {
    match result {
        Err(error) if error.is_transient() => Err(error),
        result => Ok(result),
    }
}

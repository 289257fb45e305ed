use environment::objects::ObjectError;

/// A failure to offload, read or delete a segment.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// An operation on an object failed.
    #[error("{key}: {}", describe(error))]
    Object { key: String, error: ObjectError },
    /// The block has been replaced with its tombstone.
    #[error("the events were lost, and an operator has accepted that")]
    Tombstone,
    #[error("this node has no --tiering-url")]
    NotConfigured,
    /// A local segment is corrupt.
    #[error("{0}")]
    LocalDamage(String),
    /// Any other failure, which a retry may overcome.
    #[error("{0}")]
    Failed(String),
}

impl Error {
    /// Returns whether the bucket responded, but did not have the expected contents.
    pub(crate) fn is_wrong_contents(&self) -> bool {
        matches!(self, Error::Object { error, .. } if !matches!(error, ObjectError::Unavailable(_)))
    }

    /// Returns whether an object is missing or damaged.
    pub(crate) fn is_loss(&self) -> bool {
        matches!(self, Error::Object { error, .. } if error.is_loss())
    }

    pub(super) fn failed(error: impl ToString) -> Error {
        Error::Failed(error.to_string())
    }
}

fn describe(error: &ObjectError) -> String {
    match error {
        ObjectError::NoMatchingKey => "the object is encrypted, and --tiering-key-file has no key for it".to_owned(),
        ObjectError::NotFound | ObjectError::Damaged(_) | ObjectError::Unavailable(_) => error.to_string(),
    }
}

impl From<store::streams::Error> for Error {
    fn from(error: store::streams::Error) -> Error {
        use crate::storage::snapshots::StorageProblem;
        match StorageProblem::from(error) {
            StorageProblem::Damaged(reason) => Error::LocalDamage(reason),
            other @ (StorageProblem::LogDamaged(_) | StorageProblem::Stopping | StorageProblem::Failed(_)) => {
                Error::Failed(other.to_string())
            }
        }
    }
}

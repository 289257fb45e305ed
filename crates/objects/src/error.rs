//! Errors in the configuration and use of a store.

use std::io;
use std::path::PathBuf;

use environment::objects::ObjectError;

/// The reason why a URL was rejected or a store could not be opened. No message contains a secret or repeats the URL.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The URL is malformed.
    #[error("invalid object storage URL: {0}")]
    InvalidUrl(String),
    /// The URL contains a user name, a password, or a parameter that holds a secret.
    #[error(
        "the object storage URL contains credentials, which would appear in logs. Put them in a credentials file or \
         in environment variables"
    )]
    SecretInUrl,
    /// A credentials file or key file could not be read.
    #[error("cannot read {}: {cause}", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        cause: io::Error,
    },
    /// The credentials file is malformed.
    #[error("invalid credentials file {}: {problem}", path.display())]
    InvalidCredentialsFile {
        /// The file.
        path: PathBuf,
        /// The problem and its remedy.
        problem: String,
    },
    /// No complete set of credentials was found.
    #[error("no {provider} credentials were found in {origin}. {advice}")]
    MissingCredentials {
        /// The provider's name.
        provider: &'static str,
        /// The file that was searched, or the environment.
        origin: String,
        /// The variables to set.
        advice: String,
    },
    /// A variable or parameter is missing or has an unusable value.
    #[error("cannot configure object storage: {0}")]
    InvalidSetting(String),
    /// The key file is malformed.
    #[error("invalid key file {}: {problem}", path.display())]
    InvalidKeyFile {
        /// The file.
        path: PathBuf,
        /// The problem and its remedy.
        problem: String,
    },
}

impl From<Error> for ObjectError {
    fn from(error: Error) -> ObjectError {
        ObjectError::Unavailable(error.to_string())
    }
}

/// Returns the error for a transfer that is used again after one of its operations failed or was cancelled.
pub(crate) fn interrupted() -> ObjectError {
    ObjectError::Unavailable("the transfer was interrupted earlier. Start it again".to_owned())
}

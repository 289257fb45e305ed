//! The reasons for which a connection ends before the client closes it.

use std::io;

use client::wire::Problem;
use client::wire::frames::FrameError;

use crate::codes::ApiError;

/// The reason that a connection ended early. It is only logged.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectionError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Http(#[from] hyper::Error),
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// The server rejected the client, for example for its credentials or a limit.
    #[error("{}", .0.detail)]
    Rejected(Box<Problem>),
    /// The server gave up waiting for the named step.
    #[error("timed out waiting for {0}")]
    TimedOut(&'static str),
    /// A peer did not follow the protocol.
    #[error("{0}")]
    Protocol(String),
}

impl From<ApiError> for ConnectionError {
    fn from(error: ApiError) -> Self {
        ConnectionError::Rejected(error.0)
    }
}

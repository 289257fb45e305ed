//! The reasons for which a connection ends before the client closes it.

use std::io;

use client::wire::frames::{ErrorAnswer, FrameError, FromServer};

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
    #[error(transparent)]
    Rejected(#[from] ApiError),
    /// The server gave up waiting for the named step.
    #[error("timed out waiting for {0}")]
    TimedOut(&'static str),
    /// A peer did not follow the protocol.
    #[error("{0}")]
    Protocol(String),
}

/// The correlation id of frames that apply to the whole connection.
pub(crate) const CONNECTION: u64 = 0;

/// Encodes the rejection of a connection as its first and only frame.
pub(crate) fn encode_connection_error(refusal: &ApiError) -> Vec<u8> {
    let mut frame = Vec::new();
    // A short message always fits in a frame. If encoding failed, the connection would close without an explanation.
    let _ = error_frame(refusal).encode(CONNECTION, &mut frame);
    frame
}

pub(crate) fn error_frame(refusal: &ApiError) -> FromServer {
    FromServer::Error(ErrorAnswer {
        code: refusal.0.code,
        detail: refusal.0.detail.clone(),
        leader_http: refusal.0.leader_http.clone(),
    })
}

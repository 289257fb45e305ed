//! `POST /v1/sessions`

use axum::extract::Request;
use client::wire::SessionOpened;
use machine::{Body, Decision};

use crate::codes::{self, ApiError};
use crate::http::error_sets::{WRITE, problems};
use crate::routing::router::Routed;
use crate::service::{Api, Written};

problems!(Problems: WRITE);

/// Open a session
///
/// A session makes commands safe to retry: a command that is sent again with the same session and sequence number is
/// not applied again, and returns its original reply. A session expires after 30 minutes without use.
#[utoipa::path(
    post, path = "/v1/sessions", tag = "commands", operation_id = "open_session",
    responses((status = 200, description = "The session's id.", body = SessionOpened), Problems),
)]
pub(crate) async fn open(api: Api, request: Request) -> Result<Written<SessionOpened>, ApiError> {
    let request = api.buffer(request, "this body").await?;
    // An unused session expires automatically, so a retry that opens a second one is harmless.
    match api.propose(request, Body::OpenSession, true).await? {
        Routed::Local(Decision::SessionOpened { session, index }) => {
            Ok(Written::Applied(index, SessionOpened { session: session.0 }))
        }
        Routed::Local(decision) => Err(codes::unexpected(&decision)),
        Routed::Remote(response) => Ok(Written::Forwarded(response)),
    }
}

//! Requests that only the leader can respond to, although they write no entry.

use axum::http::Method;
use axum::response::Response;
use machine::{Role, SubmitError};

use super::Api;
use crate::codes::ApiError;
use crate::routing::forward::Forward;
use crate::routing::router::Routed;

impl Api {
    /// Forwards an idempotent request to the leader, and returns its response. Returns `None` if this node is the leader.
    pub(crate) async fn forward_to_leader(&self, mut request: Forward) -> Result<Option<Response>, ApiError> {
        // The body determines `Content-Length`, and shows whether an error should be retried. The server then omits it.
        if request.method == Method::HEAD {
            request.method = Method::GET;
        }
        let bytes = request.body.len();
        let work = self.pending_write(request, bytes, true);
        let is_leader = || async {
            let status = self.cluster.status();
            let leader = status.leader;
            (status.role == Role::Leader)
                .then_some(())
                .ok_or(SubmitError::NotLeader { leader })
        };
        Ok(match self.router.route(&work, is_leader).await? {
            Routed::Local(()) => None,
            Routed::Remote(response) => Some(response),
        })
    }
}

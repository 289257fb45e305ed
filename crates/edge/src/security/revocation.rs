//! Ends a streaming response when the caller loses its permission, for example because its token is revoked or its role
//! is removed.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::response::Response;
use environment::{Clock, Instant};
use hyper::body::{Frame, SizeHint};

/// The minimum interval between permission checks.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Wraps a response of unknown length so that its body ends once `is_allowed` returns false.
pub(crate) fn while_allowed(
    response: Response,
    clock: Arc<dyn Clock>,
    is_allowed: impl Fn() -> bool + Send + 'static,
) -> Response {
    response.map(|body| {
        Body::new(WhileAllowed {
            body,
            last_checked: clock.now(),
            clock,
            is_allowed: Box::new(is_allowed),
        })
    })
}

struct WhileAllowed {
    body: Body,
    clock: Arc<dyn Clock>,
    last_checked: Instant,
    is_allowed: Box<dyn Fn() -> bool + Send>,
}

impl hyper::body::Body for WhileAllowed {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let now = self.clock.now();
        if now - self.last_checked >= RECHECK_INTERVAL {
            self.last_checked = now;
            if !(self.is_allowed)() {
                return Poll::Ready(None);
            }
        }
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

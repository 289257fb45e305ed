//! Detects a response that is sent before its request's body has been read, for example a 401 or 403.
//!
//! The server cannot tell where the next request on such a connection starts, so the response must say `Connection:
//! close`. hyper closes the connection, but may decide that after it has sent the response's head.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker, ready};

use axum::http::{Request, header};
use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};

/// The state of the current request's body on one HTTP/1 connection. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct UnreadBody(Arc<AtomicBool>);

impl UnreadBody {
    /// Begins to track the body of the connection's next request.
    pub fn track(&self, request: Request<Incoming>) -> Request<TrackedBody> {
        let is_unread = !request.body().is_end_stream();
        self.0.store(is_unread, Ordering::Relaxed);
        let awaits_continue = is_unread && request.headers().contains_key(header::EXPECT);
        request.map(|body| TrackedBody {
            body,
            unread: is_unread.then(|| self.clone()),
            awaits_continue,
        })
    }

    /// Returns whether part of the body has not been read from the connection.
    pub fn exists(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// A request body that reports its end to an [`UnreadBody`].
pub(crate) struct TrackedBody {
    body: Incoming,
    /// `None` after the body has ended or failed.
    unread: Option<UnreadBody>,
    /// Whether polling would send `100 Continue`.
    awaits_continue: bool,
}

impl Body for TrackedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        if matches!(frame, Some(Err(_))) {
            self.unread = None;
        } else if (frame.is_none() || self.body.is_end_stream())
            && let Some(unread) = self.unread.take()
        {
            unread.0.store(false, Ordering::Relaxed);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for TrackedBody {
    /// Discards what has already arrived, so that a small body that no handler reads does not end the connection.
    fn drop(&mut self) {
        let mut context = Context::from_waker(Waker::noop());
        while self.unread.is_some() && !self.awaits_continue {
            if Pin::new(&mut *self).poll_frame(&mut context).is_pending() {
                return;
            }
        }
    }
}

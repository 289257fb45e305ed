//! Reads a frame with a timeout that restarts whenever bytes arrive, so that a large frame can cross a slow link.

use std::io;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use environment::{Environment, TimedOut, timeout};
use tokio::io::{AsyncRead, ReadBuf};

use super::frames::{self, Frame};

/// Like [`frames::read`], but fails after a period of `limit` in which nothing has arrived.
pub async fn read_frame(
    environment: &Environment,
    stream: &mut (impl AsyncRead + Unpin),
    limit: Duration,
) -> Result<io::Result<Option<Frame>>, TimedOut> {
    let has_read = &AtomicBool::new(false);
    let mut observed = Observed { stream, has_read };
    let mut frame = pin!(frames::read(&mut observed));
    loop {
        let result = timeout(environment, limit, &mut frame).await;
        if result.is_ok() || !has_read.swap(false, Ordering::Relaxed) {
            return result;
        }
    }
}

struct Observed<'a, S> {
    stream: &'a mut S,
    has_read: &'a AtomicBool,
}

impl<S: AsyncRead + Unpin> AsyncRead for Observed<'_, S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut *self.stream).poll_read(context, buffer);
        self.has_read.fetch_or(polled.is_ready(), Ordering::Relaxed);
        polled
    }
}

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use environment::{BoxFuture, Environment, Stream};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::EdgeMetrics;

/// A connection that counts its bytes, and fails if the client stops reading for too long.
pub(crate) struct Counted {
    stream: Box<dyn Stream>,
    metrics: Arc<EdgeMetrics>,
    environment: Environment,
    stall_time_max: Duration,
    /// The stall timer, which runs while writes are blocked.
    stalled: Option<BoxFuture<'static, ()>>,
}

impl Counted {
    pub fn new(
        stream: Box<dyn Stream>,
        metrics: Arc<EdgeMetrics>,
        environment: Environment,
        stall_time_max: Duration,
    ) -> Counted {
        Counted {
            stream,
            metrics,
            environment,
            stall_time_max,
            stalled: None,
        }
    }

    /// Handles the result of a write. Any progress resets the stall timer.
    fn written(&mut self, context: &mut Context<'_>, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        let Poll::Ready(written) = written else {
            let clock = &self.environment.clock;
            let limit = self.stall_time_max;
            let stalled = self
                .stalled
                .get_or_insert_with(|| clock.sleep_until(clock.now() + limit));
            ready!(stalled.as_mut().poll(context));
            let reason = format!("the client read nothing for {limit:?}");
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, reason)));
        };
        self.stalled = None;
        let bytes = written?;
        self.metrics.sent_bytes.add(bytes as u64);
        Poll::Ready(Ok(bytes))
    }
}

impl AsyncRead for Counted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        let read = buffer.filled().len() - before;
        self.metrics.received_bytes.add(read as u64);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Counted {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.written(context, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        self.written(context, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

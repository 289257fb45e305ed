use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use environment::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The first byte of every TLS connection, which marks a handshake record (RFC 8446, section 5.1). No other protocol
/// that a node serves begins with this byte.
pub const TLS_FIRST_BYTE: u8 = 0x16;

/// A stream that returns some already consumed bytes again before it continues with the underlying stream.
pub struct PrefixedStream {
    prefix: Vec<u8>,
    /// The number of prefix bytes that have been returned.
    read: usize,
    stream: Box<dyn Stream>,
}

impl PrefixedStream {
    /// Creates a stream that returns the given bytes first.
    #[must_use]
    pub fn new(prefix: impl Into<Vec<u8>>, stream: Box<dyn Stream>) -> Self {
        PrefixedStream {
            prefix: prefix.into(),
            read: 0,
            stream,
        }
    }
}

impl AsyncRead for PrefixedStream {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.read < self.prefix.len() {
            let count = (self.prefix.len() - self.read).min(into.remaining());
            into.put_slice(&self.prefix[self.read..self.read + count]);
            self.read += count;
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.stream).poll_read(context, into)
    }
}

impl AsyncWrite for PrefixedStream {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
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

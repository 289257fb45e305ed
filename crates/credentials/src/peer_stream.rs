use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use environment::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::{Proof, TlsReloader};

/// A connection between two members that fails as soon as the cluster's security settings no longer allow it. Members
/// then reconnect immediately.
pub(crate) struct PeerStream {
    pub(crate) stream: Box<dyn Stream>,
    pub(crate) tls: Arc<TlsReloader>,
    /// The certificate that the caller presented. `None` for a plaintext connection.
    pub(crate) proof: Option<Proof>,
}

impl PeerStream {
    /// Fails if the caller's certificate is no longer accepted. Only reads check this, so earlier requests still get
    /// their responses.
    fn may_read(&self) -> io::Result<()> {
        match &self.proof {
            Some(proof) if !self.tls.accepts(proof) => Err(aborted("its certificate is no longer accepted")),
            Some(_) | None => Ok(()),
        }
    }

    /// Fails if the connection is plaintext and the cluster now requires TLS. Checking on writes is sufficient, because
    /// members write to each other constantly.
    fn may_write(&self) -> io::Result<()> {
        if self.proof.is_none() && self.tls.takes_tls_only() {
            Err(aborted("the cluster now requires TLS"))
        } else {
            Ok(())
        }
    }
}

fn aborted(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, reason)
}

impl AsyncRead for PeerStream {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.may_read()?;
        Pin::new(&mut self.stream).poll_read(context, into)
    }
}

impl AsyncWrite for PeerStream {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.may_write()?;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.may_write()?;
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

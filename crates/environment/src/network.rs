use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncWrite};

use crate::BoxFuture;

/// A connection: bytes in order, both ways.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Stream for T {}

/// A socket that accepts connections. Dropping it closes the socket.
pub trait Listener: Send + Sync {
    /// The address it really has (a port asked for as 0 is known here).
    fn local_addr(&self) -> SocketAddr;
    /// The next connection and its peer's address.
    fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Stream>, SocketAddr)>>;
}

/// A connection that was taken, with the names that the other side has proven to have.
pub type Welcomed = (Box<dyn Stream>, Option<Vec<String>>);

/// How connections are secured, as it counts for all nodes of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Security {
    /// Only connections that are.
    pub only_secured: bool,
    /// Certificates of authorities that are trusted beside those that a node knows itself, in DER.
    pub trusted: Vec<Vec<u8>>,
    /// SHA-256 of the certificates of those that are not, whatever it knows.
    pub distrusted: Vec<[u8; 32]>,
}

/// Sockets.
pub trait Network: Send + Sync {
    /// Listens at `address`, `HOST:PORT`; port 0 picks a free one.
    fn bind<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>>;
    /// Connects to `address`, `HOST:PORT`. Waits as long as the system does: callers set their own limit.
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>>;
    /// Takes a connection that came in from another node as this side wants it, and gives the names that the other side has proven to
    /// have; none: it has shown nothing, and need not.
    ///
    /// # Errors
    /// It did not show what it must.
    fn welcome(&self, stream: Box<dyn Stream>) -> BoxFuture<'_, io::Result<Welcomed>> {
        Box::pin(async { Ok((stream, None)) })
    }
    /// Changes whenever this side has another certificate, or trusts other authorities: connections that are kept for long are then made anew.
    fn certificate_number(&self) -> u64 {
        0
    }
    /// Secures connections in that way from now on.
    fn secure(&self, _security: &Security) {}
    /// Why this side, or somebody who has come to it lately, could not do with connections that are secured in that way; none: all could.
    fn stands_against(&self, security: &Security) -> Option<String> {
        let secures = security.only_secured || !security.distrusted.is_empty();
        secures.then(|| "it has no certificate: give it one (--ca and --certificate) and start it again".to_owned())
    }
    /// The token that whoever makes requests here shows with them, if any.
    fn token(&self) -> Option<Arc<str>> {
        None
    }
}

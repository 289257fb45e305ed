use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncWrite};

use crate::BoxFuture;

/// A connection: an ordered, bidirectional byte stream.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Stream for T {}

/// A new connection, with the peer's address and the local address.
pub type Incoming = (Box<dyn Stream>, SocketAddr, SocketAddr);

/// A socket that accepts connections. Dropping it closes the socket.
pub trait Listener: Send + Sync {
    /// Returns the bound address, including the actual port if port 0 was requested.
    fn local_addr(&self) -> SocketAddr;
    /// Accepts the next connection and returns it with the peer's address.
    fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Stream>, SocketAddr)>>;
    /// Like [`Listener::accept`], but also returns the address that the peer connected to. It differs from the bound
    /// address if that is a wildcard address.
    fn accept_with_local(&self) -> BoxFuture<'_, io::Result<Incoming>> {
        Box::pin(async move {
            let (stream, peer) = self.accept().await?;
            Ok((stream, peer, self.local_addr()))
        })
    }
}

/// An accepted connection, with the peer's verified names if it has authenticated.
pub type AcceptedConnection = (Box<dyn Stream>, Option<Vec<String>>);

/// Cluster-wide TLS settings.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Security {
    /// Whether TLS is required for all connections.
    pub only_secured: bool,
    /// DER-encoded CA certificates to trust in addition to those configured on the node.
    pub trusted: Vec<Vec<u8>>,
    /// SHA-256 fingerprints of CA certificates to reject, even if they are configured on the node.
    pub distrusted: Vec<[u8; 32]>,
    /// SHA-256 hashes of the public keys whose certificates are revoked.
    pub revoked_keys: BTreeSet<[u8; 32]>,
}

/// The properties that identify a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateSummary {
    /// The principal or node for which the certificate was issued.
    pub name: String,
    /// The SHA-256 fingerprint, in hexadecimal.
    pub fingerprint: String,
    /// The SHA-256 hash of the public key.
    pub key: [u8; 32],
    /// The end of the validity period, in milliseconds since the Unix epoch.
    pub expires_ms: u64,
}

/// Access to the network.
pub trait Network: Send + Sync {
    /// Listens on `address`, given as `HOST:PORT`. Port 0 selects a free port.
    fn bind<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>>;
    /// Connects to `address`, given as `HOST:PORT`. Only the operating system's timeout applies, so callers should set
    /// their own.
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>>;
    /// Returns the sockets that `address`, given as `HOST:PORT`, stands for. By default, the host must be an IP address.
    fn resolve<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        Box::pin(async move { Ok(vec![address.parse().map_err(io::Error::other)?]) })
    }
    /// Connects to one of the sockets that `address` resolves to. TLS verifies the certificate against `address`.
    fn connect_resolved<'a>(
        &'a self,
        _address: &'a str,
        socket: SocketAddr,
    ) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        Box::pin(async move { self.connect(&socket.to_string()).await })
    }
    /// Performs the server side of the handshake on a connection from another node. Returns the connection and the
    /// peer's verified names, or `None` for the names if the peer did not authenticate and was not required to.
    ///
    /// # Errors
    /// Fails if the peer does not present the required credentials.
    fn welcome(&self, stream: Box<dyn Stream>) -> BoxFuture<'_, io::Result<AcceptedConnection>> {
        Box::pin(async { Ok((stream, None)) })
    }
    /// Returns a number that changes whenever the local certificate or the trusted CAs change. Long-lived connections
    /// are reestablished when it changes.
    fn certificate_number(&self) -> u64 {
        0
    }
    /// Returns the certificate that this process presents to its peers, if it has one.
    fn own_certificate(&self) -> Option<CertificateSummary> {
        None
    }
    /// Applies `security` to future connections.
    fn secure(&self, _security: &Security) {}
    /// Returns the reason why this node, or a peer or client that recently connected to it, could not operate under
    /// `security`. Returns `None` if all of them could.
    fn stands_against(&self, security: &Security) -> Option<String> {
        let secures = security.only_secured || !security.distrusted.is_empty();
        secures.then(|| "it has no certificate: restart it with --ca and --certificate".to_owned())
    }
    /// Returns the token, if any, that clients on this network send with their requests.
    fn token(&self) -> Option<Arc<str>> {
        None
    }
}

//! A network that applies credentials: outgoing connections use TLS, and clients can obtain the token to present on
//! them.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use environment::{AcceptedConnection, BoxFuture, Clock, Environment, Instant, Listener, Network, Security, Stream};
use parking_lot::Mutex;

use crate::peer_stream::PeerStream;
use crate::tls_reloader::host_of;
use crate::{Accepted, Purpose, TlsReloader, TokenFile};

/// The time for which TLS is not attempted again with an address that did not support it.
const PLAINTEXT_CACHE_TTL: Duration = Duration::from_secs(10);
/// The maximum number of addresses that are cached as not supporting TLS.
const PLAINTEXT_ADDRESSES_MAX: usize = 256;

/// Whether a connection may be made without TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Plaintext {
    /// Plaintext connections are never allowed.
    Refused,
    /// Plaintext is allowed if the remote side does not support TLS, so that members can get their certificates one at
    /// a time.
    Accepted,
}

enum Token {
    Fixed(Arc<str>),
    File(TokenFile),
}

/// A [`Network`] that adds TLS and a token to another network.
pub struct SecureNetwork {
    inner: Arc<dyn Network>,
    tls: Option<Arc<TlsReloader>>,
    plaintext: Plaintext,
    token: Option<Token>,
    clock: Arc<dyn Clock>,
    /// The addresses that did not support TLS, with the time at which that was observed.
    plaintext_addresses: Mutex<BTreeMap<String, Instant>>,
}

impl SecureNetwork {
    /// Returns a copy of the environment whose network authenticates with the given certificates and token.
    #[must_use]
    pub fn around(
        environment: Environment,
        tls: Option<Arc<TlsReloader>>,
        plaintext: Plaintext,
        token: Option<Arc<str>>,
    ) -> Environment {
        SecureNetwork::wrap(environment, tls, plaintext, token.map(Token::Fixed))
    }

    /// Like [`SecureNetwork::around`], but each new connection uses the token that the file contains at that time.
    #[must_use]
    pub fn with_token_file(
        environment: Environment,
        tls: Option<Arc<TlsReloader>>,
        plaintext: Plaintext,
        token: TokenFile,
    ) -> Environment {
        SecureNetwork::wrap(environment, tls, plaintext, Some(Token::File(token)))
    }

    fn wrap(
        environment: Environment,
        tls: Option<Arc<TlsReloader>>,
        plaintext: Plaintext,
        token: Option<Token>,
    ) -> Environment {
        let network = SecureNetwork {
            inner: environment.network.clone(),
            tls,
            plaintext,
            token,
            clock: environment.clock.clone(),
            plaintext_addresses: Mutex::default(),
        };
        Environment {
            network: Arc::new(network),
            ..environment
        }
    }

    /// Connects to `target`, and verifies its certificate against `address`.
    async fn connect_securely(&self, address: &str, target: &str) -> io::Result<Box<dyn Stream>> {
        let Some(tls) = &self.tls else {
            if self.token.is_some() && !is_loopback(address) {
                let reason = "a token requires TLS unless the node is on this machine: pass the certificate of the node's \
                     certificate authority with --ca";
                return Err(io::Error::new(io::ErrorKind::PermissionDenied, reason));
            }
            return self.inner.connect(target).await;
        };
        if self.plaintext() == Plaintext::Refused || !self.is_known_plaintext(target) {
            let stream = self.inner.connect(target).await?;
            match tls.connect(stream, address).await {
                Err(error) if self.plaintext() == Plaintext::Accepted && indicates_plaintext(&error) => {
                    // A node that has crashed during the handshake refuses this connection, and is not remembered.
                    let stream = self.inner.connect(target).await?;
                    self.remember(target);
                    return Ok(while_allowed(tls, stream));
                }
                connected => return connected,
            }
        }
        Ok(while_allowed(tls, self.inner.connect(target).await?))
    }

    async fn accept_peer(&self, stream: Box<dyn Stream>) -> io::Result<AcceptedConnection> {
        let refused = |reason: &str| io::Error::new(io::ErrorKind::PermissionDenied, reason);
        let Some(tls) = &self.tls else {
            return Ok((stream, None));
        };
        let Accepted {
            stream,
            is_secure,
            certificate,
            proof,
        } = tls.take(stream, Purpose::Nodes).await?;
        if !is_secure {
            return match self.plaintext() {
                Plaintext::Accepted => Ok((while_allowed(tls, stream), None)),
                Plaintext::Refused => Err(refused(
                    "it does not speak TLS, which this node requires of all members",
                )),
            };
        }
        let certificate = certificate.ok_or_else(|| refused("it presented no certificate"))?;
        tls.peer_names()
            .admit(&certificate)
            .map_err(|reason| refused(&reason))?;
        let (tls, names) = (tls.clone(), certificate.names().cloned().collect());
        Ok((Box::new(PeerStream { stream, tls, proof }), Some(names)))
    }

    /// Returns whether plaintext connections are currently allowed.
    fn plaintext(&self) -> Plaintext {
        match &self.tls {
            Some(tls) if tls.takes_tls_only() => Plaintext::Refused,
            Some(_) | None => self.plaintext,
        }
    }

    fn is_known_plaintext(&self, address: &str) -> bool {
        let since = self.plaintext_addresses.lock().get(address).copied();
        since.is_some_and(|since| self.clock.now() - since < PLAINTEXT_CACHE_TTL)
    }

    fn remember(&self, address: &str) {
        let now = self.clock.now();
        let mut addresses = self.plaintext_addresses.lock();
        addresses.retain(|_, since| now - *since < PLAINTEXT_CACHE_TTL);
        if addresses.len() < PLAINTEXT_ADDRESSES_MAX {
            addresses.insert(address.to_owned(), now);
        }
    }
}

/// Wraps a plaintext connection so that it fails as soon as the cluster requires TLS.
fn while_allowed(tls: &Arc<TlsReloader>, stream: Box<dyn Stream>) -> Box<dyn Stream> {
    let (tls, proof) = (tls.clone(), None);
    Box::new(PeerStream { stream, tls, proof })
}

/// Returns whether a handshake error indicates that the remote side does not support TLS: it sent something else, or
/// closed the connection.
fn indicates_plaintext(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, InvalidData, UnexpectedEof};
    let kind = error.kind();
    matches!(
        kind,
        BrokenPipe | ConnectionAborted | ConnectionReset | InvalidData | UnexpectedEof
    )
}

pub(crate) fn is_loopback(address: &str) -> bool {
    let host = host_of(address);
    let address: Option<IpAddr> = host.parse().ok();
    host.eq_ignore_ascii_case("localhost") || address.is_some_and(|address| address.to_canonical().is_loopback())
}

impl Network for SecureNetwork {
    fn bind<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        self.inner.bind(address)
    }

    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        Box::pin(self.connect_securely(address, address))
    }

    fn resolve<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        self.inner.resolve(address)
    }

    fn connect_resolved<'a>(
        &'a self,
        address: &'a str,
        socket: SocketAddr,
    ) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        Box::pin(async move { self.connect_securely(address, &socket.to_string()).await })
    }

    fn welcome(&self, stream: Box<dyn Stream>) -> BoxFuture<'_, io::Result<AcceptedConnection>> {
        Box::pin(self.accept_peer(stream))
    }

    fn certificate_number(&self) -> u64 {
        self.tls.as_ref().map_or(0, |tls| tls.reloaded_generation())
    }

    fn own_certificate(&self) -> Option<environment::CertificateSummary> {
        Some(self.tls.as_ref()?.own()?.summary())
    }

    fn secure(&self, security: &Security) {
        if let Some(tls) = &self.tls {
            tls.secure(security);
        }
    }

    fn stands_against(&self, security: &Security) -> Option<String> {
        match &self.tls {
            Some(tls) => tls.stands_against(security),
            None => self.inner.stands_against(security),
        }
    }

    fn token(&self) -> Option<Arc<str>> {
        self.token.as_ref().map(|token| match token {
            Token::Fixed(token) => token.clone(),
            Token::File(file) => file.token(),
        })
    }
}

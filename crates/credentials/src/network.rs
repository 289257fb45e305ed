//! The network as somebody with credentials has it: every connection that is made speaks TLS, and whoever makes requests on it finds the
//! token to show.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use environment::{BoxFuture, Clock, Environment, Listener, Moment, Network, Security, Stream, Welcomed};
use parking_lot::Mutex;

use crate::guarded::Guarded;
use crate::keeper::host_of;
use crate::{Accepted, Keeper, Purpose};

/// For so long whoever does not speak TLS is not asked for it again.
const PLAINTEXT_REMEMBERED: Duration = Duration::from_secs(10);
/// So many of them are remembered.
const PLAINTEXT_ADDRESSES_MAX: usize = 256;

/// Whether a connection may be made without TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Plaintext {
    /// Never.
    Refused,
    /// Where the other side does not speak it: members get their certificates one after the other.
    Accepted,
}

/// See the module.
pub struct SecureNetwork {
    inner: Arc<dyn Network>,
    keeper: Option<Arc<Keeper>>,
    plaintext: Plaintext,
    token: Option<Arc<str>>,
    clock: Arc<dyn Clock>,
    /// Who did not speak TLS, and when.
    without: Mutex<BTreeMap<String, Moment>>,
}

impl SecureNetwork {
    /// The same environment, on whose network this side shows who it is.
    #[must_use]
    pub fn around(
        environment: Environment,
        keeper: Option<Arc<Keeper>>,
        plaintext: Plaintext,
        token: Option<Arc<str>>,
    ) -> Environment {
        let network = SecureNetwork {
            inner: environment.network.clone(),
            keeper,
            plaintext,
            token,
            clock: environment.clock.clone(),
            without: Mutex::default(),
        };
        Environment {
            network: Arc::new(network),
            ..environment
        }
    }

    async fn secured(&self, address: &str) -> io::Result<Box<dyn Stream>> {
        let Some(keeper) = &self.keeper else {
            if self.token.is_some() && !is_loopback(address) {
                let why = "a token is sent over TLS only, unless the node is on this machine: name the authority of its certificate with --ca";
                return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
            }
            return self.inner.connect(address).await;
        };
        if self.plaintext() == Plaintext::Accepted && self.speaks_none(address) {
            return self
                .inner
                .connect(address)
                .await
                .map(|stream| self.while_allowed(stream));
        }
        let stream = self.inner.connect(address).await?;
        match keeper.connect(stream, address).await {
            Err(error) if self.plaintext() == Plaintext::Accepted && is_without(&error) => {
                self.remember(address);
                self.inner
                    .connect(address)
                    .await
                    .map(|stream| self.while_allowed(stream))
            }
            connected => connected,
        }
    }

    async fn take(&self, stream: Box<dyn Stream>) -> io::Result<Welcomed> {
        let refused = |why: &str| io::Error::new(io::ErrorKind::PermissionDenied, why);
        let Some(keeper) = &self.keeper else {
            return Ok((stream, None));
        };
        let Accepted {
            stream,
            is_secure,
            certificate,
            proof,
        } = keeper.take(stream, Purpose::Nodes).await?;
        if !is_secure {
            return match self.plaintext() {
                Plaintext::Accepted => Ok((self.while_allowed(stream), None)),
                Plaintext::Refused => Err(refused("it does not speak TLS, and this node takes no other member")),
            };
        }
        let certificate = certificate.ok_or_else(|| refused("it has shown no certificate"))?;
        keeper.peer_names().admit(&certificate).map_err(|why| refused(&why))?;
        let (keeper, names) = (keeper.clone(), certificate.names().cloned().collect());
        Ok((Box::new(Guarded { stream, keeper, proof }), Some(names)))
    }

    /// Whether a connection may do without TLS now.
    fn plaintext(&self) -> Plaintext {
        match &self.keeper {
            Some(keeper) if keeper.takes_tls_only() => Plaintext::Refused,
            Some(_) | None => self.plaintext,
        }
    }

    /// A connection without TLS, which ends once the cluster takes no such one any more.
    fn while_allowed(&self, stream: Box<dyn Stream>) -> Box<dyn Stream> {
        match self.keeper.clone() {
            Some(keeper) => Box::new(Guarded {
                stream,
                keeper,
                proof: None,
            }),
            None => stream,
        }
    }

    fn speaks_none(&self, address: &str) -> bool {
        let since = self.without.lock().get(address).copied();
        since.is_some_and(|since| self.clock.now() - since < PLAINTEXT_REMEMBERED)
    }

    fn remember(&self, address: &str) {
        let now = self.clock.now();
        let mut without = self.without.lock();
        without.retain(|_, since| now - *since < PLAINTEXT_REMEMBERED);
        if without.len() < PLAINTEXT_ADDRESSES_MAX {
            without.insert(address.to_owned(), now);
        }
    }
}

/// Whether the other side has answered a handshake with something else, or by hanging up.
fn is_without(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, InvalidData, UnexpectedEof};
    let kind = error.kind();
    matches!(
        kind,
        BrokenPipe | ConnectionAborted | ConnectionReset | InvalidData | UnexpectedEof
    )
}

fn is_loopback(address: &str) -> bool {
    let host = host_of(address);
    let address: Option<IpAddr> = host.parse().ok();
    host.eq_ignore_ascii_case("localhost") || address.is_some_and(|address| address.to_canonical().is_loopback())
}

impl Network for SecureNetwork {
    fn bind<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        self.inner.bind(address)
    }

    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        Box::pin(self.secured(address))
    }

    fn welcome(&self, stream: Box<dyn Stream>) -> BoxFuture<'_, io::Result<Welcomed>> {
        Box::pin(self.take(stream))
    }

    fn certificate_number(&self) -> u64 {
        self.keeper.as_ref().map_or(0, |keeper| keeper.generation())
    }

    fn secure(&self, security: &Security) {
        if let Some(keeper) = &self.keeper {
            keeper.secure(security);
        }
    }

    fn stands_against(&self, security: &Security) -> Option<String> {
        match &self.keeper {
            Some(keeper) => keeper.stands_against(security),
            None => self.inner.stands_against(security),
        }
    }

    fn token(&self) -> Option<Arc<str>> {
        self.token.clone()
    }
}

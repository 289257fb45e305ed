//! The nodes behind a configured join address. A DNS name can stand for several.

use std::io;
use std::net::SocketAddr;

use environment::{Environment, Stream, timeout};

use super::frames::{Hello, Welcome};
use crate::limits::PEER_CONNECT_TIMEOUT;

/// Maximum number of nodes that are contacted for one name.
const SEEDS_PER_NAME_MAX: usize = 32;

/// One of the sockets to which a configured address resolves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Seed {
    /// The configured `HOST:PORT`, against which the node's certificate is verified.
    pub address: String,
    pub socket: SocketAddr,
}

impl Seed {
    /// Resolves `address` to one or more seeds, in a stable order.
    ///
    /// # Errors
    /// Fails if the name has no address, or if the lookup fails or times out.
    pub async fn resolve(environment: &Environment, address: &str) -> io::Result<Vec<Seed>> {
        let resolved = timeout(environment, PEER_CONNECT_TIMEOUT, environment.network.resolve(address)).await;
        let mut sockets =
            resolved.map_err(|_| io::Error::new(io::ErrorKind::TimedOut, "the DNS lookup timed out"))??;
        sockets.sort();
        sockets.dedup();
        sockets.truncate(SEEDS_PER_NAME_MAX);
        if sockets.is_empty() {
            return Err(io::Error::new(io::ErrorKind::NotFound, "the name has no address"));
        }
        let seed = |socket| Seed {
            address: address.to_owned(),
            socket,
        };
        Ok(sockets.into_iter().map(seed).collect())
    }

    /// Connects to the seed and performs the handshake.
    pub async fn connect(&self, environment: &Environment, hello: &Hello) -> io::Result<(Box<dyn Stream>, Welcome)> {
        let connecting = environment.network.connect_resolved(&self.address, self.socket);
        super::open(environment, &self.address, connecting, hello).await
    }
}

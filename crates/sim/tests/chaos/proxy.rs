//! TCP proxies in front of the nodes. Each node advertises its proxies' ports as its own, so that the test can cut,
//! stall and reset links.
//!
//! Network namespaces are not used: they need privileges that developer machines and most CI systems lack, they leak
//! when a test is killed, and they cannot reset a single connection. A proxy reads the first frame of each connection,
//! so it knows the calling peer and can cut one direction only. It also avoids reusing ports: a restarted node binds
//! any free port, and the proxy forwards to it. A proxy cannot drop a packet in the middle of a stream, but TCP would
//! retransmit that anyway.

use std::sync::Arc;

use environment::{Environment, Stream};
use futures::{FutureExt, select_biased};
use machine::log::codec;
use machine::log::codec::{Codec, Reader};
use machine::{ClusterId, NodeId};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::links::{Caller, Flow, LinkWatcher, Links};

/// The port of a node to which a proxy forwards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Port {
    Peer,
    /// HTTP and the client protocol.
    Http,
}

/// A proxy for one port. It listens until the runtime shuts down.
pub struct Proxy {
    address: String,
    upstream: Arc<Upstream>,
}

struct Upstream {
    node: usize,
    port: Port,
    links: Arc<Links>,
    environment: Environment,
    /// The node's current address, or `None` while it is not running.
    target: Mutex<Option<String>>,
}

const BUFFER_BYTES: usize = 64 << 10;
/// The length of the magic bytes before the first peer frame.
const MAGIC_BYTES: usize = 8;
/// The length of a frame header: length, checksum, kind and id.
const FRAME_HEADER_BYTES: usize = 17;
/// An upper bound on the size of a hello frame.
const HELLO_BYTES_MAX: usize = 4096;

impl Proxy {
    pub async fn start(node: usize, port: Port, links: Arc<Links>, environment: Environment) -> std::io::Result<Proxy> {
        let listener = environment.network.bind("127.0.0.1:0").await?;
        let address = listener.local_addr().to_string();
        let behind = Arc::new(Upstream {
            node,
            port,
            links,
            environment: environment.clone(),
            target: Mutex::new(None),
        });
        let accepting = behind.clone();
        environment.spawn("proxy", async move {
            while let Ok((stream, _)) = listener.accept().await {
                let behind = accepting.clone();
                let forwarding = async move { behind.forward(stream).await.unwrap_or(()) };
                accepting.environment.spawn("proxied connection", forwarding);
            }
        });
        Ok(Proxy {
            address,
            upstream: behind,
        })
    }

    /// Returns the address that the node must advertise.
    pub fn address(&self) -> &str {
        &self.address
    }

    pub fn set_target(&self, target: Option<String>) {
        *self.upstream.target.lock() = target;
    }
}

impl Upstream {
    /// Forwards one connection until it closes. A failure on either side closes both.
    async fn forward(&self, mut caller: Box<dyn Stream>) -> std::io::Result<()> {
        let (from, first) = match self.port {
            Port::Peer => read_hello(&mut caller).await?,
            Port::Http => (Caller::Client, Vec::new()),
        };
        let mut link = self.links.watch(from, self.node);
        if link.now().flow == Flow::Cut {
            return Ok(());
        }
        let Some(target) = self.target.lock().clone() else {
            return Ok(());
        };
        let node = self.environment.network.connect(&target).await?;
        let (from_caller, to_caller) = tokio::io::split(caller);
        let (from_node, to_node) = tokio::io::split(node);
        let requests = pump(first, from_caller, to_node, link.clone());
        let responses = pump(Vec::new(), from_node, to_caller, link);
        // If one direction fails, the other is cancelled.
        futures::future::try_join(requests, responses).await.map(|_| ())
    }
}

/// Reads the hello frame of a peer connection. Returns the caller that it names, and the bytes that were read.
async fn read_hello(stream: &mut (impl AsyncRead + Unpin)) -> std::io::Result<(Caller, Vec<u8>)> {
    let mut first = vec![0; MAGIC_BYTES + 4];
    stream.read_exact(&mut first).await?;
    let little_endian = first[MAGIC_BYTES..].iter().rev();
    let length = little_endian.fold(0, |sum, byte| (sum << 8) | usize::from(*byte));
    let begin = first.len();
    first.resize(begin + length.min(HELLO_BYTES_MAX), 0);
    stream.read_exact(&mut first[begin..]).await?;
    let body = first.get(MAGIC_BYTES + FRAME_HEADER_BYTES..).unwrap_or_default();
    // Node ids are assigned in start order, beginning at 1.
    let number = sender_of(body)
        .ok()
        .and_then(|NodeId(id)| usize::try_from(id).ok()?.checked_sub(1));
    Ok((number.map_or(Caller::Joiner, Caller::Node), first))
}

fn sender_of(hello: &[u8]) -> Result<NodeId, codec::Error> {
    let mut reader = Reader::new(hello);
    let _versions = (u16::decode(&mut reader)?, u16::decode(&mut reader)?);
    ClusterId::decode(&mut reader)?;
    NodeId::decode(&mut reader)
}

/// Copies bytes in one direction, subject to the state of the link.
async fn pump(
    mut waiting: Vec<u8>,
    mut read: impl AsyncRead + Unpin,
    mut write: impl AsyncWrite + Unpin,
    mut link: LinkWatcher,
) -> std::io::Result<()> {
    let initial_resets = link.now().resets;
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let now = link.now();
        if now.flow == Flow::Cut || now.resets != initial_resets {
            return Err(std::io::ErrorKind::ConnectionReset.into());
        }
        if now.flow == Flow::Stalled {
            link.changed().await;
            continue;
        }
        if waiting.is_empty() {
            let count = select_biased! {
                () = link.changed().fuse() => continue,
                count = read.read(&mut buffer).fuse() => count?,
            };
            if count == 0 {
                return write.shutdown().await;
            }
            waiting.extend_from_slice(&buffer[..count]);
            continue;
        }
        select_biased! {
            () = link.changed().fuse() => {}
            // Unwritten bytes stay in the buffer. A cancelled write has written nothing.
            written = write.write(&waiting).fuse() => {
                waiting.drain(..written?);
            }
        }
    }
}

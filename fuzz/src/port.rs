//! Fuzz targets for the client port. They run the real edge on in-memory connections, backed by the fake cluster from
//! its tests.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use client::wire::frames::{self, FromServer};
use edge::{Edge, EdgeOptions};
use environment::{BoxFuture, Environment, Listener, Network, Stream, timeout};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc;

use crate::fake::Fake;

/// The time to wait for a response. A timeout is needed because a response that follows a stream never ends.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(5);

static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_current_thread().enable_all().build().expect("a runtime"));

/// An environment without a network, because fuzzed requests can contain addresses that must never be contacted.
pub static ENVIRONMENT: LazyLock<Environment> = LazyLock::new(|| {
    let _within = RUNTIME.enter();
    Environment {
        network: Arc::new(NoNetwork),
        ..environment::real::environment()
    }
});

/// Set by the panic hook, because the runtime catches panics in tasks.
static PANICKED: AtomicBool = AtomicBool::new(false);

/// Sends an HTTP request. The input consists of the method and target, header lines, an empty line and the body. The
/// HTTP version and content length are added.
pub fn http(bytes: &[u8]) {
    let end = bytes.windows(2).position(|pair| pair == b"\n\n");
    let (head, body) = end.map_or((bytes, &[][..]), |end| (&bytes[..end], &bytes[end + 2..]));
    let (line, headers) = head.split_at(head.iter().position(|byte| *byte == b'\n').unwrap_or(head.len()));
    let own = format!(
        " HTTP/1.1\nhost: localhost\nconnection: close\ncontent-length: {}",
        body.len()
    );
    send(&[line, own.as_bytes(), headers, b"\n\n", body].concat(), false);
}

/// Parses client protocol frames, both as a node and as a client.
pub fn client_frames(bytes: &[u8]) {
    send(&[frames::MAGIC, bytes].concat(), true);
    let mut buffer = bytes.into();
    while let Ok(Some(frame)) = frames::decode(&mut buffer) {
        let _ = FromServer::decode(&frame);
    }
}

fn send(bytes: &[u8], then_hang_up: bool) {
    static PORT: LazyLock<Mutex<Port>> = LazyLock::new(|| Mutex::new(Port::open()));
    let port = PORT.lock();
    std::mem::swap(&mut *port.cluster.state.lock(), &mut *Fake::leading().state.lock());
    let (mut ours, theirs) = tokio::io::duplex(1 << 20);
    port.connections.send(theirs).expect("the edge listens");
    let exchange = async {
        ours.write_all(bytes).await?;
        if then_hang_up {
            ours.shutdown().await?;
        }
        ours.read_to_end(&mut Vec::new()).await
    };
    let _ = RUNTIME.block_on(async { timeout(&ENVIRONMENT, RESPONSE_TIMEOUT, exchange).await });
    assert!(!PANICKED.swap(false, Ordering::Relaxed), "a task has panicked");
}

struct Port {
    cluster: Arc<Fake>,
    connections: mpsc::UnboundedSender<DuplexStream>,
}

impl Port {
    fn open() -> Port {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            PANICKED.store(true, Ordering::Relaxed);
            before(panic);
        }));
        let _within = RUNTIME.enter();
        let (connections, incoming) = mpsc::unbounded_channel();
        let (cluster, listener) = (Fake::leading(), Box::new(InMemory(incoming.into())));
        Edge::serve(ENVIRONMENT.clone(), listener, cluster.clone(), EdgeOptions::default());
        Port { cluster, connections }
    }
}

struct InMemory(tokio::sync::Mutex<mpsc::UnboundedReceiver<DuplexStream>>);

impl Listener for InMemory {
    fn local_addr(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, 0).into()
    }

    fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Stream>, SocketAddr)>> {
        Box::pin(async {
            let stream = self.0.lock().await.recv().await.ok_or(io::ErrorKind::NotConnected)?;
            Ok((Box::new(stream) as Box<dyn Stream>, self.local_addr()))
        })
    }
}

struct NoNetwork;

impl Network for NoNetwork {
    fn bind<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async { Err(io::ErrorKind::NetworkDown.into()) })
    }

    fn connect<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        Box::pin(async { Err(io::ErrorKind::NetworkDown.into()) })
    }
}

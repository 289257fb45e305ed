//! A temporary listener for the peer port of a starting node. It rejects all connections, and detects whether the node
//! has connected to itself.

use std::convert::Infallible;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use environment::channel::Semaphore;
use environment::{Environment, Listener, Stream, timeout};
use futures::future::{Either, select};
use machine::{ClusterId, NodeId};

use super::frames::{self, Hello, Kind};
use super::handshake::{read_hello, refuse};
use crate::limits::{PEER_CONNECTIONS_MAX, PEER_HELLO_TIMEOUT};

/// The rejection message that callers receive.
const REFUSAL: &str = "this node is starting and does not accept requests yet: retry, or use another node";
/// Delay after a failed accept.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Occupies the peer port while a starting node calls other nodes.
#[derive(Clone)]
pub struct StartupListener {
    environment: Environment,
    mark: String,
    called_itself: Arc<AtomicBool>,
}

impl StartupListener {
    /// Creates the listener for the node with the given nonce.
    pub fn new(environment: &Environment, nonce: u64) -> StartupListener {
        StartupListener {
            environment: environment.clone(),
            mark: format!("starting-{nonce:016x}"),
            called_itself: Arc::default(),
        }
    }

    /// Returns a hello without a cluster or node id. Instead of an address, it contains a marker by which the node
    /// recognizes its own connections.
    pub fn hello(&self) -> Hello {
        Hello {
            peer_address: self.mark.clone(),
            ..Hello::new(ClusterId(0), NodeId(0))
        }
    }

    /// Returns the identity of the node at `address`, if it accepts a handshake. Rejects incoming connections meanwhile.
    pub async fn identify(&self, listener: &dyn Listener, address: &str) -> Option<frames::Welcome> {
        let hello = self.hello();
        let connecting = super::connect(&self.environment, address, &hello);
        let (_, welcome) = self.reject_during(listener, connecting).await.ok()?;
        Some(welcome)
    }

    /// Returns whether this node has received its own hello.
    pub fn called_itself(&self) -> bool {
        self.called_itself.load(Ordering::Acquire)
    }

    /// Runs `work`, and rejects all connections to `listener` until it completes.
    pub async fn reject_during<T>(&self, listener: &dyn Listener, work: impl Future<Output = T>) -> T {
        let refusing = self.refuse_all(listener);
        futures::pin_mut!(work, refusing);
        match select(work, refusing).await {
            Either::Left((done, _)) => done,
            Either::Right((never, _)) => match never {},
        }
    }

    async fn refuse_all(&self, listener: &dyn Listener) -> Infallible {
        let permits = Arc::new(Semaphore::new(PEER_CONNECTIONS_MAX));
        loop {
            let permit = permits.clone().acquire_owned().await;
            let Ok((stream, _)) = listener.accept().await else {
                self.environment.sleep(ACCEPT_PAUSE).await;
                continue;
            };
            let this = self.clone();
            self.environment.spawn("caller refused", async move {
                // Ignore errors, because the caller will retry.
                timeout(&this.environment, PEER_HELLO_TIMEOUT, this.refuse_one(stream))
                    .await
                    .ok();
                drop(permit);
            });
        }
    }

    async fn refuse_one(&self, stream: Box<dyn Stream>) -> io::Result<()> {
        let (mut stream, _) = self.environment.network.welcome(stream).await?;
        let hello = read_hello(&mut stream).await?;
        if hello.node == NodeId(0) && hello.peer_address == self.mark {
            self.called_itself.store(true, Ordering::Release);
        }
        refuse(&mut stream, Kind::Refusal, REFUSAL).await
    }
}

#[cfg(test)]
mod tests {
    use environment::real;

    use super::*;
    use crate::peer::connect;

    #[tokio::test]
    async fn rejects_callers_and_detects_self_connection() {
        let environment = real::environment();
        let listener = environment.network.bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().to_string();
        let (here, other) = (
            StartupListener::new(&environment, 7),
            StartupListener::new(&environment, 8),
        );
        for (caller, itself) in [(&other, false), (&here, true)] {
            let hello = caller.hello();
            let called = here.reject_during(&*listener, connect(&environment, &address, &hello));
            let error = called.await.err().expect("it is refused");
            assert!(error.to_string().contains(REFUSAL), "{error}");
            assert_eq!(here.called_itself(), itself);
        }
    }
}

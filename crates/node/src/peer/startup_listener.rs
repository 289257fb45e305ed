//! A temporary listener for the peer port of a starting node. It rejects all connections. On a node without data, it also
//! reports that node's status, and records the members that call. A node that awaits a repair still serves its intact data.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use environment::channel::Semaphore;
use environment::{BoxFuture, Environment, Listener, Stream, timeout};
use futures::future::{Either, select};
use machine::limits::{ADDRESS_BYTES_MAX, NODES_MAX};
use machine::log::codec::Codec;
use machine::{ClusterId, NodeId};
use parking_lot::Mutex;

use super::empty_node::{EMPTY_CALLER, EmptyNode};
use super::frames::{self, Frame, Hello, Kind, Starting};
use super::handshake::read_hello;
use crate::limits::{PEER_CONNECTIONS_MAX, PEER_HELLO_TIMEOUT, SNAPSHOT_CHUNK_TIMEOUT, SNAPSHOT_CREATE_TIMEOUT};

/// Delay after a failed accept.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The service of a node that waits for its own repair.
pub trait RepairReads: Send + Sync {
    /// Returns whether a caller is a member. `names` are those of its certificate.
    fn admits(&self, hello: &Hello, names: Option<&[String]>) -> bool;
    /// Responds to a [`Kind::RepairRead`].
    fn read(&self, request: Bytes) -> BoxFuture<'_, Result<Vec<u8>, String>>;
}

/// Occupies the peer port while a starting node calls other nodes.
#[derive(Clone)]
pub struct StartupListener {
    environment: Environment,
    /// `None` if the node has data.
    status: Arc<Mutex<Option<EmptyNode>>>,
    /// The peer addresses of the members of any cluster that have called.
    member_callers: Arc<Mutex<BTreeSet<String>>>,
    repair_reads: Option<Arc<dyn RepairReads>>,
}

impl StartupListener {
    /// Creates the listener for a node that has data.
    pub fn new(environment: &Environment) -> StartupListener {
        StartupListener {
            environment: environment.clone(),
            status: Arc::default(),
            member_callers: Arc::default(),
            repair_reads: None,
        }
    }

    /// Keeps the connections of members open after the refusal, for `repair_reads`.
    pub fn serving(self, repair_reads: Option<Arc<dyn RepairReads>>) -> StartupListener {
        StartupListener { repair_reads, ..self }
    }

    /// Creates the listener for a node without data.
    pub fn of_empty_node(environment: &Environment, status: EmptyNode) -> StartupListener {
        StartupListener {
            status: Arc::new(Mutex::new(Some(status))),
            ..StartupListener::new(environment)
        }
    }

    /// Sets the [`EmptyNode::nominee`] that callers receive.
    pub fn nominate(&self, nominee: Option<u64>) {
        if let Some(status) = &mut *self.status.lock() {
            status.nominee = nominee;
        }
    }

    /// Returns the peer addresses of the members of any cluster that have called.
    pub fn member_callers(&self) -> Vec<String> {
        self.member_callers.lock().iter().cloned().collect()
    }

    /// Removes an address from [`StartupListener::member_callers`].
    pub fn forget_caller(&self, address: &str) {
        self.member_callers.lock().remove(address);
    }

    /// Returns the identity of the node at `address`, if it accepts a handshake. Rejects incoming connections meanwhile.
    pub async fn identify(&self, listener: &dyn Listener, address: &str) -> Option<frames::Welcome> {
        let hello = Hello::new(ClusterId(0), NodeId(0));
        let connecting = super::connect(&self.environment, address, &hello);
        let (_, welcome) = self.reject_during(listener, connecting).await.ok()?;
        Some(welcome)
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
                if let Ok(Ok(Some(stream))) =
                    timeout(&this.environment, PEER_HELLO_TIMEOUT, this.refuse_one(stream)).await
                {
                    this.serve_repair(stream).await;
                }
                drop(permit);
            });
        }
    }

    /// Returns the connection if the caller may send repair reads.
    async fn refuse_one(&self, stream: Box<dyn Stream>) -> io::Result<Option<Box<dyn Stream>>> {
        let (mut stream, names) = self.environment.network.welcome(stream).await?;
        let hello = read_hello(&mut stream).await?;
        self.record_member(&hello);
        let status = self.status.lock().clone();
        match status.filter(|_| hello.peer_address == EMPTY_CALLER) {
            Some(status) => frames::write(&mut stream, &Frame::new(Kind::Response, 0, status.to_bytes())).await?,
            None => frames::write(&mut stream, &Starting::refusal()).await?,
        }
        let is_admitted = self
            .repair_reads
            .as_ref()
            .is_some_and(|it| it.admits(&hello, names.as_deref()));
        Ok(is_admitted.then_some(stream))
    }

    async fn serve_repair(&self, mut stream: Box<dyn Stream>) -> Option<()> {
        let reads = self.repair_reads.as_ref()?;
        loop {
            let request = super::idle::read_frame(&self.environment, &mut stream, SNAPSHOT_CHUNK_TIMEOUT).await;
            let request = request.ok()?.ok()?.filter(|frame| frame.kind == Kind::RepairRead)?;
            let response = match reads.read(request.body).await {
                Ok(body) => Frame::new(Kind::Response, request.id, body),
                Err(reason) => Frame::new(Kind::Failed, request.id, reason),
            };
            let written = timeout(
                &self.environment,
                SNAPSHOT_CREATE_TIMEOUT,
                frames::write(&mut stream, &response),
            )
            .await;
            written.ok()?.ok()?;
        }
    }

    fn record_member(&self, hello: &Hello) {
        let mut callers = self.member_callers.lock();
        let has_address = (1..=ADDRESS_BYTES_MAX).contains(&hello.peer_address.len());
        if hello.cluster != ClusterId(0) && has_address && callers.len() < NODES_MAX {
            callers.insert(hello.peer_address.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use environment::real;

    use super::*;
    use crate::peer::connect;

    async fn call(here: &StartupListener, cluster: u64, peer_address: &str) -> io::Error {
        let listener = here.environment.network.bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().to_string();
        let hello = Hello {
            peer_address: peer_address.to_owned(),
            ..Hello::new(ClusterId(cluster), NodeId(cluster))
        };
        let called = here.reject_during(&*listener, connect(&here.environment, &address, &hello));
        called.await.err().expect("it is refused")
    }

    #[tokio::test]
    async fn node_with_data_never_responds_as_empty() {
        let here = StartupListener::new(&real::environment());
        assert!(Starting::is_cause_of(&call(&here, 0, EMPTY_CALLER).await));
    }

    #[tokio::test]
    async fn empty_node_reports_status_and_records_members() {
        let status = EmptyNode {
            instance: 7,
            founders: vec!["a:1".to_owned()],
            nominee: Some(8),
        };
        let here = StartupListener::of_empty_node(&real::environment(), status.clone());
        assert_eq!(EmptyNode::of(&call(&here, 0, EMPTY_CALLER).await), Some(status));
        // A joining node of release 0.2.0 does not understand the status.
        assert!(Starting::is_cause_of(&call(&here, 0, "starting-01").await));
        assert!(Starting::is_cause_of(&call(&here, 5, "b:1").await));
        assert_eq!(here.member_callers(), ["b:1"]);
    }
}

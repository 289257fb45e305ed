//! The server side of the peer protocol. It performs the handshake on each connection and then handles its calls.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use environment::channel::{Semaphore, mpsc};
use environment::metrics::LogThrottle;
use environment::{HostLimit, HostPermit, Listener, Stream, timeout};
use machine::log::codec::{Codec, Reader};
use machine::{ClusterId, Level, NodeId, Pending, RegisterNode};
use tokio::io::{AsyncRead, AsyncWriteExt, BufReader};
use tracing::{debug, warn};

use crate::limits::{PEER_CALLS_MAX, PEER_CONNECTIONS_MAX, PEER_HANDSHAKES_MAX, PEER_HELLO_TIMEOUT, PEER_INPUT_BYTES};
use crate::peer::Peers;
use crate::peer::frames::CallFailure;
use crate::peer::frames::{self, Frame, Hello, Kind, VERSION_MAX, VERSION_MIN, Welcome};
use crate::peer::handshake::{invalid, read_hello, refuse};
use crate::raft::PeerService;
use crate::state::applied_state::AppliedState;

/// Minimum interval between log messages about failed connections, which any host can cause.
const LOG_INTERVAL: Duration = Duration::from_secs(1);
/// The message for a caller whose certificate is rejected. The details are only logged.
const CERTIFICATE_REJECTED: &str = "this node rejected the caller's certificate: see this node's log for the reason";

/// A caller that has completed the handshake.
struct ConnectedPeer {
    hello: Hello,
    /// The names in the caller's certificate, if it presented one.
    names: Option<Vec<String>>,
}

/// The handler for calls other than Raft's.
pub trait Calls: Send + Sync {
    /// Handles a call from the node `caller`. An error means that nothing was done, and its message is sent to the
    /// caller.
    fn handle_call(&self, caller: NodeId, kind: Kind, body: Bytes) -> Pending<'_, Result<Vec<u8>, CallFailure>>;
}

/// The server for the peer port.
#[derive(Clone)]
pub struct Server {
    /// This node's identity, against which each hello is checked.
    pub peers: Peers,
    /// The handler for Raft calls.
    pub raft: PeerService,
    /// The handler for all other calls.
    pub calls: Arc<dyn Calls>,
    /// The source of the stop signal, which is closed when the node stops.
    pub stop: Arc<AppliedState>,
}

impl Server {
    /// Accepts connections until the node stops.
    pub async fn run(self, listener: Box<dyn Listener>) {
        let environment = self.peers.environment().clone();
        let permits = Arc::new(Semaphore::new(PEER_CONNECTIONS_MAX));
        let (handshakes, throttle) = (
            HostLimit::new(PEER_HANDSHAKES_MAX),
            Arc::new(LogThrottle::every(LOG_INTERVAL)),
        );
        loop {
            // The semaphore is never closed, so a permit becomes available as soon as a connection ends.
            let Ok(slot) = permits.clone().acquire_owned().await else {
                return;
            };
            let accepted = {
                let (accept, stop) = (listener.accept(), self.stop.stop.closed());
                futures::pin_mut!(accept, stop);
                match futures::future::select(accept, stop).await {
                    futures::future::Either::Left((accepted, _)) => accepted,
                    futures::future::Either::Right(_) => return,
                }
            };
            match accepted {
                Ok((stream, from)) => {
                    let (server, throttle, permit) = (self.clone(), throttle.clone(), handshakes.take(from.ip()));
                    environment.spawn("peer connection", async move {
                        let (connection, stop) = (server.connection(stream, permit), server.stop.stop.closed());
                        futures::pin_mut!(connection, stop);
                        if let futures::future::Either::Left((Err(error), _)) =
                            futures::future::select(connection, stop).await
                        {
                            server.log_connection_error(from, &error, &throttle);
                        }
                        drop(slot);
                    });
                }
                Err(error) => {
                    warn!(%error, "could not accept a connection on the peer port");
                    environment.sleep(Duration::from_millis(50)).await;
                }
            }
        }
    }

    fn log_connection_error(&self, from: SocketAddr, error: &io::Error, throttle: &LogThrottle) {
        if error.kind() == io::ErrorKind::StorageFull {
            // The leader retries continuously, and a full disk is logged where it is detected.
            debug!(%from, %error, "a connection on the peer port ended");
        } else if let Some(also) = throttle.happened(self.peers.environment().clock.now()) {
            warn!(%from, %error, also_since_the_last_line = also, "a connection on the peer port ended");
        }
    }

    async fn connection(&self, stream: Box<dyn Stream>, handshakes: Option<HostPermit>) -> io::Result<()> {
        let handshakes =
            handshakes.ok_or_else(|| invalid("the host has too many connections with incomplete handshakes"))?;
        let peer = timeout(
            self.peers.environment(),
            PEER_HELLO_TIMEOUT,
            self.accept_handshake(stream),
        )
        .await;
        let (stream, peer) = peer.map_err(|_| invalid("the handshake timed out"))??;
        drop(handshakes);
        let hello = &peer.hello;
        debug!(node = %hello.node, "a peer is connected");
        self.peers.record_hello(hello);
        self.peers.connected(hello);
        let served = self.serve(stream, &peer).await;
        self.peers.disconnected(hello.node);
        self.raft.connection_closed(hello.node, self.peers.environment());
        served
    }

    async fn serve(&self, stream: Box<dyn Stream>, caller: &ConnectedPeer) -> io::Result<()> {
        let (read, write) = tokio::io::split(stream);
        let mut read = BufReader::with_capacity(PEER_INPUT_BYTES, read);
        match frames::read(&mut read).await? {
            Some(first) if first.kind == Kind::AppendStream => self.raft.append_stream(first, read, write).await,
            Some(first) => self.serve_calls(caller, first, read, write).await,
            None => Ok(()),
        }
    }

    async fn accept_handshake(&self, stream: Box<dyn Stream>) -> io::Result<(Box<dyn Stream>, ConnectedPeer)> {
        let (mut stream, names) = self.peers.environment().network.welcome(stream).await?;
        let hello = read_hello(&mut stream).await?;
        if let Some(names) = &names
            && let Some(refusal) = self.peers.caller_certificate_mismatch(&hello, names)
        {
            refuse(&mut stream, Kind::Refusal, CERTIFICATE_REJECTED).await?;
            return Err(invalid(&refusal));
        }
        if let Some((kind, refusal)) = self.refusal(&hello) {
            refuse(&mut stream, kind, &refusal).await?;
            return Err(invalid(&refusal));
        }
        let version = hello.version_max.min(VERSION_MAX);
        let welcome = Welcome {
            version,
            cluster: self.peers.cluster(),
            node: self.peers.node(),
        };
        frames::write(
            &mut stream,
            &Frame {
                kind: Kind::Welcome,
                id: 0,
                body: welcome.to_bytes().into(),
            },
        )
        .await?;
        Ok((stream, ConnectedPeer { hello, names }))
    }

    fn refusal(&self, hello: &Hello) -> Option<(Kind, String)> {
        if hello.version_min > VERSION_MAX || hello.version_max < VERSION_MIN {
            let refusal = format!(
                "this node supports versions {VERSION_MIN} to {VERSION_MAX} of the peer protocol, but the caller \
                     supports {} to {}: run binaries that have a version in common",
                hello.version_min, hello.version_max
            );
            return Some((Kind::Refusal, refusal));
        }
        if hello.cluster == self.peers.cluster()
            && let Some(reason) = self.peers.removal_reason(hello.node)
        {
            // The first release does not support `Kind::Dismissal`.
            let kind = if hello.level_max > Level(1) {
                Kind::Dismissal
            } else {
                Kind::Refusal
            };
            return Some((kind, reason));
        }
        // A node that is about to join has no cluster yet.
        let is_foreign = hello.cluster != ClusterId(0) && hello.cluster != self.peers.cluster();
        is_foreign.then(|| {
            let refusal = format!(
                "this node belongs to cluster {:x}, but the caller belongs to cluster {:x}",
                self.peers.cluster().0,
                hello.cluster.0
            );
            (Kind::Refusal, refusal)
        })
    }

    /// Returns an error message if a join request uses a name that does not match the caller's certificate.
    fn join_certificate_mismatch(&self, caller: &ConnectedPeer, frame: &Frame) -> Option<String> {
        let names = caller.names.as_ref().filter(|_| frame.kind == Kind::Join)?;
        let request = RegisterNode::decode(&mut Reader::new(&frame.body)).ok()?;
        self.peers
            .certificate_mismatch(&request.name, &request.peer_address, names)
    }

    async fn serve_calls(
        &self,
        peer: &ConnectedPeer,
        first: Frame,
        mut read: impl AsyncRead + Unpin,
        mut write: tokio::io::WriteHalf<Box<dyn Stream>>,
    ) -> io::Result<()> {
        let (responses, mut outgoing) = mpsc::channel::<Frame>(PEER_CALLS_MAX);
        self.peers.environment().spawn("peer responses", async move {
            let mut out = BytesMut::new();
            while let Some(frame) = outgoing.recv().await {
                frames::put(&frame, &mut out);
                while let Ok(frame) = outgoing.try_recv() {
                    frames::put(&frame, &mut out);
                }
                if write.write_all(&out).await.is_err() || write.flush().await.is_err() {
                    return;
                }
                out.clear();
            }
            write.shutdown().await.ok();
        });
        let permits = Arc::new(Semaphore::new(PEER_CALLS_MAX));
        let (caller, mut next) = (peer.hello.node, Some(first));
        while let Some(frame) = next {
            if self.peers.removal_reason(caller).is_some() {
                // Close the connection. The node learns of its removal in its next handshake.
                return Ok(());
            }
            if let Some(reason) = self.join_certificate_mismatch(peer, &frame) {
                let (kind, body) = (Kind::Failed, Bytes::from(CERTIFICATE_REJECTED));
                responses.send(Frame { kind, body, ..frame }).await.ok();
                return Err(invalid(&reason));
            }
            let Ok(slot) = permits.clone().acquire_owned().await else {
                return Ok(());
            };
            let (server, responses) = (self.clone(), responses.clone());
            self.peers.environment().spawn("peer call", async move {
                let response = server.dispatch(caller, frame).await;
                // The caller may have disconnected.
                responses.send(response).await.ok();
                drop(slot);
            });
            next = frames::read(&mut read).await?;
        }
        Ok(())
    }

    async fn dispatch(&self, caller: NodeId, frame: Frame) -> Frame {
        let responded = match frame.kind {
            Kind::Append | Kind::Vote | Kind::PreVote | Kind::TransferLeader => {
                self.raft.handle_call(frame.kind, frame.body).await
            }
            Kind::ReadIndex
            | Kind::Propose
            | Kind::Join
            | Kind::Submit
            | Kind::Control
            | Kind::Batch
            | Kind::BatchNext
            | Kind::MayLead
            | Kind::FaultTolerance
            | Kind::LastStored
            | Kind::SubmitTimed
            | Kind::SnapshotOffer
            | Kind::SnapshotHeader
            | Kind::SnapshotRead
            | Kind::LogEnd
            | Kind::LeaderAddress
            | Kind::Clock
            | Kind::AddressBook => self.calls.handle_call(caller, frame.kind, frame.body).await,
            Kind::Hello
            | Kind::Welcome
            | Kind::Refusal
            | Kind::Dismissal
            | Kind::AppendStream
            | Kind::Response
            | Kind::Failed => Err(CallFailure::new("a frame of this kind is not a valid request")),
        };
        match responded {
            Ok(body) => Frame {
                kind: Kind::Response,
                id: frame.id,
                body: body.into(),
            },
            Err(failure) => Frame {
                kind: Kind::Failed,
                id: frame.id,
                body: failure.to_string().into(),
            },
        }
    }
}

//! The server side of the peer protocol. It performs the handshake on each connection and then handles its calls.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use environment::channel::{Semaphore, mpsc};
use environment::metrics::LogThrottle;
use environment::{HostLimit, HostPermit, Listener, Stream, timeout};
use futures::future::{Either, select};
use machine::log::codec::{Codec, Reader};
use machine::{Catalog, ClusterId, Feature, Level, NodeId, RegisterNode};
use tokio::io::{AsyncRead, AsyncWriteExt, BufReader};
use tracing::{debug, warn};

use super::peer_calls::PeerCallHandler;
use crate::limits::{PEER_CALLS_MAX, PEER_CONNECTIONS_MAX, PEER_HANDSHAKES_MAX, PEER_HELLO_TIMEOUT, PEER_INPUT_BYTES};
use crate::peer::Peers;
use crate::peer::dismissal::Dismissed;
use crate::peer::frames::{self, Frame, Hello, Kind, VERSION_MAX, VERSION_MIN, Welcome};
use crate::peer::frames::{CallFailure, invalid};
use crate::peer::handshake::{read_hello, refuse};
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

/// The server for the peer port.
#[derive(Clone)]
pub struct Server {
    /// This node's identity, against which each hello is checked.
    pub peers: Peers,
    /// The handler for Raft calls.
    pub raft: PeerService,
    /// The handler for all other calls.
    pub calls: Arc<PeerCallHandler>,
    /// The source of the stop signal, which is closed when the node stops.
    pub stop: Arc<AppliedState>,
}

impl Server {
    /// Accepts connections until the node stops.
    pub async fn run(self, listener: Box<dyn Listener>) {
        let environment = self.peers.environment().clone();
        let permits = Arc::new(Semaphore::new(PEER_CONNECTIONS_MAX));
        let handshakes = HostLimit::new(PEER_HANDSHAKES_MAX);
        let throttle = Arc::new(LogThrottle::every(LOG_INTERVAL));
        loop {
            // The semaphore is never closed, so a permit becomes available as soon as a connection ends.
            let Ok(slot) = permits.clone().acquire_owned().await else {
                return;
            };
            let accepted = {
                let (accept, stop) = (listener.accept(), self.stop.stop.closed());
                futures::pin_mut!(accept, stop);
                match select(accept, stop).await {
                    Either::Left((accepted, _)) => accepted,
                    Either::Right(_) => return,
                }
            };
            match accepted {
                Ok((stream, from)) => {
                    let (server, throttle, permit) = (self.clone(), throttle.clone(), handshakes.take(from.ip()));
                    environment.spawn("peer connection", async move {
                        let (connection, stop) = (server.connection(stream, permit), server.stop.stop.closed());
                        futures::pin_mut!(connection, stop);
                        if let Either::Left((Err(error), _)) = select(connection, stop).await {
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
        let is_fenced = error.get_ref().is_some_and(|cause| cause.is::<CallFailure>());
        if is_fenced || error.kind() == io::ErrorKind::StorageFull {
            // The leader retries continuously, and a full disk or a promise is logged where it occurs.
            debug!(%from, %error, "a connection on the peer port ended");
        } else if let Some(also) = throttle.happened(self.peers.environment().clock.now()) {
            warn!(%from, %error, also_since_the_last_line = also, "a connection on the peer port ended");
        }
    }

    async fn connection(&self, stream: Box<dyn Stream>, handshakes: Option<HostPermit>) -> io::Result<()> {
        let handshakes =
            handshakes.ok_or_else(|| invalid("the host has too many connections with incomplete handshakes"))?;
        let handshake = self.accept_handshake(stream);
        let peer = timeout(self.peers.environment(), PEER_HELLO_TIMEOUT, handshake).await;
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
        if let Some(dismissed) = self.dismissal(&hello) {
            frames::write(&mut stream, &dismissed.to_frame()).await?;
            return Err(invalid(&dismissed.reason));
        }
        if let Some((kind, refusal)) = self.refusal(&hello) {
            refuse(&mut stream, kind, &refusal).await?;
            return Err(invalid(&refusal));
        }
        let welcome = Welcome {
            version: hello.version_max.min(VERSION_MAX),
            cluster: self.peers.cluster(),
            node: self.peers.node(),
        };
        frames::write(&mut stream, &Frame::new(Kind::Welcome, 0, welcome.to_bytes())).await?;
        Ok((stream, ConnectedPeer { hello, names }))
    }

    /// Returns the reason for the caller's removal. A standby that has missed a promotion cannot tell whether that has undone it.
    fn removal_reason(&self, hello: &Hello) -> Option<String> {
        let reason = self.calls.promoter.removal_reason(hello.node)?;
        let has_missed_promotion = hello.era > self.raft.fence().era() && self.peers.is_standby(self.peers.node());
        (!has_missed_promotion).then_some(reason)
    }

    /// Returns the response to a former member, unless it runs the first release, which knows only a refusal.
    fn dismissal(&self, hello: &Hello) -> Option<Dismissed> {
        let reason = self.removal_reason(hello);
        let reason = reason.filter(|_| hello.cluster == self.peers.cluster() && hello.level_max > Level(1))?;
        let notice = self.peers.supersession(hello.node);
        Some(match notice.filter(|_| hello.level_max >= Feature::Standbys.level()) {
            Some(notice) => Dismissed::superseded(notice),
            None => Dismissed {
                reason,
                era: self.raft.fence().era(),
                supersession: None,
            },
        })
    }

    /// Returns whether a call would let one of the old voters learn a term of a promotion that is not committed yet, or would
    /// replace this standby's log.
    fn is_fenced(&self, caller: NodeId, kind: Kind) -> bool {
        if !matches!(kind, Kind::PreVote | Kind::LogEnd | Kind::SnapshotOffer) {
            return false;
        }
        let catalog = self.stop.catalog();
        let is_outsider = is_outsider(&catalog, caller, kind, self.raft.fence().follows(caller));
        let is_pending = self.raft.fence().era() > self.calls.promoter.applied_era();
        // A promoted standby can apply its own removal before the promotion that undoes it.
        let me = self.peers.node();
        is_outsider && is_pending && (catalog.is_standby(me) || catalog.was_removed(me))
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
            && let Some(reason) = self.removal_reason(hello)
        {
            return Some((Kind::Refusal, reason));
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
            if frames::write_queued(&mut write, &mut outgoing).await.is_ok() {
                write.shutdown().await.ok();
            }
        });
        let permits = Arc::new(Semaphore::new(PEER_CALLS_MAX));
        let certified: Arc<[String]> = peer.names.clone().unwrap_or_default().into();
        let (caller, mut next) = (peer.hello.node, Some(first));
        while let Some(frame) = next {
            if self.removal_reason(&peer.hello).is_some() {
                // Close the connection. The node learns of its removal in its next handshake.
                return Ok(());
            }
            if let Some(reason) = self.join_certificate_mismatch(peer, &frame) {
                let rejection = Frame::new(Kind::Failed, frame.id, CERTIFICATE_REJECTED);
                responses.send(rejection).await.ok();
                return Err(invalid(&reason));
            }
            let Ok(slot) = permits.clone().acquire_owned().await else {
                return Ok(());
            };
            let (server, responses, certified) = (self.clone(), responses.clone(), certified.clone());
            self.peers.environment().spawn("peer call", async move {
                let response = server.dispatch(caller, &certified, frame).await;
                // The caller may have disconnected.
                responses.send(response).await.ok();
                drop(slot);
            });
            next = frames::read(&mut read).await?;
        }
        Ok(())
    }

    async fn dispatch(&self, caller: NodeId, certified: &[String], frame: Frame) -> Frame {
        let responded = match frame.kind {
            kind if self.is_fenced(caller, kind) => Err(CallFailure::new("this standby is being promoted")),
            Kind::Append | Kind::Vote | Kind::PreVote | Kind::TransferLeader => {
                self.raft.handle_call(frame.kind, frame.body).await
            }
            _ => self.calls.handle_call(caller, certified, frame.kind, frame.body).await,
        };
        match responded {
            Ok(body) if matches!(frame.kind, Kind::SnapshotRead | Kind::SnapshotFileRead) => self
                .peers
                .compress_for(caller, Frame::new(Kind::Response, frame.id, body)),
            Ok(body) => Frame::new(Kind::Response, frame.id, body),
            Err(failure) => Frame::new(Kind::Failed, frame.id, failure.to_string()),
        }
    }
}

/// Returns whether a standby must take a caller for a node of the old region.
fn is_outsider(catalog: &Catalog, caller: NodeId, kind: Kind, is_followed: bool) -> bool {
    match kind {
        // An old leader can be a node that this one does not know yet.
        Kind::SnapshotOffer => !is_followed,
        _ => catalog.cluster.nodes.contains_key(&caller) && !catalog.is_with_standbys(caller),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_node_may_offer_a_snapshot_only_as_leader() {
        let is_outsider = |is_followed| is_outsider(&Catalog::default(), NodeId(9), Kind::SnapshotOffer, is_followed);
        assert!(is_outsider(false) && !is_outsider(true));
    }
}

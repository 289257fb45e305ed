//! An RPC client for one peer. It multiplexes calls over one connection, which is opened on demand and reopened if it
//! is lost.
//!
//! A separate task opens the connection, so the attempt continues even if the call that started it times out. A
//! connection that is merely slow is retained. After a period of silence or a certificate change, a second connection
//! is opened, and replaces the first once it is ready.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use environment::channel::{mpsc, oneshot};
use environment::{Instant, Stream, timeout};
use machine::NodeId;
use parking_lot::Mutex;
use tokio::io::{AsyncWriteExt, BufReader};

use super::Peers;
use super::frames::{self, Frame, Kind};
use crate::limits::{
    PEER_CALLS_MAX, PEER_CONNECT_RETRY, PEER_INPUT_BYTES, PEER_RENEWAL, PEER_SILENCE, PEER_SILENCE_MAX,
};

/// An error from a peer call.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The request was never sent.
    #[error("the peer cannot be reached: {0}")]
    Unreachable(io::Error),
    /// The request was sent, but the response was lost. The request may have been executed.
    #[error("the connection to the peer was lost before it responded")]
    Lost,
    /// The call timed out. The request may have been executed.
    #[error("the peer did not respond within {} ms", .0.as_millis())]
    Slow(Duration),
    /// The peer rejected the request without executing it.
    #[error("the peer returned an error: {0}")]
    Failed(String),
}

/// An RPC client for one peer. Clones share the connection.
#[derive(Clone)]
pub struct Caller {
    peers: Peers,
    target: NodeId,
    fallback_address: String,
    link: Arc<Mutex<Link>>,
}

/// The connection state for one peer.
#[derive(Default)]
struct Link {
    connection: Option<Connection>,
    /// Calls that are waiting for a connection.
    waiting: Vec<oneshot::Sender<Result<Connection, Failed>>>,
    /// Number of connection attempts in progress, and the start time of the latest.
    attempts: usize,
    attempted: Instant,
    /// Time without a response after which the next connection will be considered unresponsive.
    silence_timeout: Duration,
    /// The [`environment::Network::certificate_number`] at the last attempt.
    certificate: u64,
}

/// A cloneable connection error, which is sent to every waiting call.
type Failed = (io::ErrorKind, String);

/// A pool with one RPC client per peer. Clones share the pool.
#[derive(Clone)]
pub struct Callers {
    peers: Peers,
    all: Arc<Mutex<BTreeMap<NodeId, Caller>>>,
}

impl Callers {
    /// Creates an empty pool.
    pub fn new(peers: Peers) -> Callers {
        let all = Arc::default();
        Callers { peers, all }
    }

    /// Returns the peers' addresses and this node's identity.
    pub fn peers(&self) -> &Peers {
        &self.peers
    }

    /// Returns the client for `target`. It uses the registered address, or the given fallback if there is none.
    pub fn to(&self, target: NodeId, fallback_address: &str) -> Caller {
        let mut all = self.all.lock();
        let caller = all
            .get(&target)
            .filter(|caller| caller.fallback_address == fallback_address || fallback_address.is_empty());
        if let Some(caller) = caller {
            return caller.clone();
        }
        let caller = Caller {
            peers: self.peers.clone(),
            target,
            fallback_address: fallback_address.to_owned(),
            link: Arc::default(),
        };
        all.insert(target, caller.clone());
        caller
    }
}

impl Caller {
    /// Sends a request and waits up to `limit` for the response.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn call(&self, kind: Kind, body: Vec<u8>, limit: Duration) -> Result<Bytes, Error> {
        let response = timeout(self.peers.environment(), limit, self.exchange(kind, body.into())).await;
        response.unwrap_or(Err(Error::Slow(limit)))
    }

    async fn exchange(&self, kind: Kind, body: Bytes) -> Result<Bytes, Error> {
        let connection = self.connection().await.map_err(Error::Unreachable)?;
        let refused = || Error::Unreachable(io::ErrorKind::NotConnected.into());
        let (id, wait) = connection.register_call(self.now()).ok_or_else(refused)?;
        let frame = Frame { kind, id, body };
        connection.frames.send(frame).await.map_err(|_| refused())?;
        let response = wait.await.map_err(|_| Error::Lost)?;
        match response.kind {
            Kind::Response => Ok(response.body),
            _ => Err(Error::Failed(String::from_utf8_lossy(&response.body).into_owned())),
        }
    }

    fn now(&self) -> Instant {
        self.peers.environment().clock.now()
    }

    async fn connection(&self) -> io::Result<Connection> {
        let (silent, wait) = {
            let mut link = self.link.lock();
            let open = link.connection.clone().filter(Connection::is_open);
            link.silence_timeout = match &open {
                None => PEER_SILENCE,
                Some(connection) if self.is_outdated(connection, &link) => PEER_SILENCE,
                Some(connection) => match self.is_silent(connection) {
                    None => return Ok(connection.clone()),
                    Some(silence_timeout) => silence_timeout,
                },
            };
            let (connected, wait) = oneshot::channel();
            link.waiting.retain(|waiting| !waiting.is_closed());
            link.waiting.push(connected);
            self.attempt(&mut link);
            (open, wait)
        };
        let connected = async {
            match wait.await {
                Ok(connected) => connected.map_err(|(kind, text)| io::Error::new(kind, text)),
                Err(_) => Err(io::ErrorKind::NotConnected.into()),
            }
        };
        match silent {
            None => connected.await,
            Some(silent) => {
                let renewed = timeout(self.peers.environment(), PEER_RENEWAL, connected).await;
                Ok(renewed.ok().and_then(Result::ok).unwrap_or(silent))
            }
        }
    }

    /// Returns whether to reconnect with the current certificate. The peer closes a connection whose certificate it no
    /// longer accepts, which would lose the calls in progress.
    fn is_outdated(&self, connection: &Connection, link: &Link) -> bool {
        let certificate = self.peers.environment().network.certificate_number();
        connection.certificate != certificate
            && (link.certificate != certificate || self.now() - link.attempted > PEER_SILENCE_MAX)
    }

    /// If `connection` has been silent for too long, returns the silence timeout for its replacement.
    fn is_silent(&self, connection: &Connection) -> Option<Duration> {
        let waiting = connection.waiting.lock();
        let waiting = waiting.as_ref()?;
        let silence = self.now() - waiting.silent_since?;
        let too_long = silence > self.peers.environment().pace.stretch(connection.silence_timeout);
        too_long.then(|| {
            if waiting.has_response {
                PEER_SILENCE
            } else {
                (connection.silence_timeout * 2).min(PEER_SILENCE_MAX)
            }
        })
    }

    /// Starts a connection attempt, unless one started very recently.
    fn attempt(&self, link: &mut Link) {
        let environment = self.peers.environment();
        let now = environment.clock.now();
        if link.attempts > 0 && now - link.attempted < environment.pace.stretch(PEER_CONNECT_RETRY) {
            return;
        }
        link.attempts += 1;
        link.attempted = now;
        link.certificate = environment.network.certificate_number();
        let (caller, certificate) = (self.clone(), link.certificate);
        environment.spawn_essential("peer connect", async move {
            let connected = caller.peers.connect(caller.target, &caller.fallback_address).await;
            caller.attempted(connected, certificate);
        });
    }

    fn attempted(&self, connected: io::Result<Box<dyn Stream>>, certificate: u64) {
        let mut link = self.link.lock();
        link.attempts -= 1;
        let outcome = match connected {
            Ok(stream) => {
                let connection = Connection::start(&self.peers, stream, link.silence_timeout, certificate);
                link.connection = Some(connection.clone());
                Ok(connection)
            }
            // Another attempt may still succeed.
            Err(_) if link.attempts > 0 => return,
            Err(error) => Err((error.kind(), error.to_string())),
        };
        for waiting in link.waiting.drain(..) {
            // The call may have been cancelled.
            waiting.send(outcome.clone()).ok();
        }
    }
}

#[derive(Clone)]
struct Connection {
    frames: mpsc::Sender<Frame>,
    /// `None` after the connection has closed.
    waiting: Arc<Mutex<Option<Waiting>>>,
    /// Time without a response after which another connection is tried.
    silence_timeout: Duration,
    /// See [`Link::certificate`].
    certificate: u64,
}

/// Calls that are waiting for a response.
#[derive(Default)]
struct Waiting {
    callers: BTreeMap<u64, oneshot::Sender<Frame>>,
    next_id: u64,
    /// Time of the first request since the last response.
    silent_since: Option<Instant>,
    /// Whether any response has arrived on this connection.
    has_response: bool,
}

impl Connection {
    fn start(peers: &Peers, stream: Box<dyn Stream>, silence_timeout: Duration, certificate: u64) -> Connection {
        let (read, mut write) = tokio::io::split(stream);
        let mut read = BufReader::with_capacity(PEER_INPUT_BYTES, read);
        let (frames, mut outgoing) = mpsc::channel::<Frame>(PEER_CALLS_MAX);
        let waiting = Arc::new(Mutex::new(Some(Waiting::default())));
        let connection = Connection {
            frames,
            waiting: waiting.clone(),
            silence_timeout,
            certificate,
        };
        peers.environment().spawn("peer calls, out", async move {
            // After a failed write, the reader fails the pending calls.
            frames::write_queued(&mut write, &mut outgoing).await.ok();
            write.shutdown().await.ok();
        });
        peers.environment().spawn("peer calls, in", async move {
            while let Ok(Some(frame)) = frames::read(&mut read).await {
                let caller = waiting.lock().as_mut().and_then(|waiting| waiting.complete(frame.id));
                if let Some(caller) = caller {
                    caller.send(frame).ok();
                }
            }
            // Dropping the senders fails the pending calls with `Error::Lost`.
            waiting.lock().take();
        });
        connection
    }

    fn is_open(&self) -> bool {
        self.waiting.lock().is_some()
    }

    /// Registers a call, and returns its id and the receiver for its response. Returns `None` if too many calls are
    /// pending or the connection is closed.
    fn register_call(&self, now: Instant) -> Option<(u64, oneshot::Receiver<Frame>)> {
        let mut waiting = self.waiting.lock();
        let waiting = waiting.as_mut()?;
        if waiting.callers.len() >= PEER_CALLS_MAX {
            // Remove calls that have timed out.
            waiting.callers.retain(|_, caller| !caller.is_closed());
        }
        if waiting.callers.len() >= PEER_CALLS_MAX {
            return None;
        }
        let (response, wait) = oneshot::channel();
        let id = waiting.next_id;
        waiting.next_id += 1;
        waiting.callers.insert(id, response);
        waiting.silent_since.get_or_insert(now);
        Some((id, wait))
    }
}

impl Waiting {
    fn complete(&mut self, id: u64) -> Option<oneshot::Sender<Frame>> {
        (self.silent_since, self.has_response) = (None, true);
        self.callers.remove(&id)
    }
}

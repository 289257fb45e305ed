//! Calls to one peer: many at once over one connection, which is made when needed and made anew when lost.
//!
//! A connection is made by a task of its own: however short a call's time is, the next one finds the connection. One whose
//! answers are merely slow stays. After a silence, or with a new certificate, another one is tried beside it, and takes its place once it is there.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use environment::channel::{mpsc, oneshot};
use environment::{Moment, Stream, timeout};
use machine::NodeId;
use parking_lot::Mutex;
use tokio::io::{AsyncWriteExt, BufReader};

use super::Peers;
use super::frames::{self, Frame, Kind};
use crate::limits::{
    PEER_CALLS_MAX, PEER_CONNECT_AGAIN, PEER_INPUT_BYTES, PEER_RENEWAL, PEER_SILENCE, PEER_SILENCE_MAX,
};

/// Why a call has no answer.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It was never sent.
    #[error("the peer cannot be reached: {0}")]
    Unreachable(io::Error),
    /// It was sent, and the answer was lost: it may have been carried out.
    #[error("the connection to the peer was lost before its answer came")]
    Lost,
    /// No answer within the time allowed: it may have been carried out.
    #[error("the peer did not answer within {} ms", .0.as_millis())]
    Slow(Duration),
    /// The peer answered that it cannot, and did nothing.
    #[error("the peer answered: {0}")]
    Failed(String),
}

/// Calls to one peer. Clones share its connection.
#[derive(Clone)]
pub struct Caller {
    peers: Peers,
    target: NodeId,
    otherwise: String,
    line: Arc<Mutex<Line>>,
}

/// The way to one peer.
#[derive(Default)]
struct Line {
    connection: Option<Connection>,
    /// Those who wait for one.
    waiting: Vec<oneshot::Sender<Result<Connection, Failed>>>,
    /// Attempts to connect that are under way, and when the last one began.
    attempts: usize,
    attempted: Moment,
    /// For how long the next connection may be silent.
    patience: Duration,
    /// See [`environment::Network::certificate_number`], as of the last attempt.
    certificate: u64,
}

/// Why there is no connection, for each who waits.
type Failed = (io::ErrorKind, String);

/// Callers to all peers, one each. Clones share them.
#[derive(Clone)]
pub struct Callers {
    peers: Peers,
    all: Arc<Mutex<BTreeMap<NodeId, Caller>>>,
}

impl Callers {
    /// To whoever this node talks to.
    pub fn new(peers: Peers) -> Callers {
        let all = Arc::default();
        Callers { peers, all }
    }

    /// The way to them.
    pub fn peers(&self) -> &Peers {
        &self.peers
    }

    /// To `target`, at the address it registered, or at `otherwise`.
    pub fn to(&self, target: NodeId, otherwise: &str) -> Caller {
        let mut all = self.all.lock();
        let caller = all
            .get(&target)
            .filter(|caller| caller.otherwise == otherwise || otherwise.is_empty());
        if let Some(caller) = caller {
            return caller.clone();
        }
        let caller = Caller::new(self.peers.clone(), target, otherwise.to_owned());
        all.insert(target, caller.clone());
        caller
    }
}

impl Caller {
    /// To `target`, at the address it registered, or at `otherwise`.
    pub fn new(peers: Peers, target: NodeId, otherwise: String) -> Caller {
        Caller {
            peers,
            target,
            otherwise,
            line: Arc::default(),
        }
    }

    /// Makes a call and waits for its answer.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn call(&self, kind: Kind, body: Vec<u8>, limit: Duration) -> Result<Bytes, Error> {
        let answer = timeout(self.peers.environment(), limit, self.exchange(kind, body.into())).await;
        answer.unwrap_or(Err(Error::Slow(limit)))
    }

    async fn exchange(&self, kind: Kind, body: Bytes) -> Result<Bytes, Error> {
        let connection = self.connection().await.map_err(Error::Unreachable)?;
        let refused = || Error::Unreachable(io::ErrorKind::NotConnected.into());
        let (id, wait) = connection.ask(self.now()).ok_or_else(refused)?;
        connection
            .frames
            .send(Frame { kind, id, body })
            .await
            .map_err(|_| refused())?;
        let answer = wait.await.map_err(|_| Error::Lost)?;
        match answer.kind {
            Kind::Answer => Ok(answer.body),
            _ => Err(Error::Failed(String::from_utf8_lossy(&answer.body).into_owned())),
        }
    }

    fn now(&self) -> Moment {
        self.peers.environment().clock.now()
    }

    async fn connection(&self) -> io::Result<Connection> {
        let (silent, wait) = {
            let mut line = self.line.lock();
            let open = line.connection.clone().filter(Connection::is_open);
            line.patience = match &open {
                None => PEER_SILENCE,
                Some(connection) if self.is_outdated(connection, &line) => PEER_SILENCE,
                Some(connection) => match self.is_silent(connection) {
                    None => return Ok(connection.clone()),
                    Some(patience) => patience,
                },
            };
            let (connected, wait) = oneshot::channel();
            line.waiting.retain(|waiting| !waiting.is_closed());
            line.waiting.push(connected);
            self.attempt(&mut line);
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

    /// Whether it is time to try for a connection with the certificate of now. The peer ends one whose certificate it takes no more,
    /// and calls that are under way would be lost.
    fn is_outdated(&self, connection: &Connection, line: &Line) -> bool {
        let certificate = self.peers.environment().network.certificate_number();
        connection.certificate != certificate
            && (line.certificate != certificate || self.now() - line.attempted > PEER_SILENCE_MAX)
    }

    /// For how long the next connection may be silent, if this one is for too long.
    fn is_silent(&self, connection: &Connection) -> Option<Duration> {
        let waiting = connection.waiting.lock();
        let waiting = waiting.as_ref()?;
        let silence = self.now() - waiting.unheard?;
        let too_long = silence > self.peers.environment().pace.stretch(connection.patience);
        too_long.then(|| match waiting.heard {
            true => PEER_SILENCE,
            false => (connection.patience * 2).min(PEER_SILENCE_MAX),
        })
    }

    /// Begins to connect, unless an attempt has just begun.
    fn attempt(&self, line: &mut Line) {
        let environment = self.peers.environment();
        let now = environment.clock.now();
        if line.attempts > 0 && now - line.attempted < environment.pace.stretch(PEER_CONNECT_AGAIN) {
            return;
        }
        line.attempts += 1;
        line.attempted = now;
        line.certificate = environment.network.certificate_number();
        let (caller, certificate) = (self.clone(), line.certificate);
        environment.spawn("peer connect", async move {
            let connected = caller.peers.connect(caller.target, &caller.otherwise).await;
            caller.attempted(connected, certificate);
        });
    }

    fn attempted(&self, connected: io::Result<Box<dyn Stream>>, certificate: u64) {
        let mut line = self.line.lock();
        line.attempts -= 1;
        let outcome = match connected {
            Ok(stream) => {
                let connection = Connection::start(&self.peers, stream, line.patience, certificate);
                line.connection = Some(connection.clone());
                Ok(connection)
            }
            // Another attempt may succeed still.
            Err(_) if line.attempts > 0 => return,
            Err(error) => Err((error.kind(), error.to_string())),
        };
        for waiting in line.waiting.drain(..) {
            // Whoever waited may have gone.
            waiting.send(outcome.clone()).ok();
        }
    }
}

#[derive(Clone)]
struct Connection {
    frames: mpsc::Sender<Frame>,
    /// None once it has ended.
    waiting: Arc<Mutex<Option<Waiting>>>,
    /// For how long calls may go unanswered before another connection is tried.
    patience: Duration,
    /// See [`Line::certificate`].
    certificate: u64,
}

/// Calls that wait for their answers.
#[derive(Default)]
struct Waiting {
    callers: BTreeMap<u64, oneshot::Sender<Frame>>,
    next_id: u64,
    /// When the first of them went since anything came.
    unheard: Option<Moment>,
    /// Something has come at all.
    heard: bool,
}

impl Connection {
    fn start(peers: &Peers, stream: Box<dyn Stream>, patience: Duration, certificate: u64) -> Connection {
        let (read, mut write) = tokio::io::split(stream);
        let mut read = BufReader::with_capacity(PEER_INPUT_BYTES, read);
        let (frames, mut outgoing) = mpsc::channel::<Frame>(PEER_CALLS_MAX);
        let waiting = Arc::new(Mutex::new(Some(Waiting::default())));
        let connection = Connection {
            frames,
            waiting: waiting.clone(),
            patience,
            certificate,
        };
        peers.environment().spawn("peer calls, out", async move {
            let mut out = BytesMut::new();
            while let Some(frame) = outgoing.recv().await {
                frames::put(&frame, &mut out);
                while let Ok(frame) = outgoing.try_recv() {
                    frames::put(&frame, &mut out);
                }
                if write.write_all(&out).await.is_err() || write.flush().await.is_err() {
                    break;
                }
                out.clear();
            }
            write.shutdown().await.ok();
        });
        peers.environment().spawn("peer calls, in", async move {
            while let Ok(Some(frame)) = frames::read(&mut read).await {
                let caller = waiting.lock().as_mut().and_then(|waiting| waiting.answered(frame.id));
                if let Some(caller) = caller {
                    caller.send(frame).ok();
                }
            }
            // Dropping those who wait tells them that their answers are lost.
            waiting.lock().take();
        });
        connection
    }

    fn is_open(&self) -> bool {
        self.waiting.lock().is_some()
    }

    /// A place for an answer; none where too many wait, or the connection has ended.
    fn ask(&self, now: Moment) -> Option<(u64, oneshot::Receiver<Frame>)> {
        let mut waiting = self.waiting.lock();
        let waiting = waiting.as_mut()?;
        if waiting.callers.len() >= PEER_CALLS_MAX {
            // Those whose time has passed wait no longer.
            waiting.callers.retain(|_, caller| !caller.is_closed());
        }
        if waiting.callers.len() >= PEER_CALLS_MAX {
            return None;
        }
        let (answer, wait) = oneshot::channel();
        let id = waiting.next_id;
        waiting.next_id += 1;
        waiting.callers.insert(id, answer);
        waiting.unheard.get_or_insert(now);
        Some((id, wait))
    }
}

impl Waiting {
    fn answered(&mut self, id: u64) -> Option<oneshot::Sender<Frame>> {
        (self.unheard, self.heard) = (None, true);
        self.callers.remove(&id)
    }
}

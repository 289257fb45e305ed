//! One connection of the binary client protocol. Separate tasks establish, read and write it, and report to the driver.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use environment::channel::{mpsc, oneshot};
use environment::{Clock, Environment, Instant, Stream, timeout};
use futures::future::{Either, select};
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};

use super::Event;
use super::silence::Silence;
use crate::limits;
use crate::wire::frames::{self, FromClient, FromServer, Hello, HelloAnswer};
use crate::wire::{Code, Problem};

/// The id of a connection. A client never reuses one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LinkId(pub(super) u64);

/// The driver's handle to an established connection. Dropping it stops the connection's tasks and closes the socket.
pub(super) struct Link {
    pub(super) address: String,
    /// The channel to the writer task. The number of queued frames is bounded by the number of requests in flight,
    /// because a request is not sent again on the same connection before it gets a response.
    out: mpsc::UnboundedSender<Vec<u8>>,
    /// Encoded frames that have not been passed to the writer yet.
    buffer: Vec<u8>,
    /// The number of requests that await a response.
    pub(super) outstanding: usize,
    /// The time of the last response, or of the first request after an idle period.
    pub(super) quiet_since: Instant,
    pub(super) silence: Silence,
    /// The time of the last progress on a large write.
    written: WriteProgress,
    /// Dropping these senders stops the reader and the writer at their current await points.
    _stop: [oneshot::Sender<()>; 2],
}

/// The time at which the writer last made progress on a large write, which shows that a slow connection is still alive.
/// Small writes do not count, because the kernel accepts them even if the node hangs.
#[derive(Clone)]
struct WriteProgress {
    clock: Arc<dyn Clock>,
    at_us: Arc<AtomicU64>,
}

impl WriteProgress {
    fn record(&self) {
        let now = u64::try_from(self.clock.now().0.as_micros()).unwrap_or(u64::MAX);
        self.at_us.store(now, Ordering::Relaxed);
    }

    fn at(&self) -> Instant {
        Instant(Duration::from_micros(self.at_us.load(Ordering::Relaxed)))
    }
}

/// A connection that has completed its handshake.
pub(super) struct Established {
    stream: Box<dyn Stream>,
    rest: BytesMut,
    pub(super) hello: HelloAnswer,
}

impl Link {
    pub(super) fn start(
        environment: &Environment,
        id: LinkId,
        address: String,
        established: Established,
        events: &mpsc::Sender<Event>,
    ) -> Link {
        let (read, write) = tokio::io::split(established.stream);
        let (out, frames) = mpsc::unbounded_channel();
        let (stop_reader, reader_stopped) = oneshot::channel();
        let (stop_writer, writer_stopped) = oneshot::channel();
        environment.spawn(
            "client-read",
            run_reader(id, read, established.rest, events.clone(), reader_stopped),
        );
        let written = WriteProgress {
            clock: environment.clock.clone(),
            at_us: Arc::default(),
        };
        environment.spawn(
            "client-write",
            run_writer(id, write, frames, written.clone(), events.clone(), writer_stopped),
        );
        let quiet_since = environment.clock.now();
        Link {
            address,
            out,
            buffer: Vec::new(),
            outstanding: 0,
            quiet_since,
            written,
            silence: Silence::default(),
            _stop: [stop_reader, stop_writer],
        }
    }

    /// Buffers the request that `encode` writes. It is sent by the next [`Link::flush`].
    pub(super) fn send(
        &mut self,
        now: Instant,
        encode: impl FnOnce(&mut Vec<u8>) -> Result<(), frames::FrameError>,
    ) -> Result<(), frames::FrameError> {
        encode(&mut self.buffer)?;
        if self.outstanding == 0 {
            self.quiet_since = now;
        }
        self.outstanding += 1;
        if self.buffer.len() >= limits::WRITE_BYTES {
            self.flush();
        }
        Ok(())
    }

    pub(super) fn flush(&mut self) {
        if !self.buffer.is_empty() {
            // If the writer has exited, it has reported or will report the connection as lost.
            let _ = self.out.send(std::mem::take(&mut self.buffer));
        }
    }

    pub(super) fn record_responses(&mut self, responses: usize, now: Instant) {
        self.outstanding = self.outstanding.saturating_sub(responses);
        self.silence.record_response(now - self.quiet_since, now);
        self.quiet_since = now;
    }

    /// Returns the time at which the connection counts as dead unless a response arrives, or `None` if no request is
    /// outstanding.
    pub(super) fn dead_at(&self) -> Option<Instant> {
        (self.outstanding > 0).then(|| self.quiet_since.max(self.written.at()) + self.silence.limit)
    }
}

/// Connects and performs the handshake within `limit`, and reports the result to the driver.
pub(super) async fn run_connect(
    environment: Environment,
    id: LinkId,
    address: String,
    hello: Hello,
    limit: Duration,
    events: mpsc::Sender<Event>,
) {
    let event = match timeout(&environment, limit, connect(&environment, &address, hello)).await {
        Ok(Ok(established)) => Event::Connected(id, established),
        Ok(Err(error)) => error.into_event(id),
        Err(_) => Event::Lost(id, format!("no connection within {} ms", limit.as_millis())),
    };
    // The send fails only if the client has been dropped.
    let _ = events.send(event).await;
}

/// The reason why a connection failed.
enum LinkError {
    /// Another attempt may succeed.
    Lost(String),
    /// The node rejected this client's credentials, so no retry can succeed.
    Rejected(Box<Problem>),
}

impl LinkError {
    /// Converts an error with which the server rejects the whole connection.
    fn from_server(error: frames::ErrorAnswer) -> LinkError {
        match error.code {
            Code::Unauthenticated | Code::PermissionDenied => {
                LinkError::Rejected(Box::new(Problem::new(error.code, error.detail)))
            }
            _ => LinkError::Lost(format!("{} ({})", error.detail, error.code)),
        }
    }

    fn into_event(self, id: LinkId) -> Event {
        match self {
            LinkError::Lost(reason) => Event::Lost(id, reason),
            LinkError::Rejected(problem) => Event::Rejected(id, problem),
        }
    }
}

impl<E: std::error::Error> From<E> for LinkError {
    fn from(error: E) -> Self {
        LinkError::Lost(error.to_string())
    }
}

async fn connect(environment: &Environment, address: &str, hello: Hello) -> Result<Established, LinkError> {
    let mut stream = environment.network.connect(address).await?;
    let mut first = frames::MAGIC.to_vec();
    FromClient::Hello(hello).encode(0, &mut first)?;
    stream.write_all(&first).await?;
    stream.flush().await?;
    let mut rest = BytesMut::new();
    loop {
        if let Some(raw) = frames::decode(&mut rest)? {
            let hello = decode_hello_response(&raw)?;
            return Ok(Established { stream, rest, hello });
        }
        if stream.read_buf(&mut rest).await? == 0 {
            return Err(LinkError::Lost("the connection was closed during the handshake".into()));
        }
    }
}

fn decode_hello_response(raw: &frames::RawFrame) -> Result<HelloAnswer, LinkError> {
    match FromServer::decode(raw)? {
        FromServer::HelloAnswer(response)
            if (frames::VERSION_MIN..=frames::VERSION_MAX).contains(&response.version) =>
        {
            Ok(response)
        }
        FromServer::HelloAnswer(response) => Err(LinkError::Lost(format!(
            "the server chose version {} of the protocol, which was not offered",
            response.version
        ))),
        FromServer::Error(error) => Err(LinkError::from_server(error)),
        FromServer::Reply(_) | FromServer::SessionOpened(_) | FromServer::Row(_) => Err(LinkError::Lost(
            "the server's first frame is not a response to Hello".into(),
        )),
    }
}

/// The typical size of a small reply frame, which is used to estimate the number of frames in a buffer.
const SMALL_RESPONSE_BYTES: usize = 32;

async fn run_reader(
    id: LinkId,
    mut read: ReadHalf<Box<dyn Stream>>,
    mut buffer: BytesMut,
    events: mpsc::Sender<Event>,
    mut stopped: oneshot::Receiver<()>,
) {
    loop {
        let mut responses = Vec::with_capacity((buffer.len() / SMALL_RESPONSE_BYTES).min(limits::BATCH_MAX));
        let decoded = decode_all(&mut buffer, &mut responses);
        // Frames that precede a decoding error are valid, so deliver them first.
        if !responses.is_empty() && events.send(Event::Responses(id, responses)).await.is_err() {
            return;
        }
        if let Err(ended) = decoded {
            let _ = events.send(ended.into_event(id)).await;
            return;
        }
        buffer.reserve(limits::READ_BYTES);
        let next = std::pin::pin!(read.read_buf(&mut buffer));
        let reason = match select(&mut stopped, next).await {
            Either::Left(_) => return,
            Either::Right((Ok(0), _)) => "the connection was closed".to_owned(),
            Either::Right((Ok(_), _)) => continue,
            Either::Right((Err(error), _)) => error.to_string(),
        };
        let _ = events.send(Event::Lost(id, reason)).await;
        return;
    }
}

/// Decodes all complete frames in the buffer. Fails on an error that applies to the whole connection.
fn decode_all(buffer: &mut BytesMut, responses: &mut Vec<(u64, FromServer)>) -> Result<(), LinkError> {
    while let Some(raw) = frames::decode(buffer)? {
        let response = FromServer::decode(&raw)?;
        match response {
            FromServer::Error(error) if raw.correlation == 0 => return Err(LinkError::from_server(error)),
            FromServer::HelloAnswer(_) => {
                return Err(LinkError::Lost("the server sent a second response to Hello".into()));
            }
            FromServer::Reply(_) | FromServer::SessionOpened(_) | FromServer::Row(_) | FromServer::Error(_) => {
                responses.push((raw.correlation, response));
            }
        }
    }
    Ok(())
}

async fn run_writer(
    id: LinkId,
    mut write: WriteHalf<Box<dyn Stream>>,
    mut frames: mpsc::UnboundedReceiver<Vec<u8>>,
    progress: WriteProgress,
    events: mpsc::Sender<Event>,
    mut stopped: oneshot::Receiver<()>,
) {
    while let Some(mut bytes) = frames.recv().await {
        while bytes.len() < limits::WRITE_BYTES
            && let Ok(more) = frames.try_recv()
        {
            bytes.extend_from_slice(&more);
        }
        let written = std::pin::pin!(async {
            let mut left = &bytes[..];
            while !left.is_empty() {
                match write.write(left).await? {
                    0 => return Err(std::io::ErrorKind::WriteZero.into()),
                    count => left = &left[count..],
                }
                if bytes.len() > limits::WRITE_BYTES {
                    progress.record();
                }
            }
            write.flush().await
        });
        match select(&mut stopped, written).await {
            Either::Left(_) => return,
            Either::Right((Ok(()), _)) => {}
            Either::Right((Err(error), _)) => {
                let _ = events.send(Event::Lost(id, error.to_string())).await;
                return;
            }
        }
    }
    // The driver has dropped the connection. The server may already have closed it.
    let _ = write.shutdown().await;
}

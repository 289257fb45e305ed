//! The lifecycle of a client connection: TLS, protocol detection, admission and shutdown.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use axum::body::{Body, HttpBody, to_bytes};
use axum::extract::Request;
use axum::http::{Method, StatusCode, Version, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use client::wire::Code;
use credentials::{Purpose, Rewound, TlsReloader};
use environment::{BoxFuture, Stream, TimedOut, timeout};
use futures::FutureExt;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tracing::debug;

use super::connection_limit::ConnectionSlot;
use super::error::{ConnectionError, encode_connection_error};
use super::listener::Server;
use super::sniff::{self, Protocol};
use super::timer::EnvironmentTimer;
use super::unread_body::UnreadBody;
use crate::authenticator::TransportInfo;
use crate::codes::ApiError;
use crate::http::headers::with_connection_close;
use crate::http::route::{Priority, RouteMatch, RouteTable};
use crate::telemetry::{Counted, SignInFailure};
use crate::{http, limits};

/// The behavior in which a node and a gateway differ, apart from their HTTP routes.
pub(crate) trait Backend: Send + Sync {
    /// Returns whether every request requires credentials.
    fn requires_credentials(&self) -> bool;

    /// Serves a binary protocol connection whose magic bytes have been read.
    fn serve_frames(
        &self,
        stream: Box<dyn Stream>,
        transport: TransportInfo,
    ) -> BoxFuture<'_, Result<(), ConnectionError>>;
}

/// The HTTP routes of a server, with the checks that precede them.
pub(crate) trait HttpService: Send + Sync {
    /// Responds to a request on a connection that has a slot. The caller removes the body of a response to `HEAD`.
    fn respond<'a>(
        &'a self,
        transport: &'a TransportInfo,
        matched: RouteMatch,
        request: Request,
    ) -> BoxFuture<'a, Response>;
}

/// The handler of connections to the Kafka port.
pub(crate) trait KafkaBackend: Send + Sync {
    /// Serves an admitted connection after its TLS handshake, if any. An error contains the reason that the server closed it.
    fn serve(
        self: Arc<Self>,
        stream: Box<dyn Stream>,
        transport: TransportInfo,
    ) -> BoxFuture<'static, Result<(), ConnectionError>>;

    /// Logs why a connection was closed, because the Kafka protocol cannot tell the client. Rate-limited.
    fn log_closed(&self, peer: SocketAddr, reason: &str);
}

/// The state shared by all connections.
pub(crate) struct ConnectionContext {
    pub server: Arc<Server>,
    table: &'static RouteTable,
    service: Arc<dyn HttpService>,
    backend: Arc<dyn Backend>,
    timer: EnvironmentTimer,
}

impl ConnectionContext {
    pub fn new(
        server: Arc<Server>,
        table: &'static RouteTable,
        service: Arc<dyn HttpService>,
        backend: Arc<dyn Backend>,
    ) -> Arc<Self> {
        let timer = EnvironmentTimer::new(server.environment.clone());
        Arc::new(ConnectionContext {
            server,
            table,
            service,
            backend,
            timer,
        })
    }
}

impl Server {
    /// Waits for a connection slot. Fails with `overloaded` on timeout.
    async fn admit(&self, slot: &ConnectionSlot, priority: Priority) -> Result<(), ApiError> {
        let _waiting = self.metrics.waiting.hold(1);
        if let Ok(true) = timeout(&self.environment, self.limits.hold_max, slot.wait(priority)).await {
            return Ok(());
        }
        Err(self.reject())
    }

    /// Waits for a slot for an HTTP request. The caller is not authenticated yet, and must not be able to hold every
    /// reserved slot by sending bodies slowly. The body of an operator's request is therefore received first.
    async fn admit_request(
        &self,
        slot: &ConnectionSlot,
        mut priority: Priority,
        body: &mut Body,
    ) -> Result<(), ApiError> {
        if priority == Priority::Operator && !body.is_end_stream() {
            let bytes_max = limits::DOCUMENT_BODY_BYTES_MAX;
            if body.size_hint().exact().is_some_and(|bytes| bytes <= bytes_max as u64) {
                let received = to_bytes(std::mem::take(body), bytes_max);
                let Ok(Ok(bytes)) = timeout(&self.environment, self.limits.hold_max, received).await else {
                    return Err(self.reject());
                };
                *body = bytes.into();
            } else {
                priority = Priority::Bulk;
            }
        }
        self.admit(slot, priority).await
    }

    /// Counts a connection that did not get a slot, and returns the error for it.
    fn reject(&self) -> ApiError {
        self.metrics.rejected.increment();
        let detail = format!(
            "this node has reached its limit of {} connections, so the request had no effect: retry after a \
             delay or on another node",
            self.limits.connections_max
        );
        ApiError::new(Code::Overloaded, detail)
    }
}

/// Serves a connection until either side closes it. The connection uses the Kafka protocol if `broker` is set.
pub(crate) async fn serve(
    context: &Arc<ConnectionContext>,
    stream: Box<dyn Stream>,
    peer: SocketAddr,
    local: SocketAddr,
    slot: Arc<ConnectionSlot>,
    broker: Option<Arc<dyn KafkaBackend>>,
) {
    let (server, requires_credentials) = (&context.server, context.backend.requires_credentials());
    let Some(transport) = server.security.register_connection(peer, local, requires_credentials) else {
        return;
    };
    debug!(has_slot = slot.is_acquired(), "connection accepted");
    let closing = server.closing.triggered().fuse();
    let evicted = async {
        slot.wait_for_eviction().await;
        server.environment.sleep(limits::REJECT_TIME_MAX).await;
        // The connection may have obtained a regular slot during the grace period.
        slot.wait_for_eviction().await;
    }
    .fuse();
    let stream: Box<dyn Stream> = Box::new(Counted::new(
        stream,
        server.metrics.clone(),
        server.environment.clone(),
        server.limits.stall_time_max,
    ));
    let served = async {
        let Some(broker) = broker else {
            return serve_detected_protocol(context, stream, transport, &slot).await;
        };
        if let Err(reason) = Box::pin(serve_kafka(server, &broker, stream, transport, &slot)).await {
            broker.log_closed(peer, &reason.to_string());
        }
    }
    .fuse();
    futures::pin_mut!(closing, evicted, served);
    futures::select_biased! {
        () = served => debug!("connection closed"),
        () = closing => debug!("connection closed: the node is stopping"),
        () = evicted => debug!("connection closed: other connections are waiting for its slot"),
    }
}

async fn serve_detected_protocol(
    context: &Arc<ConnectionContext>,
    mut stream: Box<dyn Stream>,
    mut transport: TransportInfo,
    slot: &Arc<ConnectionSlot>,
) {
    let server = &context.server;
    let mut first = first_bytes(server, stream.as_mut(), slot).await;
    if let Some(Ok(Ok((Protocol::Secure, read)))) = &first
        && let Some(tls) = server.security.tls()
    {
        stream = match accept_tls(server, tls, Rewound::new(read.to_vec(), stream), &mut transport).await {
            Ok(stream) => stream,
            Err(_) => return,
        };
        first = first_bytes(server, stream.as_mut(), slot).await;
    }
    let Some(first) = first else { return };
    let metrics = &server.metrics;
    let ended = match first {
        Ok(Ok((Protocol::Frames | Protocol::Http, _))) if !transport.is_secure && server.security.requires_tls() => {
            let what = "it does not use TLS, which this node requires: give the client the CA certificate (--ca)";
            Err(decline(server, stream, what).await)
        }
        Ok(Ok((Protocol::Frames, _))) => {
            metrics.frames_accepted.increment();
            let _open = metrics.frames_open.hold(1);
            serve_frames(context, stream, transport, slot).await
        }
        Ok(Ok((Protocol::Http, read))) => {
            metrics.http_accepted.increment();
            let _open = metrics.http_open.hold(1);
            serve_http(context, Rewound::new(read.to_vec(), stream), transport, slot).await
        }
        Ok(Ok((Protocol::Secure, _))) => {
            let what = "it appears to use TLS, which is not enabled on this port: the node has no certificate \
                 (--certificate and --certificate-key)";
            Err(decline(server, stream, what).await)
        }
        Ok(Ok((Protocol::Unknown(what), _))) => Err(decline(server, stream, what).await),
        Ok(Ok((Protocol::Nothing, _))) => Ok(()),
        Ok(Err(error)) => Err(error.into()),
        Err(_) => Err(decline(server, stream, "it did not send its first bytes in time").await),
    };
    if let Err(reason) = ended {
        debug!(%reason, "connection ended early");
    }
}

async fn serve_kafka(
    server: &Server,
    broker: &Arc<dyn KafkaBackend>,
    mut stream: Box<dyn Stream>,
    mut transport: TransportInfo,
    slot: &ConnectionSlot,
) -> Result<(), ConnectionError> {
    let first = timeout(&server.environment, server.limits.head_time_max, stream.read_u8());
    let Some(Ok(Ok(first))) = server.stopping.unless_triggered(first).await else {
        return Ok(());
    };
    if !slot.is_acquired() {
        server.admit(slot, Priority::Ordinary).await?;
    }
    let stream = Rewound::new([first], stream);
    // The first byte identifies TLS unambiguously, because no valid Kafka request length starts with that byte.
    let stream = match (first, server.security.tls()) {
        (credentials::TLS_FIRST_BYTE, Some(tls)) => accept_tls(server, tls, stream, &mut transport).await?,
        (credentials::TLS_FIRST_BYTE, None) => {
            let reason = "the client uses TLS, but the node has no certificate";
            return Err(ConnectionError::Protocol(reason.to_owned()));
        }
        _ => Box::new(stream),
    };
    broker.clone().serve(stream, transport).await
}

/// Performs the TLS handshake, and records the client's certificate in `transport`. A failure is recorded as a rejected connection.
async fn accept_tls(
    server: &Server,
    tls: &TlsReloader,
    stream: Rewound,
    transport: &mut TransportInfo,
) -> Result<Box<dyn Stream>, ConnectionError> {
    let accepting = tls.accept(Box::new(stream), Purpose::Clients);
    let accepted = timeout(&server.environment, server.limits.head_time_max, accepting).await;
    let accepted = accepted.map_err(|_| ConnectionError::TimedOut("the TLS handshake"));
    let accepted = accepted.and_then(|accepted| Ok(accepted?));
    let record = |error: &ConnectionError| {
        server.security.count_failure(SignInFailure::TlsHandshake);
        server
            .security
            .record_rejected_connection(transport.peer, &error.to_string())
    };
    let accepted = accepted.inspect_err(record)?;
    debug!(
        has_certificate = accepted.certificate.is_some(),
        "TLS handshake completed"
    );
    transport.is_secure = true;
    transport.certificate = accepted.certificate.map(Arc::new);
    transport.proof = accepted.proof.map(Arc::new);
    Ok(accepted.stream)
}

type SniffResult = Result<std::io::Result<(Protocol, Bytes)>, TimedOut>;

/// Reads a connection's first bytes to detect its protocol. Returns `None` if the node is stopping or the connection
/// was evicted.
async fn first_bytes(server: &Server, stream: &mut dyn Stream, slot: &ConnectionSlot) -> Option<SniffResult> {
    let stopping = server.stopping.triggered().fuse();
    let limit = server.limits.head_time_max;
    let sniffed = timeout(&server.environment, limit, sniff::sniff(stream)).fuse();
    let evicted = slot.wait_for_eviction().fuse();
    futures::pin_mut!(stopping, sniffed, evicted);
    futures::select_biased! {
        first = sniffed => Some(first),
        () = stopping => None,
        () = evicted => None,
    }
}

async fn serve_frames(
    context: &ConnectionContext,
    stream: Box<dyn Stream>,
    transport: TransportInfo,
    slot: &ConnectionSlot,
) -> Result<(), ConnectionError> {
    let server = &context.server;
    if !slot.is_acquired()
        && let Err(refusal) = server.admit(slot, Priority::Ordinary).await
    {
        write_and_close(server, stream, &encode_connection_error(&refusal)).await;
        return Err(refusal.into());
    }
    context.backend.serve_frames(stream, transport).await
}

async fn serve_http(
    context: &Arc<ConnectionContext>,
    stream: Rewound,
    transport: TransportInfo,
    slot: &Arc<ConnectionSlot>,
) -> Result<(), ConnectionError> {
    let (server, unread) = (&context.server, UnreadBody::default());
    // If the certificate has expired already, the client first needs a response that says so.
    let expires = transport.certificate_expires();
    let expires = expires.filter(|_| !server.security.has_expired(expires));
    let state = &HttpConnection {
        context,
        transport,
        slot,
        unread: &unread,
    };
    let service = service_fn(move |request| state.serve(request));
    // Disable hyper's `Date` header, because it uses the system clock instead of the environment's clock.
    let mut connection = http1::Builder::new()
        .timer(context.timer.for_connection())
        .header_read_timeout(server.limits.head_time_max)
        .max_buf_size(limits::HEAD_BYTES_MAX)
        .auto_date_header(false)
        .serve_connection(TokioIo::new(stream), service);
    let ended = {
        let stopping = server.stopping.triggered().fuse();
        let mut served = (&mut connection).fuse();
        let expired = server.security.wait_for_expiry(expires).fuse();
        futures::pin_mut!(stopping, expired);
        futures::select_biased! {
            ended = served => Some(ended),
            () = stopping => None,
            () = expired => None,
        }
    };
    let Some(ended) = ended else {
        Pin::new(&mut connection).graceful_shutdown();
        return Ok(connection.await?);
    };
    if ended.is_ok() && unread.exists() {
        // Closing a socket with unread input resets it, and a client that is still sending would lose the response.
        let rest = connection.into_parts().io.into_inner();
        let (mut rest, mut sink) = (rest.take(limits::DISCARD_BYTES_MAX as u64), tokio::io::sink());
        let discard = tokio::io::copy(&mut rest, &mut sink);
        let discard = timeout(&server.environment, limits::DISCARD_TIME_MAX, discard);
        let _ = server.stopping.unless_triggered(discard).await;
    }
    Ok(ended?)
}

/// The state that the requests of one HTTP connection borrow.
struct HttpConnection<'a> {
    context: &'a ConnectionContext,
    transport: TransportInfo,
    slot: &'a ConnectionSlot,
    unread: &'a UnreadBody,
}

impl HttpConnection<'_> {
    async fn serve(&self, request: Request<Incoming>) -> Result<Response, Infallible> {
        let (is_http_10, is_head) = (request.version() == Version::HTTP_10, request.method() == Method::HEAD);
        // An HTTP/1.0 connection closes after one response unless the client requests keep-alive, and hyper does not
        // add `Connection: close` in that case.
        let is_last = self.context.server.draining.is_triggered()
            || (is_http_10 && !request.headers().contains_key(header::CONNECTION));
        let mut request = self.unread.track(request).map(Body::new);
        let matched = self.context.table.lookup(request.method(), request.uri().path());
        let mut response = match self.admit(matched, request.body_mut()).await {
            Ok(()) => self.context.service.respond(&self.transport, matched, request).await,
            Err(error) => with_connection_close(error.into_response()),
        };
        finish_body(&mut response, is_head);
        // A client can present another certificate only on a new connection.
        let is_rejected = self.transport.certificate.is_some() && response.status() == StatusCode::UNAUTHORIZED;
        // Later requests must not reuse a slot that is reserved for operators.
        if is_last || is_rejected || self.unread.exists() || self.slot.is_reserved() {
            response = with_connection_close(response);
        }
        Ok(if is_http_10 { for_http_10(response) } else { response })
    }

    /// Checks that the connection's certificate has not expired, and waits for a slot if the connection has none.
    async fn admit(&self, matched: RouteMatch, body: &mut Body) -> Result<(), ApiError> {
        let server = &self.context.server;
        if server.security.has_expired(self.transport.certificate_expires()) {
            let detail = "the client certificate of this connection has expired, so the request had no effect: reconnect \
                 with a renewed certificate";
            return Err(ApiError::new(Code::Unavailable, detail));
        }
        if self.slot.is_acquired() {
            return Ok(());
        }
        let priority = matched.route.map_or(Priority::Ordinary, |route| route.priority);
        Box::pin(server.admit_request(self.slot, priority, body)).await
    }
}

/// Removes the body of a response to `HEAD`, and sets `Content-Length` if no body is sent. hyper sets it otherwise.
fn finish_body(response: &mut Response, is_head: bool) {
    if let Some(bytes) = response
        .body()
        .size_hint()
        .exact()
        .filter(|bytes| is_head || *bytes == 0)
    {
        response
            .headers_mut()
            .entry(header::CONTENT_LENGTH)
            .or_insert(bytes.into());
    }
    if is_head {
        *response.body_mut() = Body::empty();
    }
}

/// Marks a closing response as HTTP/1.0. Otherwise hyper appends `keep-alive` to `Connection: close` if the client asked for it.
fn for_http_10(mut response: Response) -> Response {
    if response
        .headers()
        .get(header::CONNECTION)
        .is_some_and(|value| value == "close")
    {
        *response.version_mut() = Version::HTTP_10;
    }
    response
}

/// Closes the connection with an explanation. The explanation is an HTTP response, because most tools can display one.
async fn decline(server: &Server, stream: Box<dyn Stream>, reason: &str) -> ConnectionError {
    let response = http::problem::raw_response(&format!(
        "this connection was closed because {reason}; this port accepts HTTP/1.1 and the Seachange client protocol"
    ));
    write_and_close(server, stream, &response).await;
    ConnectionError::Protocol(reason.to_owned())
}

/// Writes a final message and closes the connection.
async fn write_and_close(server: &Server, mut stream: Box<dyn Stream>, last: &[u8]) {
    let written = async {
        stream.write_all(last).await?;
        stream.shutdown().await?;
        // Drain the input, because closing a socket with unread data may discard the message that was just written.
        let mut rest = [0; 1024];
        while stream.read(&mut rest).await? > 0 {}
        std::io::Result::Ok(())
    };
    // Ignore errors: the peer may have disconnected already, or may never read.
    let _ = timeout(&server.environment, limits::DISCARD_TIME_MAX, written).await;
}

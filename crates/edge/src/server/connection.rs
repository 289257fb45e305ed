//! The lifecycle of a client connection: TLS, protocol detection, admission and shutdown.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use axum::http::{HeaderValue, Version, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use client::wire::Code;
use credentials::{Accepted, Keeper, Purpose, Rewound};
use environment::{BoxFuture, Environment, Stream, TimedOut, timeout};
use futures::FutureExt;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::Service;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use machine::{Cluster, Topics};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::connection_limit::ConnectionSlot;
use super::edge::EdgeOptions;
use super::sniff;
use super::sniff::Protocol;
use super::stop::Stop;
use super::timer::EnvironmentTimer;
use super::unread_body::UnreadBody;
use super::workers::Workers;
use crate::codes::ApiError;
use crate::frames::{self, Frames};
use crate::http::{self, Api};
use crate::kafka;
use crate::kafka::Broker;
use crate::limits;
use crate::routing::router::Router;
use crate::security::authenticator::{Authenticator, TransportInfo};
use crate::telemetry::{Counted, Observer};

/// The state shared by all connections.
pub(crate) struct ConnectionContext {
    environment: Environment,
    options: EdgeOptions,
    leaving: Stop,
    stopping: Stop,
    closing: Stop,
    authenticator: Arc<Authenticator>,
    frames: Frames,
    routes: axum::Router,
    http: http1::Builder,
    observer: Arc<Observer>,
    workers: Arc<Workers>,
}

impl ConnectionContext {
    pub fn new(
        environment: Environment,
        cluster: Arc<dyn Cluster>,
        (options, address): (EdgeOptions, SocketAddr),
        leaving: Stop,
        stopping: Stop,
        closing: Stop,
    ) -> Self {
        let observer = Observer::start(
            environment.clone(),
            cluster.clone(),
            options.observe.clone(),
            &options.binary,
        );
        let router = Arc::new(Router::new(
            environment.clone(),
            cluster.clone(),
            &options.limits,
            observer.clone(),
        ));
        let mut http = http1::Builder::new();
        // hyper's date comes from the system's clock and not from the environment's.
        http.timer(EnvironmentTimer::new(environment.clone()))
            .header_read_timeout(options.limits.head_time_max)
            .max_buf_size(limits::HEAD_BYTES_MAX)
            .auto_date_header(false);
        let doorkeeper = Arc::new(Authenticator::new(
            environment.clone(),
            cluster.clone(),
            options.auth.clone(),
            address,
            options.limits.connections_max,
        ));
        let frames = Frames::new(
            environment.clone(),
            cluster.clone(),
            (router.clone(), doorkeeper.clone()),
            &options,
            stopping.clone(),
        );
        let workers = Arc::new(Workers::new(environment.clone()));
        let stops = (leaving.clone(), stopping.clone());
        let api = Api::new(
            environment.clone(),
            cluster,
            router,
            &options,
            stops,
            doorkeeper.clone(),
            workers.clone(),
        );
        let api = Arc::new(api);
        http::start_documents_upgrade(&api);
        ConnectionContext {
            environment,
            options,
            leaving,
            stopping,
            closing,
            authenticator: doorkeeper,
            frames,
            routes: http::routes(api),
            http,
            observer,
            workers,
        }
    }

    /// Starts the Kafka broker, which shares this port's authenticator and workers.
    pub fn broker(&self, cluster: Arc<dyn Cluster>, topics: Arc<dyn Topics>, address: String) -> Arc<Broker> {
        let (limits, stopping) = (self.options.limits.clone(), self.stopping.clone());
        Broker::start(
            self.environment.clone(),
            (cluster, topics),
            self.authenticator.clone(),
            self.workers.clone(),
            address,
            limits,
            stopping,
        )
    }

    /// Counts a connection that arrived while the connection limit was reached.
    pub fn count_over_limit(&self) {
        self.observer.metrics.late.increment();
    }

    /// Waits for a regular connection slot. Fails with `overloaded` on timeout.
    async fn admit(&self, slot: &ConnectionSlot) -> Result<(), ApiError> {
        let _waits = self.observer.metrics.waiting.hold(1);
        if let Ok(true) = timeout(&self.environment, self.options.limits.hold_max, slot.wait()).await {
            return Ok(());
        }
        self.observer.metrics.turned_away.increment();
        Err(ApiError::new(
            Code::Overloaded,
            format!(
                "this node has reached its limit of {} connections, so the request had no effect: retry after a \
                     delay or on another node",
                self.options.limits.connections_max
            ),
        ))
    }
}

/// Serves a connection until either side closes it. The connection uses the Kafka protocol if `broker` is set.
pub(crate) async fn serve(
    serving: &Arc<ConnectionContext>,
    stream: Box<dyn Stream>,
    peer: SocketAddr,
    slot: Arc<ConnectionSlot>,
    broker: Option<Arc<Broker>>,
) {
    let Some(transport) = serving.authenticator.register_connection(peer) else {
        return;
    };
    let closing = serving.closing.triggered().fuse();
    let evicted = async {
        slot.wait_for_eviction().await;
        serving.environment.sleep(limits::REJECT_TIME_MAX).await;
        // The connection may have obtained a regular slot during the grace period.
        slot.wait_for_eviction().await;
    }
    .fuse();
    let stream: Box<dyn Stream> = Box::new(Counted::new(
        stream,
        serving.observer.clone(),
        serving.environment.clone(),
        serving.options.limits.stall_time_max,
    ));
    let served = async {
        let Some(broker) = broker else {
            return serve_detected_protocol(serving, stream, transport, &slot).await;
        };
        if let Err(reason) = Box::pin(serve_kafka(serving, &broker, stream, transport, &slot)).await {
            broker.log_closed(peer, &reason);
        }
    }
    .fuse();
    futures::pin_mut!(closing, evicted, served);
    futures::select_biased! {
        () = served => {}
        () = closing => tracing::debug!(%peer, "connection closed: the node is stopping"),
        () = evicted => tracing::debug!(%peer, "connection closed: other connections are waiting for its slot"),
    }
}

async fn serve_detected_protocol(
    serving: &Arc<ConnectionContext>,
    mut stream: Box<dyn Stream>,
    mut transport: TransportInfo,
    slot: &Arc<ConnectionSlot>,
) {
    let peer = transport.peer;
    let mut first = first_bytes(serving, stream.as_mut(), slot).await;
    if let Some(Ok(Ok((Protocol::Secure, read)))) = &first
        && let Some(tls) = &serving.options.auth.tls
    {
        stream = match accept_tls(serving, tls, Rewound::new(read.to_vec(), stream), &mut transport).await {
            Ok(stream) => stream,
            Err(reason) => {
                serving.authenticator.record_rejected_connection(peer, &reason);
                return;
            }
        };
        first = first_bytes(serving, stream.as_mut(), slot).await;
    }
    let Some(first) = first else { return };
    let measures = &serving.observer.metrics;
    let ended = match first {
        Ok(Ok((Protocol::Frames | Protocol::Http, _)))
            if !transport.is_secure && serving.authenticator.requires_tls() =>
        {
            let what = "it does not use TLS, which this node requires: give the client the CA certificate (--ca)";
            decline(serving, stream, what).await;
            Err(what.to_owned())
        }
        Ok(Ok((Protocol::Frames, _))) => {
            measures.frames_accepted.increment();
            let _open = measures.frames_open.hold(1);
            serve_frames(serving, stream, transport, slot).await
        }
        Ok(Ok((Protocol::Http, read))) => {
            measures.http_accepted.increment();
            let _open = measures.http_open.hold(1);
            serve_http(serving, Rewound::new(read.to_vec(), stream), transport, slot).await
        }
        Ok(Ok((Protocol::Secure, _))) => {
            let what = "it appears to use TLS, which is not enabled on this port: the node has no certificate \
                 (--certificate and --certificate-key)";
            decline(serving, stream, what).await;
            Err(what.to_owned())
        }
        Ok(Ok((Protocol::Unknown(what), _))) => {
            decline(serving, stream, what).await;
            Err(what.to_owned())
        }
        Ok(Ok((Protocol::Nothing, _))) => Ok(()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => {
            let what = "it did not send its first bytes in time";
            decline(serving, stream, what).await;
            Err(what.to_owned())
        }
    };
    if let Err(reason) = ended {
        tracing::debug!(%peer, reason, "connection ended early");
    }
}

async fn serve_kafka(
    serving: &ConnectionContext,
    broker: &Arc<Broker>,
    mut stream: Box<dyn Stream>,
    mut transport: TransportInfo,
    slot: &ConnectionSlot,
) -> Result<(), String> {
    let first = timeout(
        &serving.environment,
        serving.options.limits.head_time_max,
        stream.read_u8(),
    );
    let Some(Ok(Ok(first))) = serving.stopping.unless_triggered(first).await else {
        return Ok(());
    };
    if !slot.is_acquired() {
        serving.admit(slot).await.map_err(|refusal| refusal.0.detail)?;
    }
    let stream = Rewound::new([first], stream);
    // The first byte identifies TLS unambiguously, because no valid Kafka request length starts with that byte.
    let stream = match (first, &serving.options.auth.tls) {
        (credentials::TLS_FIRST_BYTE, Some(tls)) => {
            let secured = accept_tls(serving, tls, stream, &mut transport).await;
            secured.inspect_err(|reason| serving.authenticator.record_rejected_connection(transport.peer, reason))?
        }
        (credentials::TLS_FIRST_BYTE, None) => {
            return Err("the client uses TLS, but the node has no certificate".to_owned());
        }
        _ => Box::new(stream),
    };
    kafka::serve(broker, stream, transport).await
}

/// Performs the TLS handshake, and records the client's certificate in `transport`.
async fn accept_tls(
    serving: &ConnectionContext,
    tls: &Keeper,
    stream: Rewound,
    transport: &mut TransportInfo,
) -> Result<Box<dyn Stream>, String> {
    let accepting = tls.accept(Box::new(stream), Purpose::Clients);
    let accepted = timeout(&serving.environment, serving.options.limits.head_time_max, accepting).await;
    let accepted = accepted.map_err(|_| "the TLS handshake timed out".to_owned())?;
    let Accepted {
        stream,
        certificate,
        proof,
        ..
    } = accepted.map_err(|error| error.to_string())?;
    transport.is_secure = true;
    transport.certificate = certificate.map(Arc::new);
    transport.proof = proof.map(Arc::new);
    Ok(stream)
}

type SniffResult = Result<std::io::Result<(Protocol, Bytes)>, TimedOut>;

/// Reads a connection's first bytes to detect its protocol. Returns `None` if the node is stopping or the connection
/// was evicted.
async fn first_bytes(
    serving: &ConnectionContext,
    stream: &mut dyn Stream,
    slot: &ConnectionSlot,
) -> Option<SniffResult> {
    let stopping = serving.stopping.triggered().fuse();
    let limit = serving.options.limits.head_time_max;
    let sniffed = timeout(&serving.environment, limit, sniff::sniff(stream)).fuse();
    let evicted = slot.wait_for_eviction().fuse();
    futures::pin_mut!(stopping, sniffed, evicted);
    futures::select_biased! {
        first = sniffed => Some(first),
        () = stopping => None,
        () = evicted => None,
    }
}

async fn serve_frames(
    serving: &ConnectionContext,
    stream: Box<dyn Stream>,
    transport: TransportInfo,
    slot: &ConnectionSlot,
) -> Result<(), String> {
    if !slot.is_acquired()
        && let Err(refusal) = serving.admit(slot).await
    {
        write_and_close(serving, stream, &frames::encode_connection_error(&refusal)).await;
        return Err(refusal.0.detail);
    }
    serving.frames.serve(stream, transport).await
}

async fn serve_http(
    serving: &Arc<ConnectionContext>,
    stream: Rewound,
    shown: TransportInfo,
    slot: &Arc<ConnectionSlot>,
) -> Result<(), String> {
    let unread = UnreadBody::default();
    let service = HttpService {
        transport: shown,
        slot: slot.clone(),
        serving: serving.clone(),
        routes: TowerToHyperService::new(serving.routes.clone()),
        unread: unread.clone(),
    };
    let mut connection = serving.http.serve_connection(TokioIo::new(stream), service);
    let ended = {
        let stopping = serving.stopping.triggered().fuse();
        let mut served = (&mut connection).fuse();
        futures::pin_mut!(stopping);
        futures::select_biased! {
            ended = served => Some(ended),
            () = stopping => None,
        }
    };
    let Some(ended) = ended else {
        Pin::new(&mut connection).graceful_shutdown();
        return connection.await.map_err(|error| error.to_string());
    };
    if ended.is_ok() && unread.exists() {
        // Closing a socket with unread input resets it, and a client that is still sending would lose the response.
        let rest = connection.into_parts().io.into_inner();
        let (mut rest, mut sink) = (rest.take(limits::DISCARD_BYTES_MAX as u64), tokio::io::sink());
        let discard = tokio::io::copy(&mut rest, &mut sink);
        let discard = timeout(&serving.environment, limits::DISCARD_TIME_MAX, discard);
        let _ = serving.stopping.unless_triggered(discard).await;
    }
    ended.map_err(|error| error.to_string())
}

type Routes = TowerToHyperService<axum::Router>;
type Request = hyper::Request<Incoming>;

/// The HTTP service of one connection. It attaches the connection's details to each request, and routes the request
/// once the connection has a slot.
struct HttpService {
    transport: TransportInfo,
    slot: Arc<ConnectionSlot>,
    serving: Arc<ConnectionContext>,
    routes: Routes,
    unread: UnreadBody,
}

impl Service<Request> for HttpService {
    type Response = Response;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response, Infallible>>;

    fn call(&self, request: Request) -> Self::Future {
        let version = request.version();
        let response = self.respond(request);
        if version != Version::HTTP_10 {
            return response;
        }
        Box::pin(response.map(|response| response.map(for_http_10)))
    }
}

impl HttpService {
    fn respond(&self, mut request: Request) -> BoxFuture<'static, Result<Response, Infallible>> {
        request.extensions_mut().insert(http::Peer(self.transport.peer));
        request.extensions_mut().insert(self.transport.clone());
        // HTTP/1.0 closes the connection unless the client asks otherwise, and hyper does not announce that.
        let is_last = self.serving.leaving.is_triggered()
            || (request.version() == Version::HTTP_10 && !request.headers().contains_key(header::CONNECTION));
        let (request, unread) = (self.unread.track(request), self.unread.clone());
        let finish = move |response| {
            if is_last || unread.exists() {
                with_connection_close(response)
            } else {
                response
            }
        };
        if self.slot.is_acquired() {
            return Box::pin(self.routes.call(request).map(move |response| response.map(finish)));
        }
        let (serving, slot, routes) = (self.serving.clone(), self.slot.clone(), self.routes.clone());
        Box::pin(async move {
            let is_operator = http::is_operator_path(request.uri().path()) && slot.try_acquire_reserved();
            if !is_operator && let Err(refusal) = serving.admit(&slot).await {
                return Ok(with_connection_close(refusal.into_response()));
            }
            let response = routes.call(request).await?;
            // Close the connection, so that later requests cannot reuse a slot that is reserved for operators.
            Ok(if is_operator {
                with_connection_close(response)
            } else {
                finish(response)
            })
        })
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

/// Marks a response as the last on its connection, with `Connection: close`.
pub(crate) fn with_connection_close(mut response: Response) -> Response {
    response
        .headers_mut()
        .insert(header::CONNECTION, HeaderValue::from_static("close"));
    response
}

/// Closes the connection with an explanation. The explanation is an HTTP response, because most tools can display one.
async fn decline(serving: &ConnectionContext, stream: Box<dyn Stream>, reason: &str) {
    let answer = http::problem::raw_response(&format!(
        "this connection was closed because {reason}; this port accepts HTTP/1.1 and the Seachange client protocol"
    ));
    write_and_close(serving, stream, &answer).await;
}

/// Writes a final message and closes the connection.
async fn write_and_close(serving: &ConnectionContext, mut stream: Box<dyn Stream>, last: &[u8]) {
    let written = async {
        stream.write_all(last).await?;
        stream.shutdown().await?;
        // Drain the input, because closing a socket with unread data may discard the message that was just written.
        let mut rest = [0; 1024];
        while stream.read(&mut rest).await? > 0 {}
        std::io::Result::Ok(())
    };
    // Ignore errors: the peer may have disconnected already, or may never read.
    let _ = timeout(&serving.environment, limits::DISCARD_TIME_MAX, written).await;
}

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

use crate::broker::{self, Broker};
use crate::codes::Refusal;
use crate::edge::EdgeOptions;
use crate::entrance::{Doorkeeper, Shown};
use crate::frames::{self, Frames};
use crate::http::{self, Api};
use crate::limits;
use crate::observe::{Counted, Observer};
use crate::places::Place;
use crate::router::Router;
use crate::sniff::{self, Protocol};
use crate::stop::Stop;
use crate::timer::EnvironmentTimer;
use crate::unread_body::UnreadBody;
use crate::workers::Workers;

/// The state shared by all connections.
pub(crate) struct Serving {
    environment: Environment,
    options: EdgeOptions,
    leaving: Stop,
    stopping: Stop,
    closing: Stop,
    doorkeeper: Arc<Doorkeeper>,
    frames: Frames,
    routes: axum::Router,
    http: http1::Builder,
    observer: Arc<Observer>,
    workers: Arc<Workers>,
}

impl Serving {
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
        let doorkeeper = Arc::new(Doorkeeper::new(
            environment.clone(),
            cluster.clone(),
            options.entrance.clone(),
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
        Serving {
            environment,
            options,
            leaving,
            stopping,
            closing,
            doorkeeper,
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
            self.doorkeeper.clone(),
            self.workers.clone(),
            address,
            limits,
            stopping,
        )
    }

    /// Counts a connection that arrived while the connection limit was reached.
    pub fn note_late(&self) {
        self.observer.measures.late.increment();
    }

    /// Waits for a regular connection slot. Fails with `overloaded` on timeout.
    async fn admit(&self, place: &Place) -> Result<(), Refusal> {
        let _waits = self.observer.measures.waiting.hold(1);
        if let Ok(true) = timeout(&self.environment, self.options.limits.hold_max, place.wait()).await {
            return Ok(());
        }
        self.observer.measures.turned_away.increment();
        Err(Refusal::new(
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
    serving: &Arc<Serving>,
    stream: Box<dyn Stream>,
    peer: SocketAddr,
    place: Arc<Place>,
    broker: Option<Arc<Broker>>,
) {
    let Some(shown) = serving.doorkeeper.arrive(peer) else {
        return;
    };
    let closing = serving.closing.said().fuse();
    let has_to_go = async {
        place.has_to_go().await;
        serving.environment.sleep(limits::LEAVE_TIME_MAX).await;
        // The connection may have obtained a regular slot during the grace period.
        place.has_to_go().await;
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
            return speak(serving, stream, shown, &place).await;
        };
        if let Err(reason) = Box::pin(speak_kafka(serving, &broker, stream, shown, &place)).await {
            broker.tell_closed(peer, &reason);
        }
    }
    .fuse();
    futures::pin_mut!(closing, has_to_go, served);
    futures::select_biased! {
        () = served => {}
        () = closing => tracing::debug!(%peer, "connection closed: the node is stopping"),
        () = has_to_go => tracing::debug!(%peer, "connection closed: other connections are waiting for its slot"),
    }
}

async fn speak(serving: &Arc<Serving>, mut stream: Box<dyn Stream>, mut shown: Shown, place: &Arc<Place>) {
    let peer = shown.peer;
    let mut first = first_bytes(serving, stream.as_mut(), place).await;
    if let Some(Ok(Ok((Protocol::Secure, read)))) = &first
        && let Some(keeper) = &serving.options.entrance.keeper
    {
        stream = match secure(serving, keeper, Rewound::new(read.to_vec(), stream), &mut shown).await {
            Ok(stream) => stream,
            Err(reason) => {
                serving.doorkeeper.refused_connection(peer, &reason);
                return;
            }
        };
        first = first_bytes(serving, stream.as_mut(), place).await;
    }
    let Some(first) = first else { return };
    let measures = &serving.observer.measures;
    let ended = match first {
        Ok(Ok((Protocol::Frames | Protocol::Http, _))) if !shown.is_secure && serving.doorkeeper.takes_tls_only() => {
            let what = "it does not use TLS, which this node requires: give the client the CA certificate (--ca)";
            decline(serving, stream, what).await;
            Err(what.to_owned())
        }
        Ok(Ok((Protocol::Frames, _))) => {
            measures.frames_accepted.increment();
            let _open = measures.frames_open.hold(1);
            speak_frames(serving, stream, shown, place).await
        }
        Ok(Ok((Protocol::Http, read))) => {
            measures.http_accepted.increment();
            let _open = measures.http_open.hold(1);
            speak_http(serving, Rewound::new(read.to_vec(), stream), shown, place).await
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

async fn speak_kafka(
    serving: &Serving,
    broker: &Arc<Broker>,
    mut stream: Box<dyn Stream>,
    mut shown: Shown,
    place: &Place,
) -> Result<(), String> {
    let first = timeout(
        &serving.environment,
        serving.options.limits.head_time_max,
        stream.read_u8(),
    );
    let Some(Ok(Ok(first))) = serving.stopping.unless_said(first).await else {
        return Ok(());
    };
    if !place.is_own() {
        serving.admit(place).await.map_err(|refusal| refusal.0.detail)?;
    }
    let stream = Rewound::new([first], stream);
    // The first byte identifies TLS unambiguously, because no valid Kafka request length starts with that byte.
    let stream = match (first, &serving.options.entrance.keeper) {
        (credentials::TLS_FIRST_BYTE, Some(keeper)) => {
            let secured = secure(serving, keeper, stream, &mut shown).await;
            secured.inspect_err(|reason| serving.doorkeeper.refused_connection(shown.peer, reason))?
        }
        (credentials::TLS_FIRST_BYTE, None) => {
            return Err("the client uses TLS, but the node has no certificate".to_owned());
        }
        _ => Box::new(stream),
    };
    broker::serve(broker, stream, shown).await
}

/// Performs the TLS handshake, and records the client's certificate in `shown`.
async fn secure(
    serving: &Serving,
    keeper: &Keeper,
    stream: Rewound,
    shown: &mut Shown,
) -> Result<Box<dyn Stream>, String> {
    let accepting = keeper.accept(Box::new(stream), Purpose::Clients);
    let accepted = timeout(&serving.environment, serving.options.limits.head_time_max, accepting).await;
    let accepted = accepted.map_err(|_| "the TLS handshake timed out".to_owned())?;
    let Accepted {
        stream,
        certificate,
        proof,
        ..
    } = accepted.map_err(|error| error.to_string())?;
    shown.is_secure = true;
    shown.certificate = certificate.map(Arc::new);
    shown.proof = proof.map(Arc::new);
    Ok(stream)
}

type First = Result<std::io::Result<(Protocol, Bytes)>, TimedOut>;

/// Reads a connection's first bytes to detect its protocol. Returns `None` if the node is stopping or the connection
/// was evicted.
async fn first_bytes(serving: &Serving, stream: &mut dyn Stream, place: &Place) -> Option<First> {
    let stopping = serving.stopping.said().fuse();
    let limit = serving.options.limits.head_time_max;
    let sniffed = timeout(&serving.environment, limit, sniff::sniff(stream)).fuse();
    let has_to_go = place.has_to_go().fuse();
    futures::pin_mut!(stopping, sniffed, has_to_go);
    futures::select_biased! {
        first = sniffed => Some(first),
        () = stopping => None,
        () = has_to_go => None,
    }
}

async fn speak_frames(serving: &Serving, stream: Box<dyn Stream>, shown: Shown, place: &Place) -> Result<(), String> {
    if !place.is_own()
        && let Err(refusal) = serving.admit(place).await
    {
        say(serving, stream, &frames::bare(&refusal)).await;
        return Err(refusal.0.detail);
    }
    serving.frames.serve(stream, shown).await
}

async fn speak_http(serving: &Arc<Serving>, stream: Rewound, shown: Shown, place: &Arc<Place>) -> Result<(), String> {
    let unread = UnreadBody::default();
    let service = Asked {
        shown,
        place: place.clone(),
        serving: serving.clone(),
        routes: TowerToHyperService::new(serving.routes.clone()),
        unread: unread.clone(),
    };
    let mut connection = serving.http.serve_connection(TokioIo::new(stream), service);
    let ended = {
        let stopping = serving.stopping.said().fuse();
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
        let _ = serving.stopping.unless_said(discard).await;
    }
    ended.map_err(|error| error.to_string())
}

type Routes = TowerToHyperService<axum::Router>;
type Request = hyper::Request<Incoming>;

/// The HTTP service of one connection. It attaches the connection's details to each request, and routes the request
/// once the connection has a slot.
struct Asked {
    shown: Shown,
    place: Arc<Place>,
    serving: Arc<Serving>,
    routes: Routes,
    unread: UnreadBody,
}

impl Service<Request> for Asked {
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

impl Asked {
    fn respond(&self, mut request: Request) -> BoxFuture<'static, Result<Response, Infallible>> {
        request.extensions_mut().insert(http::Peer(self.shown.peer));
        request.extensions_mut().insert(self.shown.clone());
        // HTTP/1.0 closes the connection unless the client asks otherwise, and hyper does not announce that.
        let is_last = self.serving.leaving.is_said()
            || (request.version() == Version::HTTP_10 && !request.headers().contains_key(header::CONNECTION));
        let (request, unread) = (self.unread.track(request), self.unread.clone());
        let finish = move |response| {
            if is_last || unread.exists() {
                last(response)
            } else {
                response
            }
        };
        if self.place.is_own() {
            return Box::pin(self.routes.call(request).map(move |response| response.map(finish)));
        }
        let (serving, place, routes) = (self.serving.clone(), self.place.clone(), self.routes.clone());
        Box::pin(async move {
            let is_operator = http::is_operators(request.uri().path()) && place.take_operators();
            if !is_operator && let Err(refusal) = serving.admit(&place).await {
                return Ok(last(refusal.into_response()));
            }
            let response = routes.call(request).await?;
            // Close the connection, so that later requests cannot reuse a slot that is reserved for operators.
            Ok(if is_operator { last(response) } else { finish(response) })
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
pub(crate) fn last(mut response: Response) -> Response {
    response
        .headers_mut()
        .insert(header::CONNECTION, HeaderValue::from_static("close"));
    response
}

/// Closes the connection with an explanation. The explanation is an HTTP response, because most tools can display one.
async fn decline(serving: &Serving, stream: Box<dyn Stream>, what: &str) {
    let answer = http::problem::bare(&format!(
        "this connection was closed because {what}; this port accepts HTTP/1.1 and the Seachange client protocol"
    ));
    say(serving, stream, &answer).await;
}

/// Writes a final message and closes the connection.
async fn say(serving: &Serving, mut stream: Box<dyn Stream>, last: &[u8]) {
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

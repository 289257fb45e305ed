//! The binary client protocol. A connection can have many commands in flight, and their responses arrive in any order.
//!
//! One task serves each connection. It reads the available requests, submits them to the cluster, and writes all ready
//! responses at once. A log round that completes a thousand commands therefore costs one wake-up and one write.

mod batcher;
mod exchange;
mod handlers;
mod pipe;

use std::pin::pin;
use std::sync::Arc;

use client::wire::Code;
use client::wire::frames::{
    ErrorAnswer, FromClient, FromServer, Hello, HelloAnswer, Secret, VERSION_MAX, VERSION_MIN, negotiate,
};
use client::wire::limits::HELLO_ADDRESSES_MAX;
use environment::{Environment, Stream, timeout};
use futures::future::{Either, select};
use machine::{Action, Cluster, ClusterId, Fence, Right};

use crate::codes::ApiError;
use crate::limits::{CATCH_UP_TIME_MAX, Limits};
use crate::migration::successor;
use crate::routing::router::Router;
use crate::security::authenticator;
use crate::security::authenticator::{AuthenticatedClient, Authenticator, TransportInfo};
use crate::server::edge::EdgeOptions;
use crate::server::stop::Stop;
use crate::telemetry::RouteMetrics;
use pipe::Pipe;

/// The interval for rechecking the credentials of a client whose connection is proxied to another cluster.
const CREDENTIAL_CHECK_INTERVAL: std::time::Duration = std::time::Duration::from_secs(1);

/// The correlation id of frames that apply to the whole connection.
const CONNECTION: u64 = 0;

/// The route labels of the request types, for metrics and traces.
const SUBMIT: &str = "frames/submit";
const OPEN_SESSION: &str = "frames/open_session";
const GET: &str = "frames/get";

/// The server for the binary client protocol.
pub(crate) struct Frames {
    environment: Environment,
    cluster: Arc<dyn Cluster>,
    router: Arc<Router>,
    authenticator: Arc<Authenticator>,
    limits: Limits,
    stopping: Stop,
    binary: String,
    is_gateway: bool,
    /// The metrics for commands, session requests and reads.
    submits: Arc<RouteMetrics>,
    sessions: Arc<RouteMetrics>,
    gets: Arc<RouteMetrics>,
}

impl Frames {
    pub fn new(
        environment: Environment,
        cluster: Arc<dyn Cluster>,
        (router, doorkeeper): (Arc<Router>, Arc<Authenticator>),
        options: &EdgeOptions,
        stopping: Stop,
    ) -> Self {
        let metrics = &router.observer.metrics;
        Frames {
            submits: metrics.route(SUBMIT),
            sessions: metrics.route(OPEN_SESSION),
            gets: metrics.route(GET),
            environment,
            cluster,
            router,
            authenticator: doorkeeper,
            limits: options.limits.clone(),
            stopping,
            binary: options.binary.clone(),
            is_gateway: options.is_gateway,
        }
    }

    /// Serves a connection whose magic bytes have been read.
    ///
    /// # Errors
    /// Returns the reason, for logging, if the connection ended before the client closed it.
    pub async fn serve(&self, stream: Box<dyn Stream>, transport: TransportInfo) -> Result<(), String> {
        let mut pipe = Pipe::new(stream);
        let handshake = match timeout(
            &self.environment,
            self.limits.frame_time_max,
            self.perform_handshake(&mut pipe, &transport),
        )
        .await
        {
            Ok(handshake) => handshake,
            Err(_) => Err("timed out waiting for the first frame".to_owned()),
        };
        let ended = match handshake {
            Ok((mut hello, client)) => {
                let _connected = self.router.observer.metrics.clients.hold(&hello.binary);
                let catalog = self.cluster.catalog();
                match catalog.cluster.service.successor() {
                    Some(fence) => {
                        // Forward the identity from the client's certificate. Otherwise the successor would treat the
                        // client as this node.
                        let own = hello.token.take().filter(|token| !authenticator::is_relayed(&token.0));
                        let relayed = || Secret(authenticator::relay_token(&client.principal));
                        hello.token = Some(own.unwrap_or_else(relayed));
                        return self.proxy_to_successor(pipe, (hello, &client), fence).await;
                    }
                    None => self.exchange(&mut pipe, &client).await,
                }
            }
            Err(reason) => Err(reason),
        };
        // The remaining output explains why the connection ends. The timeout bounds the wait for a peer that does not
        // read it.
        let _ = timeout(&self.environment, self.limits.frame_time_max, pipe.close()).await;
        ended
    }

    /// Proxies the connection to the successor cluster if the client sends more data. A client that can follow the
    /// redirect in the handshake disconnects instead.
    async fn proxy_to_successor(
        &self,
        mut pipe: Pipe,
        (hello, client): (Hello, &AuthenticatedClient),
        fence: &Fence,
    ) -> Result<(), String> {
        let more = {
            let more = pin!(timeout(&self.environment, self.limits.idle_time_max, pipe.more()));
            match select(more, pin!(self.stopping.triggered())).await {
                Either::Left((Ok(Ok(count)), _)) => count,
                Either::Left(_) | Either::Right(_) => 0,
            }
        };
        match more {
            0 => Ok(()),
            // The client reconnects, and is then served here.
            _ if !self.still_has_successor().await => Ok(()),
            _ => {
                successor::proxy_connection(
                    &self.environment,
                    (fence, self.is_gateway),
                    (hello, pipe.into_parts()),
                    self.until_credentials_expire(client),
                )
                .await
            }
        }
    }

    /// Catches up for a limited time, and returns whether another cluster still serves. A replaying node may show a handover that
    /// was reverted since. The protocol has no hop count, so the two clusters would forward a connection to each other endlessly.
    async fn still_has_successor(&self) -> bool {
        let _ = timeout(&self.environment, CATCH_UP_TIME_MAX, self.cluster.fresh()).await;
        self.cluster.catalog().cluster.service.successor().is_some()
    }

    /// Completes when the node stops or the client's credentials become invalid. This node must check them, because the
    /// successor never sees the client's certificate.
    async fn until_credentials_expire(&self, client: &AuthenticatedClient) {
        let fresh = async {
            while self.authenticator.require_valid_credentials(client).is_ok() {
                self.environment.sleep(CREDENTIAL_CHECK_INTERVAL).await;
            }
        };
        self.stopping.unless_triggered(fresh).await;
    }

    async fn perform_handshake(
        &self,
        pipe: &mut Pipe,
        transport: &TransportInfo,
    ) -> Result<(Hello, AuthenticatedClient), String> {
        let first = match pipe.next_frame().await {
            Ok(Some(frame)) => FromClient::decode(&frame),
            Ok(None) => return Err("the connection ended before its first frame".into()),
            Err(pipe::Error::Frame(error)) => Err(error),
            Err(pipe::Error::Io(error)) => return Err(error.to_string()),
        };
        let refusal = match first {
            Ok(FromClient::Hello(hello)) => match self.admit(&hello, transport).await {
                Ok((answer, client)) => {
                    pipe.push(CONNECTION, &FromServer::HelloAnswer(answer));
                    pipe.flush().await.map_err(|error| error.to_string())?;
                    return Ok((hello, client));
                }
                Err(refusal) => refusal,
            },
            Ok(FromClient::Submit(_) | FromClient::OpenSession | FromClient::Get(_)) => {
                ApiError::malformed("the first frame must be a Hello, which specifies the client's protocol version")
            }
            Err(error) => ApiError::malformed(error.to_string()),
        };
        pipe.push(CONNECTION, &error_frame(&refusal));
        Err(refusal.0.detail)
    }

    /// Authenticates and authorizes a handshake. A gateway leaves authorization to the upstream cluster.
    async fn admit(
        &self,
        hello: &Hello,
        transport: &TransportInfo,
    ) -> Result<(HelloAnswer, AuthenticatedClient), ApiError> {
        let token = hello.token.as_ref().map(|token| token.0.as_str());
        if self.is_gateway {
            let client = self.authenticator.authenticate_at_gateway(
                transport,
                token.and_then(authenticator::relayed_caller),
                None,
            )?;
            transport.mark_authenticated();
            return Ok((self.hello_response(hello)?, client));
        }
        self.authenticator.catch_up_for_token(token).await?;
        let (client, permission) = (
            self.authenticator.authenticate_hello(transport, token)?,
            Action::to(Right::See),
        );
        self.authenticator.catch_up_for_right(&client, &permission).await?;
        self.authenticator.require(&client, &permission)?;
        self.authenticator.count_connection(transport, &client)?;
        Ok((self.hello_response(hello)?, client))
    }

    fn hello_response(&self, hello: &Hello) -> Result<HelloAnswer, ApiError> {
        let Some(version) = negotiate(hello.version_min, hello.version_max) else {
            return Err(ApiError::new(
                Code::VersionUnsupported,
                format!(
                    "the client supports versions {} to {} of the client protocol, but this node supports \
                         {VERSION_MIN} to {VERSION_MAX}: use a client of this node's release ({})",
                    hello.version_min, hello.version_max, self.binary
                ),
            ));
        };
        let status = self.cluster.status();
        if status.cluster.0 == 0 {
            return Err(ApiError::new(
                Code::Unavailable,
                "this node is not part of a cluster yet: wait until it has joined one, or connect to another node",
            ));
        }
        let catalog = self.cluster.catalog();
        let predecessors = &catalog.cluster.service.predecessors;
        let serves_cluster =
            |cluster: u64| self.is_gateway || cluster == status.cluster.0 || predecessors.contains(&ClusterId(cluster));
        if let Some(wanted) = hello.cluster.filter(|wanted| !serves_cluster(*wanted)) {
            return Err(ApiError::new(
                Code::WrongCluster,
                format!(
                    "the client belongs to cluster {wanted:016x}, but this node belongs to {:016x}: check the \
                         address",
                    status.cluster.0
                ),
            ));
        }
        // A gateway does not redirect its clients to the upstream nodes.
        let successor = catalog.cluster.service.successor().filter(|_| !self.is_gateway);
        let members = match successor {
            Some(fence) => fence.addresses.clone(),
            None => {
                let members = status.members.iter();
                members.filter_map(|member| self.router.address(member.node)).collect()
            }
        };
        let leader = match successor {
            Some(fence) => Some(successor::any_address(&self.environment, fence)),
            None => status.leader.and_then(|leader| self.router.address(leader)),
        };
        let recoveries = &catalog.cluster.members.recoveries;
        Ok(HelloAnswer {
            version,
            // Echo the client's cluster id, so that a client of a predecessor cluster accepts this node.
            cluster: hello.cluster.unwrap_or(status.cluster.0),
            node: status.node.0,
            binary: self.binary.clone(),
            leader_http: leader,
            members_http: members.into_iter().take(HELLO_ADDRESSES_MAX).collect(),
            epoch: catalog.epoch(),
            lost_behind: recoveries.last().map_or(0, |last| last.how.held.0),
        })
    }
}

/// Encodes the rejection of a connection as its first and only frame.
pub(crate) fn encode_connection_error(refusal: &ApiError) -> Vec<u8> {
    let mut frame = Vec::new();
    // A short message always fits in a frame. If encoding failed, the connection would close without an explanation.
    let _ = error_frame(refusal).encode(CONNECTION, &mut frame);
    frame
}

fn error_frame(refusal: &ApiError) -> FromServer {
    FromServer::Error(ErrorAnswer {
        code: refusal.0.code,
        detail: refusal.0.detail.clone(),
        leader_http: refusal.0.leader_http.clone(),
    })
}

//! The binary client protocol. A connection can have many commands in flight, and their responses arrive in any order.
//!
//! One task serves each connection. It reads the available requests, submits them to the cluster, and writes all ready
//! responses at once. A log round that completes a thousand commands therefore costs one wake-up and one write.

mod batcher;
mod exchange;
mod handlers;
pub(crate) mod handshake;
mod pipe;
mod relay;

use std::sync::Arc;

use client::wire::Code;
use client::wire::frames::{Hello, HelloAnswer};
use client::wire::limits::HELLO_ADDRESSES_MAX;
use environment::{BoxFuture, Stream, timeout};
use machine::{Action, Cluster, ClusterId, Right};

use crate::authenticator::{AuthenticatedClient, Authenticator, TransportInfo};
use crate::codes::ApiError;
use crate::limits::CATCH_UP_TIME_MAX;
use crate::routing::router::Router;
use crate::routing::successor;
use crate::server::connection::Backend;
use crate::server::error::ConnectionError;
use crate::server::listener::Server;
use crate::service::layouts::Readers;
use crate::telemetry::RouteMetrics;
use handshake::FramedConnection;

/// The route labels of the request types, for metrics and traces.
const SUBMIT: &str = "frames/submit";
const OPEN_SESSION: &str = "frames/open_session";
const GET: &str = "frames/get";

/// The server for the binary client protocol.
pub(crate) struct Frames {
    server: Arc<Server>,
    cluster: Arc<dyn Cluster>,
    router: Arc<Router>,
    authenticator: Arc<Authenticator>,
    /// The metrics for commands, session requests and reads.
    submits: Arc<RouteMetrics>,
    sessions: Arc<RouteMetrics>,
    gets: Arc<RouteMetrics>,
    pub layout_readers: Arc<Readers>,
    /// The number of connections so far.
    connections: std::sync::atomic::AtomicU64,
}

impl Backend for Frames {
    fn requires_credentials(&self) -> bool {
        self.authenticator.requires_credentials()
    }

    fn serve_frames(
        &self,
        stream: Box<dyn Stream>,
        transport: TransportInfo,
    ) -> BoxFuture<'_, Result<(), ConnectionError>> {
        Box::pin(self.serve(stream, transport))
    }
}

impl Frames {
    pub fn new(
        server: Arc<Server>,
        cluster: Arc<dyn Cluster>,
        router: Arc<Router>,
        authenticator: Arc<Authenticator>,
    ) -> Self {
        Frames {
            connections: 0.into(),
            layout_readers: Arc::default(),
            submits: server.metrics.route(SUBMIT),
            sessions: server.metrics.route(OPEN_SESSION),
            gets: server.metrics.route(GET),
            server,
            cluster,
            router,
            authenticator,
        }
    }

    async fn serve(&self, stream: Box<dyn Stream>, transport: TransportInfo) -> Result<(), ConnectionError> {
        let admit = |hello| self.admit(hello, &transport);
        let mut connection = FramedConnection::accept(&self.server, stream, admit).await?;
        let _connected = self.server.metrics.clients.hold(&connection.hello.binary);
        let successor = self.cluster.catalog().cluster.service.successor().cloned();
        let Some(fence) = successor else {
            let expiries = [connection.client.expires, transport.certificate_expires()];
            let expires = expiries.into_iter().flatten().min();
            let ended = self.exchange(&mut connection.pipe, &connection.client, expires).await;
            handshake::close(&self.server, &mut connection.pipe).await;
            return ended;
        };
        // A client that can follow the redirect in the handshake disconnects instead of sending a request. If the handover
        // was reverted meanwhile, the client reconnects and is then served here.
        if !connection.has_request(&self.server).await || !self.still_has_successor().await {
            return Ok(());
        }
        // Another cluster at the successor's address must reject the connection, even if the client named no cluster.
        connection.hello.cluster = Some(fence.to.0);
        let upstream = successor::connect(&self.server.environment, &fence).await?;
        connection.relay(&self.server, upstream).await
    }

    /// Catches up with the log for a limited time, and returns whether a successor cluster still serves the clients. A
    /// node that is replaying its log may show a handover that has since been reverted. The protocol has no hop count,
    /// so the two clusters would forward a connection to each other endlessly.
    async fn still_has_successor(&self) -> bool {
        let _ = timeout(&self.server.environment, CATCH_UP_TIME_MAX, self.cluster.fresh()).await;
        self.cluster.catalog().cluster.service.successor().is_some()
    }

    /// Authenticates and authorizes a handshake.
    async fn admit(
        &self,
        hello: Hello,
        transport: &TransportInfo,
    ) -> Result<(HelloAnswer, AuthenticatedClient), ApiError> {
        let token = hello.token.as_ref().map(|token| token.0.as_str());
        self.authenticator.catch_up_for_token(token).await?;
        let client = self.authenticator.authenticate_hello(transport, token)?;
        let permission = Action::to(Right::See);
        self.authenticator.catch_up_for_right(&client, &permission).await?;
        self.authenticator.require(&client, &permission)?;
        self.authenticator.count_connection(transport, &client)?;
        Ok((self.hello_response(&hello)?, client))
    }

    fn hello_response(&self, hello: &Hello) -> Result<HelloAnswer, ApiError> {
        let version = handshake::negotiate_version(hello, &self.server.binary)?;
        let status = self.cluster.status();
        if status.cluster.0 == 0 {
            return Err(ApiError::new(
                Code::Unavailable,
                "this node is not part of a cluster yet: wait until it has joined one, or connect to another node",
            ));
        }
        let catalog = self.cluster.catalog();
        let predecessors = &catalog.cluster.service.predecessors;
        let serves_cluster = |cluster: u64| cluster == status.cluster.0 || predecessors.contains(&ClusterId(cluster));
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
        let (members, leader) = if let Some(fence) = catalog.cluster.service.successor() {
            let leader = successor::any_address(&self.server.environment, fence);
            (fence.addresses.clone(), Some(leader))
        } else {
            let address = |node| self.router.address(node);
            let members = status.members.iter().filter_map(|member| address(member.node));
            (members.collect(), status.leader.and_then(address))
        };
        let recoveries = &catalog.cluster.members.recoveries;
        Ok(HelloAnswer {
            version,
            // Echo the client's cluster id, so that a client of a predecessor cluster accepts this node.
            cluster: hello.cluster.unwrap_or(status.cluster.0),
            node: status.node.0,
            binary: self.server.binary.clone(),
            leader_http: leader,
            members_http: members.into_iter().take(HELLO_ADDRESSES_MAX).collect(),
            epoch: catalog.epoch(),
            lost_behind: recoveries.last().map_or(0, |last| last.request.held.0),
        })
    }
}

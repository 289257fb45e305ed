//! A stateless proxy that gives clients one address while clusters take over from each other.
//!
//! A gateway shares a node's listener, TLS policy, origin check and forwarding code. It verifies client certificates
//! and names each request's principal, but leaves tokens and authorization to the cluster. All that it knows about the
//! cluster comes from a [`ClusterLocator`].

mod frames;
mod http;

use std::sync::Arc;

use client::wire::Code;
use credentials::TlsReloader;
use environment::{Environment, Listener};
use machine::ClusterId;

use crate::api::routes::TABLE;
use crate::authenticator::AuthOptions;
use crate::codes::ApiError;
use crate::limits::Limits;
use crate::routing::proxy::Upstream;
use crate::server::connection::ConnectionContext;
use crate::server::listener::{self, EdgeHandle, Server};
use crate::server::workers::Workers;

/// The source from which a gateway learns where to forward requests.
pub trait ClusterLocator: Send + Sync {
    /// Returns the last known location of the serving cluster. It is called for every request, so it must not block.
    fn locate(&self) -> Arc<ClusterLocation>;
}

/// The location of the cluster that serves clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterLocation {
    pub cluster: ClusterId,
    /// The HTTP addresses of its nodes, in order of preference.
    pub addresses: Vec<String>,
    /// Whether the cluster responded to the latest check, and had a quorum. This affects only the gateway's readiness.
    pub is_responding: bool,
}

/// The configuration of a gateway.
#[derive(Debug, Clone, Default)]
pub struct GatewayOptions {
    /// Connection and timeout limits.
    pub limits: Limits,
    /// The TLS configuration for clients, or `None` if the gateway accepts only plaintext.
    pub tls: Option<Arc<TlsReloader>>,
    /// Whether to reject plaintext and invalid client certificates, and to limit each host's unauthenticated connections.
    pub is_strict: bool,
    /// The binary's version, which is reported in the client protocol's handshake.
    pub binary: String,
}

/// Starts accepting connections, and continues until the returned handle is drained.
///
/// The gateway reaches the cluster through `environment`, whose certificate vouches for the principals that it names.
pub fn serve(
    environment: Environment,
    listener: Box<dyn Listener>,
    locator: Arc<dyn ClusterLocator>,
    options: GatewayOptions,
) -> EdgeHandle {
    let auth = AuthOptions {
        tls: options.tls,
        is_strict: options.is_strict,
        ..AuthOptions::default()
    };
    let server = Server::new(environment, options.limits, &auth, options.binary);
    let handle = server.handle(listener.local_addr());
    let gateway = Arc::new(Gateway {
        workers: Workers::new(server.environment.clone()),
        server: server.clone(),
        locator,
    });
    let context = ConnectionContext::new(server, &TABLE, gateway.clone(), gateway);
    listener::accept(&context, listener, None);
    handle
}

struct Gateway {
    server: Arc<Server>,
    locator: Arc<dyn ClusterLocator>,
    workers: Workers,
}

impl Gateway {
    /// Connects to the first reachable node of the serving cluster.
    async fn connect(&self) -> Result<Upstream, ApiError> {
        let location = self.locator.locate();
        let connected = Upstream::connect(&self.server.environment, &location.addresses, 0).await;
        connected.map_err(|error| {
            let detail = format!(
                "this gateway forwards to cluster {:016x}, which is not responding ({error}), so nothing was done: retry \
                 when it is reachable",
                location.cluster.0
            );
            ApiError::new(Code::Unavailable, detail)
        })
    }
}

//! Accepts connections within the connection limit, and drains them. Nodes and gateways share this code.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use environment::metrics::Rarely;
use environment::{Environment, Listener, timeout};
use futures::FutureExt;
use tracing::{Instrument, debug_span};

use super::connection::{self, ConnectionContext, KafkaBackend};
use super::connection_limit::{ConnectionSlots, SlotLimits};
use super::stop::Stop;
use crate::authenticator::{AuthOptions, TransportSecurity};
use crate::limits::{self, Limits};
use crate::telemetry::EdgeMetrics;

/// The state of a client-facing server that does not depend on a cluster.
pub(crate) struct Server {
    pub environment: Environment,
    /// The configured limits, with the connection limit reduced to fit the open file limit.
    pub limits: Limits,
    /// The binary's version.
    pub binary: String,
    pub metrics: Arc<EdgeMetrics>,
    pub security: Arc<TransportSecurity>,
    slots: Arc<ConnectionSlots>,
    /// Signals that the server is about to stop, although it still serves requests.
    pub draining: Stop,
    /// Signals that the server accepts no further connections or requests.
    pub stopping: Stop,
    /// Signals that the drain has timed out, and closes the remaining connections.
    pub closing: Stop,
}

impl Server {
    pub fn new(environment: Environment, mut limits: Limits, auth: &AuthOptions, binary: String) -> Arc<Server> {
        let files_max = environment.system.usage().map_or(0, |usage| usage.files_max);
        let slots = SlotLimits::of(limits.connections_max, files_max);
        limits.connections_max = slots.common;
        let metrics = Arc::<EdgeMetrics>::default();
        let security = TransportSecurity::new(environment.clone(), auth, slots.common, metrics.clone());
        Arc::new(Server {
            security: Arc::new(security),
            environment,
            limits,
            binary,
            metrics,
            slots: Arc::new(ConnectionSlots::new(slots)),
            draining: Stop::default(),
            stopping: Stop::default(),
            closing: Stop::default(),
        })
    }

    /// Returns the handle that stops this server, which listens on `address`.
    pub fn handle(self: &Arc<Self>, address: SocketAddr) -> EdgeHandle {
        EdgeHandle {
            server: self.clone(),
            address,
        }
    }
}

/// A handle for stopping a node's edge or a gateway. Dropping the handle does not stop the server.
pub struct EdgeHandle {
    server: Arc<Server>,
    address: SocketAddr,
}

impl std::fmt::Debug for EdgeHandle {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("EdgeHandle")
            .field("address", &self.address)
            .finish()
    }
}

/// The result of draining the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Drained {
    /// Every in-flight request completed.
    Clean,
    /// Some connections were closed forcibly at the deadline.
    Cut,
}

impl EdgeHandle {
    /// Returns the listening address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Continues to serve, but fails readiness checks and closes each HTTP connection after its next response. Load
    /// balancers and clients can then move to other nodes before this one stops.
    pub fn start_draining(&self) {
        self.server.draining.trigger();
    }

    /// Stops accepting connections, waits up to `limit` for in-flight requests, ends followed streams, and closes every
    /// connection. The listening socket is closed when this returns.
    pub async fn drain(&self, limit: Duration) -> Drained {
        self.server.stopping.trigger();
        let closed = self.server.slots.all_closed();
        if timeout(&self.server.environment, limit, closed).await.is_ok() {
            return Drained::Clean;
        }
        self.server.closing.trigger();
        // This wait is short, because each remaining connection ends at its next poll.
        self.server.slots.all_closed().await;
        Drained::Cut
    }
}

/// Accepts connections until the server stops. They use the Kafka protocol if `broker` is set.
pub(crate) fn accept(
    context: &Arc<ConnectionContext>,
    listener: Box<dyn Listener>,
    broker: Option<Arc<dyn KafkaBackend>>,
) {
    let name = broker.as_ref().map_or("edge-accept", |_| "kafka-accept");
    let acceptor = Acceptor {
        server: context.server.clone(),
        context: context.clone(),
        broker,
        limit_log: Rarely::every(limits::FULL_WARNING_INTERVAL),
    };
    context.server.environment.spawn_essential(name, acceptor.run(listener));
}

struct Acceptor {
    server: Arc<Server>,
    context: Arc<ConnectionContext>,
    broker: Option<Arc<dyn KafkaBackend>>,
    limit_log: Rarely,
}

impl Acceptor {
    async fn run(self, listener: Box<dyn Listener>) {
        // The listener holds a slot while its socket is open, so that `drain` waits for the socket to close.
        let Some(_own_permit) = self.server.slots.open().await else {
            return;
        };
        while !self.server.stopping.is_triggered() {
            let stop = self.server.stopping.triggered().fuse();
            let next = self.next(listener.as_ref()).fuse();
            futures::pin_mut!(stop, next);
            futures::select_biased! {
                () = stop => break,
                () = next => {}
            }
        }
    }

    async fn next(&self, listener: &dyn Listener) {
        let Some(open) = self.server.slots.open().await else {
            return;
        };
        match listener.accept_with_local().await {
            Ok((stream, peer, local)) => {
                let slot = Arc::new(self.server.slots.admit(open));
                if !slot.is_acquired() {
                    self.log_connection_limit();
                }
                let (context, broker) = (self.context.clone(), self.broker.clone());
                self.server.environment.spawn("edge-connection", async move {
                    let span = debug_span!("connection", %peer);
                    connection::serve(&context, stream, peer, local, slot, broker)
                        .instrument(span)
                        .await;
                });
            }
            Err(error) => {
                tracing::warn!(%error, "a connection could not be accepted");
                self.server.environment.sleep(limits::ACCEPT_PAUSE).await;
            }
        }
    }

    fn log_connection_limit(&self) {
        self.server.metrics.delayed.increment();
        if let Some(also) = self.limit_log.happened(self.server.environment.clock.now()) {
            let connections_max = self.server.limits.connections_max;
            tracing::warn!(
                connections_max,
                also_since_the_last_line = also,
                "the connection limit is reached: new connections wait for a slot; health checks and operator \
                     requests are still served"
            );
        }
    }
}

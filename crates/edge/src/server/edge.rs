use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use environment::measure::Rarely;
use environment::{Environment, Listener, timeout};
use futures::FutureExt;
use machine::{Catalog, Cluster, Contract, MeterNumber, Topics, TransformError, Version};

use super::connection;
use super::connection::ConnectionContext;
use super::connection_limit::{ConnectionSlots, SlotLimits};
use super::stop::Stop;
use crate::kafka::Broker;
use crate::limits::{self, Limits};
use crate::security::authenticator::AuthOptions;
use crate::telemetry::ObserveOptions;

/// Validates a module's bytes before they are written to the log. An error contains a stable code and a human-readable
/// message.
pub type ModuleCheck = Arc<dyn Fn(&[u8]) -> Result<(), (String, String)> + Send + Sync>;

/// A human-readable description of each program in a manifest, with the result of compiling it.
pub type CompiledPrograms = Vec<(String, Result<(), TransformError>)>;

/// Compiles a manifest's programs in the same way that every node does before the switch.
pub type ProgramCheck = Arc<dyn Fn(&Catalog, &Contract) -> CompiledPrograms + Send + Sync>;

/// The configuration of a node's client-facing servers.
#[derive(Clone)]
pub struct EdgeOptions {
    /// Connection, concurrency and timeout limits.
    pub limits: Limits,
    /// Validates each uploaded module before any part of it is written to the log. The check can take seconds of CPU
    /// time, so it runs on its own thread.
    pub module_check: Option<ModuleCheck>,
    /// Validates the programs of each planned version before the plan is written to the log. This check also runs on
    /// its own thread.
    pub program_check: Option<ProgramCheck>,
    /// The native application versions that are linked into this binary.
    pub linked: Vec<(String, Version)>,
    /// The application that implements collections of documents. Without it, there are no collections.
    pub documents: Option<crate::Documents>,
    /// The binary's version, which is reported in the client protocol's handshake.
    pub binary: String,
    /// The fuel meter for a new version whose plan does not specify one.
    pub meter: MeterNumber,
    /// The options for metrics and command tracing.
    pub observe: ObserveOptions,
    /// Whether this process is a gateway instead of a node. A gateway forwards all requests to the cluster that it
    /// treats as its successor. It does not redirect clients, because they may be unable to reach the nodes.
    pub is_gateway: bool,
    /// The TLS and authentication options.
    pub auth: AuthOptions,
    /// Additional host names under which local proxies expose the node. Web pages from these hosts may send requests to
    /// it.
    pub allowed_hosts: Vec<String>,
}

impl Default for EdgeOptions {
    fn default() -> Self {
        EdgeOptions {
            limits: Limits::default(),
            module_check: None,
            program_check: None,
            linked: Vec::new(),
            documents: None,
            binary: String::new(),
            meter: MeterNumber(1),
            observe: ObserveOptions::default(),
            is_gateway: false,
            auth: AuthOptions::default(),
            allowed_hosts: Vec::new(),
        }
    }
}

impl std::fmt::Debug for EdgeOptions {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("EdgeOptions")
            .field("limits", &self.limits)
            .field("module_check", &self.module_check.is_some())
            .field("program_check", &self.program_check.is_some())
            .field("linked", &self.linked)
            .field("documents", &self.documents.is_some())
            .field("binary", &self.binary)
            .field("meter", &self.meter)
            .field("is_gateway", &self.is_gateway)
            .field("auth", &self.auth)
            .field("allowed_hosts", &self.allowed_hosts)
            .finish_non_exhaustive()
    }
}

/// A node's listener for the Kafka protocol.
pub struct KafkaPort {
    /// The listening socket.
    pub listener: Box<dyn Listener>,
    /// The `HOST:PORT` that is advertised to clients.
    pub address: String,
    /// Read access to topic data.
    pub topics: Arc<dyn Topics>,
}

/// A node's client-facing server, which serves HTTP and the binary client protocol on one port.
#[derive(Debug)]
pub struct Edge;

impl Edge {
    /// Starts accepting connections, and continues until the returned handle is drained.
    pub fn serve(
        environment: Environment,
        listener: Box<dyn Listener>,
        cluster: Arc<dyn Cluster>,
        options: EdgeOptions,
    ) -> EdgeHandle {
        Edge::serve_with(environment, listener, cluster, options, None)
    }

    /// Starts the server like [`Edge::serve`], with an optional Kafka port. Both ports share the connection limit.
    pub fn serve_with(
        environment: Environment,
        listener: Box<dyn Listener>,
        cluster: Arc<dyn Cluster>,
        mut options: EdgeOptions,
        kafka: Option<KafkaPort>,
    ) -> EdgeHandle {
        let files_max = environment.system.usage().map_or(0, |usage| usage.files_max);
        let shares = SlotLimits::of(options.limits.connections_max, files_max);
        let connections_max = shares.common;
        options.limits.connections_max = connections_max;
        let handle = EdgeHandle {
            environment: environment.clone(),
            address: listener.local_addr(),
            slots: Arc::new(ConnectionSlots::new(shares)),
            leaving: Stop::default(),
            stopping: Stop::default(),
            closing: Stop::default(),
        };
        let serving = Arc::new(ConnectionContext::new(
            environment.clone(),
            cluster.clone(),
            (options, handle.address),
            handle.leaving.clone(),
            handle.stopping.clone(),
            handle.closing.clone(),
        ));
        let accept = |broker| Acceptor {
            broker,
            environment: environment.clone(),
            serving: serving.clone(),
            slots: handle.slots.clone(),
            connections_max,
            full: Rarely::every(limits::FULL_WARNING_INTERVAL),
            stopping: handle.stopping.clone(),
        };
        environment.spawn("edge-accept", accept(None).run(listener));
        if let Some(KafkaPort {
            listener,
            address,
            topics,
        }) = kafka
        {
            let broker = serving.broker(cluster, topics, address);
            environment.spawn("kafka-accept", accept(Some(broker)).run(listener));
        }
        handle
    }
}

/// A handle for stopping a server that [`Edge::serve`] started. Dropping the handle does not stop the server.
pub struct EdgeHandle {
    environment: Environment,
    address: SocketAddr,
    slots: Arc<ConnectionSlots>,
    leaving: Stop,
    stopping: Stop,
    closing: Stop,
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
    pub fn leave(&self) {
        self.leaving.trigger();
    }

    /// Stops accepting connections, waits up to `limit` for in-flight requests, ends followed streams, and closes every
    /// connection. The listening socket is closed when this returns.
    pub async fn drain(&self, limit: Duration) -> Drained {
        self.stopping.trigger();
        if timeout(&self.environment, limit, self.slots.all_closed()).await.is_ok() {
            return Drained::Clean;
        }
        self.closing.trigger();
        // This wait is short, because each remaining connection ends at its next poll.
        self.slots.all_closed().await;
        Drained::Cut
    }
}

struct Acceptor {
    environment: Environment,
    serving: Arc<ConnectionContext>,
    broker: Option<Arc<Broker>>,
    slots: Arc<ConnectionSlots>,
    connections_max: u32,
    full: Rarely,
    stopping: Stop,
}

impl Acceptor {
    async fn run(self, listener: Box<dyn Listener>) {
        // The listener holds a slot while its socket is open, so that `drain` waits for the socket to close.
        let Some(_own_place) = self.slots.open().await else {
            return;
        };
        while !self.stopping.is_triggered() {
            let stop = self.stopping.triggered().fuse();
            let next = self.next(listener.as_ref()).fuse();
            futures::pin_mut!(stop, next);
            futures::select_biased! {
                () = stop => break,
                () = next => {}
            }
        }
    }

    async fn next(&self, listener: &dyn Listener) {
        let Some(open) = self.slots.open().await else {
            return;
        };
        match listener.accept().await {
            Ok((stream, peer)) => {
                let slot = Arc::new(self.slots.admit(open));
                if !slot.is_acquired() {
                    self.log_connection_limit();
                }
                let (serving, broker) = (self.serving.clone(), self.broker.clone());
                self.environment.spawn("edge-connection", async move {
                    connection::serve(&serving, stream, peer, slot, broker).await;
                });
            }
            Err(error) => {
                tracing::warn!(%error, "a connection could not be accepted");
                self.environment.sleep(limits::ACCEPT_PAUSE).await;
            }
        }
    }

    fn log_connection_limit(&self) {
        self.serving.count_over_limit();
        if let Some(also) = self.full.happened(self.environment.clock.now()) {
            let connections_max = self.connections_max;
            tracing::warn!(
                connections_max,
                also_since_the_last_line = also,
                "the connection limit is reached: new connections wait for a slot; health checks and operator \
                     requests are still served"
            );
        }
    }
}

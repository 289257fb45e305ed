//! The Kafka broker interface of a node. The cluster's leader leads all partitions and coordinates all consumer groups.
//! Every node serves fetches.
//!
//! [`connection`] reads requests and dispatches each to the handler for its API. Writes reach the log through
//! [`batcher`].

mod acls;
mod batcher;
mod configs;
mod connection;
mod coordinator;
mod fetch;
mod fetch_session;
pub(crate) mod group_routes;
mod groups;
mod membership;
mod metadata;
mod offsets;
mod positions;
mod produce;
pub(crate) mod producer_ids;
pub(crate) mod redirect;
mod sasl;
pub(crate) mod topic_routes;
mod topics;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use environment::metrics::Rarely;
use environment::{BoxFuture, Environment, Stream, timeout};
use kafka::messages::ByTopic;
use machine::kafka::{Code, KafkaError};
use machine::{Body, Catalog, Cluster, Decision, NodeId, SubmitError, Topics};

use self::coordinator::Coordinator;
use self::redirect::SuccessorBrokers;
use crate::authenticator::{Authenticator, TransportInfo};
use crate::limits::{CATCH_UP_TIME_MAX, Limits};
use crate::routing::access_cutover;
use crate::server::connection::KafkaBackend;
use crate::server::error::ConnectionError;
use crate::server::listener::Server;
use crate::server::stop::Stop;
use crate::server::workers::Workers;
use batcher::Batcher;

/// The minimum interval between log messages about rejected clients.
const REJECTION_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The state shared by all Kafka connections.
pub(crate) struct Broker {
    environment: Environment,
    cluster: Arc<dyn Cluster>,
    topics: Arc<dyn Topics>,
    authenticator: Arc<Authenticator>,
    workers: Arc<Workers>,
    node: NodeId,
    /// The `HOST:PORT` that is advertised to clients.
    address: String,
    limits: Limits,
    stopping: Stop,
    batcher: Batcher,
    coordinator: Coordinator,
    successor: SuccessorBrokers,
    rejection_log: Rarely,
}

impl Broker {
    pub fn start(
        server: &Server,
        cluster: Arc<dyn Cluster>,
        topics: Arc<dyn Topics>,
        authenticator: Arc<Authenticator>,
        workers: Arc<Workers>,
        address: String,
    ) -> Arc<Broker> {
        let environment = &server.environment;
        let (batcher, waiting) = Batcher::new(server.limits.held_bytes_max);
        let broker = Arc::new(Broker {
            environment: environment.clone(),
            node: cluster.status().node,
            cluster,
            topics,
            authenticator,
            workers,
            address,
            limits: server.limits.clone(),
            stopping: server.stopping.clone(),
            batcher,
            coordinator: Coordinator::default(),
            successor: SuccessorBrokers::default(),
            rejection_log: Rarely::every(REJECTION_LOG_INTERVAL),
        });
        environment.spawn("kafka-packer", batcher::run(broker.clone(), waiting));
        environment.spawn("kafka-coordinator", coordinator::run(broker.clone()));
        broker
    }

    /// Logs why a request was rejected, for cases in which clients display only an error code. Rate-limited.
    fn log_rejected(&self, peer: SocketAddr, reason: &str) {
        if let Some(also) = self.rejection_log.happened(self.environment.clock.now()) {
            tracing::warn!(%peer, reason, also_since_the_last_line = also, "a Kafka client was rejected");
        }
    }

    fn leader(&self) -> Option<NodeId> {
        metadata::leader_of(&self.cluster.catalog(), self.cluster.status().leader)
    }

    /// Returns whether another cluster has taken over this cluster's clients.
    fn has_successor(&self) -> bool {
        self.cluster.catalog().cluster.service.successor().is_some()
    }

    fn is_leader(&self) -> bool {
        self.leader() == Some(self.node)
    }

    /// Waits until this node has applied every write acknowledged so far, and returns the catalog.
    async fn fresh(&self) -> Result<Arc<Catalog>, KafkaError> {
        let fresh = timeout(&self.environment, CATCH_UP_TIME_MAX, self.cluster.fresh()).await;
        let catalog = self.cluster.catalog();
        match fresh {
            Ok(Ok(_)) if catalog.serves() => Ok(catalog),
            Ok(_) | Err(_) => Err(Code::NOT_LEADER_OR_FOLLOWER.into()),
        }
    }

    /// Proposes an entry, either locally or through `leader`. Clients retry on each of the returned errors.
    async fn propose(&self, body: Body, leader: NodeId) -> Result<Decision, KafkaError> {
        let is_guarded = access_cutover::applies_to(&body);
        let proposal = async {
            if leader == self.node {
                return self.cluster.propose(body).await;
            }
            let decision = self.cluster.propose_to(leader, &body).await?;
            // Catch up so that the client's next request to this node sees the write. The write has succeeded even if
            // catching up fails.
            let _ = self.fresh().await;
            Ok(decision)
        };
        let proposed = async {
            if is_guarded {
                access_cutover::guard(&self.environment, &*self.cluster, proposal).await
            } else {
                proposal.await
            }
        };
        let proposed = timeout(&self.environment, self.limits.request_time_max, proposed).await;
        proposed.map_err(|_| Code::REQUEST_TIMED_OUT)?.map_err(|error| {
            let code = match error {
                SubmitError::NotLeader { .. } | SubmitError::Unavailable(_) => Code::NOT_LEADER_OR_FOLLOWER,
                SubmitError::OutcomeUnknown(_) | SubmitError::Overloaded(_) => Code::REQUEST_TIMED_OUT,
                SubmitError::TooLarge(_) => Code::MESSAGE_TOO_LARGE,
                SubmitError::DiskFull(_) => Code::KAFKA_STORAGE_ERROR,
            };
            code.with_reason(error.to_string())
        })
    }
}

impl KafkaBackend for Broker {
    fn serve(
        self: Arc<Self>,
        stream: Box<dyn Stream>,
        transport: TransportInfo,
    ) -> BoxFuture<'static, Result<(), ConnectionError>> {
        Box::pin(async move { connection::serve(&self, stream, transport).await })
    }

    fn log_closed(&self, peer: SocketAddr, reason: &str) {
        if let Some(also) = self.rejection_log.happened(self.environment.clock.now()) {
            tracing::warn!(%peer, reason, also_since_the_last_line = also, "a connection to the Kafka port was closed");
        }
    }
}

/// Maps each partition of each topic, preserving the order.
fn map_partitions<A, B>(topics: ByTopic<A>, mut response: impl FnMut(&str, A) -> B) -> ByTopic<B> {
    let responded = topics.into_iter().map(|(topic, partitions)| {
        let responses = partitions.into_iter().map(|items| response(&topic, items)).collect();
        (topic, responses)
    });
    responded.collect()
}

/// Adds a partition to a response.
fn add<T>(topics: &mut ByTopic<T>, topic: &str, partition: T) {
    match topics.last_mut() {
        Some((last, partitions)) if last == topic => partitions.push(partition),
        Some(_) | None => topics.push((topic.to_owned(), vec![partition])),
    }
}

/// Returns every partition paired with its topic name.
fn flat<T>(topics: &ByTopic<T>) -> Vec<(&str, &T)> {
    topics
        .iter()
        .flat_map(|(topic, partitions)| partitions.iter().map(move |one| (topic.as_str(), one)))
        .collect()
}

/// Removes duplicates, so that a small request cannot amplify the response by repeating an item.
fn distinct<T: Ord + Clone>(mut items: Vec<T>) -> Vec<T> {
    let mut seen = std::collections::BTreeSet::new();
    items.retain(|one| seen.insert(one.clone()));
    items
}

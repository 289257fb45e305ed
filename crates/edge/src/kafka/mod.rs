//! The Kafka broker interface of a node. The cluster's leader leads all partitions and coordinates all consumer groups
//! and transactions. Every node serves fetches.
//!
//! [`connection`] reads requests and dispatches each to the handler for its API. Writes reach the log through
//! [`batcher`].

mod acls;
mod batcher;
mod brokers;
mod configs;
mod connection;
pub(crate) mod groups;
pub(crate) mod import;
mod leader_epoch;
mod log;
mod metadata;
pub(crate) mod redirect;
mod sasl;
mod topic_ids;
pub(crate) mod topic_routes;
mod topics;
pub(crate) mod transactions;
mod versions;

use std::borrow::Borrow;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use environment::metrics::Rarely;
use environment::{BoxFuture, Environment, Instant, Stream, timeout, yield_now};
use kafka::messages::ByTopic;
use machine::kafka::{Code, KafkaError, Listeners};
use machine::{Body, Catalog, Cluster, Decision, NodeId, SubmitError, Topics};

use self::groups::coordinator::Coordinator;
use self::leader_epoch::{LeaderAge, Leadership};
use self::redirect::SuccessorBrokers;
use self::topic_ids::TopicNames;
use crate::authenticator::{Authenticator, TransportInfo};
use crate::limits::{CATCH_UP_TIME_MAX, Limits, REROUTE_PAUSE};
use crate::routing::cutover_guard;
use crate::server::connection::KafkaBackend;
use crate::server::error::ConnectionError;
use crate::server::stop::Stop;
use crate::server::workers::Workers;
use crate::service::Api;
use crate::telemetry::KafkaMetrics;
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
    listeners: Listeners,
    metrics: Arc<KafkaMetrics>,
    topic_names: TopicNames,
    stopping: Stop,
    batcher: Batcher,
    coordinator: Coordinator,
    successor: SuccessorBrokers,
    leader_age: LeaderAge,
    /// Starts the task for migrations from Kafka when the first one is planned.
    import_task: std::sync::Once,
    /// Each kind of message has its own limit, so that one noisy client does not hide the others.
    rejection_log: Rarely,
    closure_log: Rarely,
    unsupported_log: Rarely,
    ignored_key_log: Rarely,
}

impl Broker {
    /// Starts the background tasks. `address` and `listeners` are the advertised addresses of the node's ports.
    pub fn start(api: &Api, topics: Arc<dyn Topics>, address: String, listeners: Listeners) -> Arc<Broker> {
        let environment = &api.environment;
        let (batcher, waiting) = Batcher::new(api.limits.held_bytes_max);
        let broker = Arc::new(Broker {
            environment: environment.clone(),
            node: api.cluster.status().node,
            cluster: api.cluster.clone(),
            topics,
            authenticator: api.authenticator.clone(),
            workers: api.workers.clone(),
            address,
            limits: api.limits.clone(),
            listeners,
            metrics: api.kafka_metrics.clone(),
            topic_names: TopicNames::default(),
            stopping: api.stopping.clone(),
            batcher,
            coordinator: Coordinator::default(),
            successor: SuccessorBrokers::default(),
            leader_age: LeaderAge::default(),
            import_task: std::sync::Once::new(),
            rejection_log: Rarely::every(REJECTION_LOG_INTERVAL),
            closure_log: Rarely::every(REJECTION_LOG_INTERVAL),
            unsupported_log: Rarely::every(REJECTION_LOG_INTERVAL),
            ignored_key_log: Rarely::every(REJECTION_LOG_INTERVAL),
        });
        environment.spawn_essential("kafka-packer", batcher::run(broker.clone(), waiting));
        let task = broker.clone();
        environment.spawn_restarting("kafka-coordinator", move || groups::coordinator::run(task.clone()));
        let (task, api) = (broker.clone(), api.clone());
        environment.spawn_restarting("kafka-brokers", move || brokers::run(task.clone(), api.clone()));
        broker
    }

    /// Returns the handler of the connections to an additional listener, or to the main port.
    pub fn backend(self: &Arc<Self>, listener: Option<String>) -> Arc<dyn KafkaBackend> {
        let broker = self.clone();
        Arc::new(Backend { broker, listener })
    }

    /// Logs why a request was rejected, for cases in which clients display only an error code. Rate-limited.
    fn log_rejected(&self, peer: SocketAddr, reason: &str) {
        if let Some(also) = self.rejection_log.happened(self.environment.clock.now()) {
            tracing::warn!(%peer, reason, also_since_the_last_line = also, "a Kafka client was rejected");
        }
    }

    fn leader(&self) -> Option<NodeId> {
        brokers::leader_of(&self.cluster.catalog(), self.cluster.status().leader)
    }

    /// See [`LeaderAge::observe`].
    fn observe_leader(&self, broker: i32, is_in_successor: bool) -> Instant {
        let leadership = Leadership {
            term: self.cluster.status().term,
            broker,
            is_in_successor,
        };
        self.leader_age.observe(leadership, self.environment.clock.now())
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
        let fresh = timeout(&self.environment, CATCH_UP_TIME_MAX, self.cluster.read_barrier()).await;
        let catalog = self.cluster.catalog();
        match fresh {
            Ok(Ok(_)) if catalog.serves() => Ok(catalog),
            Ok(_) | Err(_) => Err(Code::NOT_LEADER_OR_FOLLOWER.into()),
        }
    }

    /// Like [`Broker::fresh`], but waits for an election to finish. The error is the one that admin clients retry.
    async fn fresh_for_admin(&self) -> Result<Arc<Catalog>, KafkaError> {
        let deadline = self.environment.clock.now() + CATCH_UP_TIME_MAX;
        loop {
            match self.fresh().await {
                Ok(catalog) => return Ok(catalog),
                Err(_) if self.has_successor() || self.environment.clock.now() >= deadline => {
                    return Err(
                        Code::NOT_CONTROLLER.with_reason("the cluster has no leader, or is not serving clients")
                    );
                }
                Err(_) => self.environment.sleep(REROUTE_PAUSE).await,
            }
        }
    }

    /// Proposes an entry, either locally or through `leader`. Clients retry on each of the returned errors.
    async fn propose(&self, body: Body, leader: NodeId) -> Result<Decision, KafkaError> {
        let is_guarded = cutover_guard::applies_to(&body, &self.cluster.catalog());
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
                cutover_guard::guard(&self.environment, &*self.cluster, proposal).await
            } else {
                proposal.await
            }
        };
        let proposed = timeout(&self.environment, self.limits.request_time_max, proposed).await;
        proposed
            .map_err(|_| Code::REQUEST_TIMED_OUT)?
            .map_err(|error| kafka_error(&error))
    }
}

fn kafka_error(error: &SubmitError) -> KafkaError {
    let code = match error {
        SubmitError::NotLeader { .. } | SubmitError::Unavailable(_) => Code::NOT_LEADER_OR_FOLLOWER,
        SubmitError::OutcomeUnknown(_) | SubmitError::Overloaded(_) => Code::REQUEST_TIMED_OUT,
        SubmitError::TooLarge(_) => Code::MESSAGE_TOO_LARGE,
        SubmitError::DiskFull(_) => Code::KAFKA_STORAGE_ERROR,
    };
    code.with_reason(error.to_string())
}

/// A broker, as one of its listeners serves it.
struct Backend {
    broker: Arc<Broker>,
    listener: Option<String>,
}

impl KafkaBackend for Backend {
    fn serve(
        self: Arc<Self>,
        stream: Box<dyn Stream>,
        transport: TransportInfo,
    ) -> BoxFuture<'static, Result<(), ConnectionError>> {
        Box::pin(async move { connection::serve(&self.broker, self.listener.clone(), stream, transport).await })
    }

    fn log_closed(&self, peer: SocketAddr, reason: &str) {
        if let Some(also) = self.broker.closure_log.happened(self.broker.environment.clock.now()) {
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
fn add<K, T>(topics: &mut Vec<(K::Owned, Vec<T>)>, topic: &K, partition: T)
where
    K: ToOwned + PartialEq + ?Sized,
{
    match topics.last_mut() {
        Some((last, partitions)) if K::Owned::borrow(last) == topic => partitions.push(partition),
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

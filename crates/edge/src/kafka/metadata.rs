//! Metadata, FindCoordinator and DescribeCluster: discovery of brokers, partition leaders and coordinators.

use std::collections::BTreeMap;
use std::sync::Arc;

use client::wire::BrokerList;
use environment::timeout;
use kafka::messages::{
    self, DescribeCluster, DescribeClusterResponse, DescribedBroker, FindCoordinator, FindCoordinatorResponse,
    FoundCoordinator, Metadata, MetadataResponse, MetadataTopic, PartitionMetadata, TopicMetadata,
};
use kafka::{Header, Uuid};
use machine::kafka::{Code, KafkaError, Topic, TopicStep};
use machine::{AclResource, Feature, Index, NodeId, Setting};

use super::brokers::{BrokerView, describe, id_of};
use super::connection::Connection;
use super::distinct;
use super::leader_epoch::{EpochPolicy, majority_time_ms};
use super::topic_ids::{derive, id_of_topic};
use crate::limits::{CATCH_UP_TIME_MAX, REROUTE_PAUSE};

/// The key types of FindCoordinator.
const GROUP_KEY: i8 = 0;
const TRANSACTION_KEY: i8 = 1;
/// The endpoint types of DescribeCluster.
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

/// The cluster that clients are sent to.
struct Destination {
    brokers: BrokerView,
    /// The topics of the cluster that has taken over, if one has.
    successor: Option<Arc<BrokerList>>,
}

/// The partition count and the id of a topic, or the error for a topic that was not found.
type Found = Result<(u32, Uuid), Code>;

fn topic_metadata(requested: MetadataTopic, found: Found, brokers: &BrokerView, leader_epoch: i32) -> TopicMetadata {
    let is_invalid = requested.name.as_deref().is_some_and(|name| !Topic::is_name(name));
    let (code, (count, id)) = match found {
        Ok(found) => (Code::NONE, found),
        Err(_) if is_invalid => (Code::INVALID_TOPIC_EXCEPTION, (0, requested.id)),
        // The topic may exist, because this node may be lagging.
        Err(_) if brokers.leader.is_none() => (Code::LEADER_NOT_AVAILABLE, (0, requested.id)),
        Err(code) => (code, (0, requested.id)),
    };
    let ids = |brokers: &[messages::Broker]| Vec::from_iter(brokers.iter().map(|broker| broker.endpoint.node));
    let (live, offline) = (ids(&brokers.live), ids(&brokers.offline));
    let partitions = (0..count).map(|partition| PartitionMetadata {
        code: brokers.leader.map_or(Code::LEADER_NOT_AVAILABLE, |_| Code::NONE),
        partition,
        leader: brokers.leader.unwrap_or(-1),
        leader_epoch,
        replicas: [&live[..], &offline].concat(),
        in_sync: live.clone(),
        offline: offline.clone(),
    });
    TopicMetadata {
        code,
        name: requested.name,
        id,
        partitions: partitions.collect(),
        ..Default::default()
    }
}

fn find_in_successor(list: &BrokerList, name: &str) -> Found {
    let incarnation = Index(list.incarnations.get(name).copied().unwrap_or(0));
    let listed = list
        .topics
        .get(name)
        .map(|count| (*count, derive(name, incarnation, None)));
    // The list omits the names with a version suffix.
    let versioned = || {
        let (stream, version) = name.rsplit_once(".v")?;
        list.topics.get(stream)?;
        Some((1, derive(stream, Index(0), Some(version.parse().ok()?))))
    };
    listed.or_else(versioned).ok_or(Code::UNKNOWN_TOPIC_OR_PARTITION)
}

impl Connection {
    /// Returns the serving cluster, and its leader after a quorum has confirmed it. Waits for an election or a cutover
    /// to finish, which is faster than the retry backoff of most clients.
    async fn destination(&self) -> Destination {
        let broker = &self.broker;
        let mut found = None;
        let search = async {
            loop {
                let catalog = broker.cluster.catalog();
                let (brokers, successor) = match catalog.cluster.service.successor() {
                    Some(fence) => match broker.successor.get(&broker.environment, fence).await {
                        Ok(list) => (self.successor_brokers(&list), Some(list)),
                        Err(reason) => return broker.log_rejected(self.transport.peer, &reason),
                    },
                    None => (
                        self.own_brokers(broker.fresh().await.ok().and_then(|_| broker.leader())),
                        None,
                    ),
                };
                let has_leader = brokers.leader.is_some();
                found = Some(Destination { brokers, successor });
                if has_leader {
                    return;
                }
                broker.environment.sleep(REROUTE_PAUSE).await;
            }
        };
        // After a timeout, the last result is used. It has no leader.
        let _ = timeout(&broker.environment, CATCH_UP_TIME_MAX, search).await;
        found.unwrap_or_else(|| Destination {
            brokers: self.own_brokers(None),
            successor: None,
        })
    }

    /// Returns the successor's brokers on the listener of the same name, or on their main ports if it has none.
    fn successor_brokers(&self, list: &BrokerList) -> BrokerView {
        let is_shared = |name: &&String| list.brokers.iter().any(|broker| broker.listeners.contains_key(*name));
        let listener = self.listener.as_ref().filter(is_shared);
        let mut view = BrokerView {
            cluster: list.cluster.clone(),
            ..BrokerView::default()
        };
        for broker in &list.brokers {
            if let Some(address) = listener.map_or(Some(&broker.address), |name| broker.listeners.get(name)) {
                let node = NodeId(broker.id);
                view.leader = view
                    .leader
                    .or((Some(broker.id) == list.leader).then(|| id_of(Some(node))));
                view.live.push(describe(node, address, &broker.zone));
            }
        }
        view
    }

    pub(super) async fn metadata(&self, header: &Header, request: Metadata) -> MetadataResponse {
        let broker = &self.broker;
        // Version 0 cannot encode a null topic list, so an empty list requests all topics.
        let requested = request.topics.filter(|topics| header.version > 0 || !topics.is_empty());
        let requested = requested.map(distinct);
        let (Destination { brokers, successor }, leader_epoch) = self.destination_and_epoch(header).await;
        let may_create = request.may_create && brokers.leader.is_some() && successor.is_none();
        let refused = match &requested {
            Some(requested) if may_create => self.create_on_first_use(requested).await,
            Some(_) | None => BTreeMap::new(),
        };
        let catalog = broker.cluster.catalog();
        if !catalog.has(Feature::Topics) {
            let reason = "Kafka clients require cluster level 2: see seachange level";
            broker.log_rejected(self.transport.peer, reason);
        }
        let find = |name: &str| match &successor {
            // The successor may have granted access since the cutover, so the client must retry there.
            Some(_) if !self.may_describe(AclResource::Topic, name) => Err(Code::LEADER_NOT_AVAILABLE),
            Some(list) => find_in_successor(list, name),
            None if self.require_describe(AclResource::Topic, name).is_err() => Err(Code::TOPIC_AUTHORIZATION_FAILED),
            None => {
                let found = catalog
                    .source(name)
                    .map(|it| it.partitions())
                    .zip(id_of_topic(&catalog, name));
                found.ok_or(refused.get(name).copied().unwrap_or(Code::UNKNOWN_TOPIC_OR_PARTITION))
            }
        };
        let topics = requested.unwrap_or_else(|| {
            let in_successor = successor.as_ref().map(|list| list.topics.keys().cloned().collect());
            let names = in_successor.unwrap_or_else(|| catalog.topic_names()).into_iter();
            let listed = names.filter(|name| catalog.lists_topic(self.caller(), name));
            listed.map(|name| name.as_str().into()).collect()
        });
        let topics = topics.into_iter().map(|mut topic| {
            if topic.id != Uuid::default() && topic.name.as_deref().is_none_or(str::is_empty) {
                topic.name = broker
                    .topic_names
                    .name(&catalog, topic.id)
                    .ok()
                    .filter(|name| self.may_describe(AclResource::Topic, name));
            }
            let found = topic.name.as_deref().map_or(Err(Code::UNKNOWN_TOPIC_ID), find);
            let mut described = topic_metadata(topic, found, &brokers, leader_epoch);
            if let Some(name) = described.name.as_deref().filter(|_| request.with_topic_operations) {
                described.operations = self.authorized_operations(AclResource::Topic, name);
            }
            // A name can be null only from version 12 on.
            described.name = described.name.or((header.version < 12).then(String::new));
            described
        });
        MetadataResponse {
            topics: topics.collect(),
            operations: self.cluster_operations(request.with_cluster_operations),
            controller: brokers.leader.unwrap_or(-1),
            cluster: brokers.cluster,
            brokers: brokers.live,
            ..Default::default()
        }
    }

    /// Returns the destination and its leader epoch. A client that needs a rising epoch waits until a new leader has one,
    /// because it would ignore an earlier response, and might not ask again for minutes.
    async fn destination_and_epoch(&self, header: &Header) -> (Destination, i32) {
        let (broker, clock) = (&self.broker, &self.broker.environment.clock);
        let deadline = clock.now() + broker.limits.request_time_max;
        loop {
            // The time is read before the leader is confirmed, so that a deposed leader never gets a later epoch.
            let start = clock.now();
            // An epoch from a clock that is ahead would make the client ignore every other node.
            let start_ms = majority_time_ms(clock.wall_ms(), broker.cluster.clock_skew_ms());
            let destination = self.destination().await;
            let leader = destination.brokers.leader;
            if let Some(leader) = leader.filter(|_| self.epoch_policy == EpochPolicy::Rising) {
                let ready = broker.observe_leader(leader, destination.successor.is_some());
                if start < ready && ready < deadline {
                    clock.sleep_until(ready).await;
                    continue;
                }
            }
            let level = broker.cluster.catalog().cluster.level;
            let epoch = self.epoch_policy.epoch(header.version, level, leader.map(|_| start_ms));
            return (destination, epoch);
        }
    }

    fn cluster_operations(&self, is_requested: bool) -> i32 {
        if is_requested {
            self.authorized_operations(AclResource::Cluster, "")
        } else {
            i32::MIN
        }
    }

    /// Creates unknown topics if automatic creation is enabled. Returns the topics that the client may not create.
    async fn create_on_first_use(&self, requested: &[MetadataTopic]) -> BTreeMap<String, Code> {
        let (catalog, mut refused) = (self.broker.cluster.catalog(), BTreeMap::new());
        let partitions = catalog.setting(Setting::TopicAutoPartitions).unwrap_or(0) as u32;
        for name in requested.iter().filter_map(|topic| topic.name.as_ref()) {
            // Reserve an application's name prefix, because a later version may declare a stream with this name.
            let is_applications = name
                .split_once('.')
                .is_some_and(|(first, _)| catalog.applications.contains_key(first));
            if partitions == 0 || is_applications || !Topic::is_name(name) || catalog.source(name).is_some() {
                continue;
            }
            // A tool that looks for an internal topic must not find an empty one.
            if Topic::is_internal_name(name) {
                refused.insert(name.clone(), Code::INVALID_TOPIC_EXCEPTION);
                continue;
            }
            let create = TopicStep::Create {
                partitions,
                configs: BTreeMap::new(),
            };
            let code = Code::of(&self.change_topic(name, create, false).await);
            if matches!(code, Code::TOPIC_AUTHORIZATION_FAILED | Code::INVALID_TOPIC_EXCEPTION) {
                refused.insert(name.clone(), code);
            }
        }
        refused
    }

    pub(super) async fn find_coordinator(&self, request: FindCoordinator) -> FindCoordinatorResponse {
        let Destination { brokers, successor } = self.destination().await;
        let found: Result<_, KafkaError> = match (brokers.leader(), request.key_type) {
            (None, _) => Err(Code::COORDINATOR_NOT_AVAILABLE.into()),
            (Some(leader), TRANSACTION_KEY) if successor.is_none() => self.require_transactions().map(|()| leader),
            (Some(leader), GROUP_KEY | TRANSACTION_KEY) => Ok(leader),
            (Some(_), _) => Err(Code::INVALID_REQUEST.with_reason("only groups and transactions have coordinators")),
        };
        let endpoint = found.as_ref().map(|it| it.endpoint.clone()).unwrap_or_default();
        let outcome = messages::Outcome::from(found);
        if request.keys.is_empty() {
            return FindCoordinatorResponse {
                code: outcome.code,
                message: outcome.message,
                endpoint,
                ..Default::default()
            };
        }
        let coordinators = distinct(request.keys).into_iter().map(|key| FoundCoordinator {
            key,
            endpoint: endpoint.clone(),
            outcome: outcome.clone(),
        });
        FindCoordinatorResponse {
            coordinators: coordinators.collect(),
            ..Default::default()
        }
    }

    pub(super) async fn describe_cluster(&self, request: DescribeCluster) -> DescribeClusterResponse {
        if request.endpoint_type != BROKERS {
            let code = match request.endpoint_type {
                CONTROLLERS => Code::MISMATCHED_ENDPOINT_TYPE,
                _ => Code::UNSUPPORTED_ENDPOINT_TYPE,
            };
            return DescribeClusterResponse {
                outcome: Err::<(), _>(code.with_reason("there are no separate controllers: connect to a broker"))
                    .into(),
                ..Default::default()
            };
        }
        let brokers = self.destination().await.brokers;
        let offline = brokers.offline.into_iter().filter(|_| request.with_fenced);
        let all = (brokers.live.into_iter().map(|it| (it, false))).chain(offline.map(|it| (it, true)));
        let described = all.map(|(broker, is_fenced)| DescribedBroker {
            endpoint: broker.endpoint,
            rack: broker.rack,
            is_fenced,
        });
        DescribeClusterResponse {
            cluster: brokers.cluster,
            controller: brokers.leader.unwrap_or(-1),
            brokers: described.collect(),
            operations: self.cluster_operations(request.with_operations),
            ..Default::default()
        }
    }
}

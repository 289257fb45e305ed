//! Metadata and FindCoordinator: discovery of brokers, partition leaders and group coordinators.

use std::collections::BTreeMap;

use environment::timeout;
use kafka::Header;
use kafka::messages::{
    self, Endpoint, FindCoordinator, FindCoordinatorResponse, Metadata, MetadataResponse, Outcome, PartitionMetadata,
    TopicMetadata,
};
use machine::kafka::{Code, Topic, TopicStep};
use machine::{Catalog, Feature, MemberAttributes, NodeId, Setting};

use super::connection::Connection;
use super::{Broker, distinct};
use crate::limits::{CATCH_UP_TIME_MAX, REROUTE_PAUSE};

/// Returns the members that have a Kafka port, voters first.
pub(super) fn members(catalog: &Catalog) -> impl Iterator<Item = (NodeId, &MemberAttributes)> {
    let members = catalog.voters.iter().chain(&catalog.learners);
    let described = members.filter_map(|node| Some((*node, catalog.cluster.members.attributes.get(node)?)));
    described.filter(|(_, attributes)| !attributes.kafka.is_empty())
}

/// Converts a node id to a broker id, or to -1 if there is no node.
pub(super) fn id_of(node: Option<NodeId>) -> i32 {
    node.and_then(|node| node.0.try_into().ok()).unwrap_or(-1)
}

impl Broker {
    /// Returns the leader after a quorum has confirmed it. Waits for an election to finish, which is faster than the
    /// retry backoff of most clients.
    async fn confirmed_leader(&self) -> Option<NodeId> {
        let confirmed = async {
            while self.fresh().await.is_err() || self.leader().is_none() {
                self.environment.sleep(REROUTE_PAUSE).await;
            }
        };
        timeout(&self.environment, CATCH_UP_TIME_MAX, confirmed).await.ok()?;
        self.leader()
    }

    fn describe(&self, catalog: &Catalog, node: NodeId) -> messages::Broker {
        let attributes = catalog.member_attributes(node);
        // The log may not have this node's address yet.
        let address = if node == self.node {
            &self.address
        } else {
            &attributes.kafka
        };
        let (host, port) = address.rsplit_once(':').unwrap_or_default();
        let endpoint = Endpoint {
            node: id_of(Some(node)),
            host: host.trim_matches(['[', ']']).to_owned(),
            port: port.parse().unwrap_or(-1),
        };
        messages::Broker {
            endpoint,
            rack: Some(attributes.zone).filter(|zone| !zone.is_empty()),
        }
    }
}

impl Connection {
    pub(super) async fn metadata(&self, header: &Header, request: Metadata) -> MetadataResponse {
        let broker = &self.broker;
        let leader = broker.confirmed_leader().await;
        // Version 0 cannot encode a null topic list, so an empty list requests all topics.
        let named = request
            .topics
            .filter(|topics| header.version > 0 || !topics.is_empty())
            .map(distinct);
        let refused = match &named {
            Some(named) if request.may_create && leader.is_some() => self.create_on_first_use(named).await,
            Some(_) | None => BTreeMap::new(),
        };
        let (catalog, silent) = (broker.cluster.catalog(), broker.topics.unresponsive_members());
        if !catalog.has(Feature::Topics) {
            broker.log_rejected(
                self.transport.peer,
                "Kafka clients require cluster level 2: see seachange level",
            );
        }
        let nodes = distinct(members(&catalog).map(|(node, _)| node).chain([broker.node]).collect());
        let (offline, up): (Vec<NodeId>, Vec<NodeId>) = nodes.iter().partition(|node| silent.contains(node));
        let ids = |nodes: &[NodeId]| nodes.iter().map(|node| id_of(Some(*node))).collect();
        let equal = PartitionMetadata {
            code: leader.map_or(Code::LEADER_NOT_AVAILABLE, |_| Code::NONE),
            partition: 0,
            leader: id_of(leader),
            leader_epoch: broker.cluster.status().term.0.try_into().unwrap_or(i32::MAX),
            replicas: ids(&nodes),
            in_sync: ids(&up),
            offline: ids(&offline),
        };
        let topic = |name: String| {
            let (code, count) = match catalog.source(&name) {
                Some(source) => (Code::NONE, source.partitions()),
                None if !Topic::is_name(&name) => (Code::INVALID_TOPIC_EXCEPTION, 0),
                // The topic may exist, because this node may be lagging.
                None if leader.is_none() => (Code::LEADER_NOT_AVAILABLE, 0),
                None => (
                    refused.get(&name).copied().unwrap_or(Code::UNKNOWN_TOPIC_OR_PARTITION),
                    0,
                ),
            };
            let partitions = (0..count)
                .map(|partition| PartitionMetadata {
                    partition,
                    ..equal.clone()
                })
                .collect();
            TopicMetadata {
                code,
                name,
                partitions,
                ..Default::default()
            }
        };
        let names = named.unwrap_or_else(|| catalog.topic_names().into_iter().collect());
        MetadataResponse {
            // Include unresponsive nodes. A client that dropped them from its list could not reconnect if they recover
            // and this node fails.
            brokers: nodes.iter().map(|node| broker.describe(&catalog, *node)).collect(),
            cluster: catalog.cluster.id.name(),
            controller: id_of(leader),
            topics: names.into_iter().map(topic).collect(),
            ..Default::default()
        }
    }

    /// Creates unknown topics if automatic creation is enabled. Returns the topics that the client is not authorized to
    /// create.
    async fn create_on_first_use(&self, names: &[String]) -> BTreeMap<String, Code> {
        let (catalog, mut refused) = (self.broker.cluster.catalog(), BTreeMap::new());
        let partitions = catalog.setting(Setting::TopicAutoPartitions).unwrap_or(0) as u32;
        for name in names {
            // Reserve an application's name prefix, because a later version may declare a stream with this name.
            let is_applications = name
                .split_once('.')
                .is_some_and(|(first, _)| catalog.applications.contains_key(first));
            if partitions == 0 || is_applications || catalog.source(name).is_some() {
                continue;
            }
            let create = TopicStep::Create {
                partitions,
                configs: BTreeMap::new(),
            };
            if let code @ Code::TOPIC_AUTHORIZATION_FAILED = Code::of(&self.change_topic(name, create, false).await) {
                refused.insert(name.clone(), code);
            }
        }
        refused
    }

    pub(super) async fn find_coordinator(&self, request: FindCoordinator) -> FindCoordinatorResponse {
        let found = if request.is_of_transaction {
            Err(self.no_transactions())
        } else {
            self.broker
                .confirmed_leader()
                .await
                .ok_or(Code::COORDINATOR_NOT_AVAILABLE.into())
        };
        let endpoint = found
            .as_ref()
            .map(|node| self.broker.describe(&self.broker.cluster.catalog(), *node).endpoint)
            .unwrap_or_default();
        let Outcome { code, message } = found.into();
        FindCoordinatorResponse {
            throttle_ms: 0,
            code,
            message,
            endpoint,
        }
    }
}

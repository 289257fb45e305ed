//! Metadata and FindCoordinator: discovery of brokers, partition leaders and group coordinators.

use std::collections::BTreeMap;
use std::sync::Arc;

use client::wire::BrokerList;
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

/// Returns the node that leads all partitions and coordinates all groups. This is the cluster's leader or, if the
/// leader has no Kafka port, the first member that has one.
pub(super) fn leader_of(catalog: &Catalog, leader: Option<NodeId>) -> Option<NodeId> {
    let leader = leader.filter(|_| catalog.serves())?;
    let brokers = || members(catalog).map(|(node, _)| node);
    brokers().find(|node| *node == leader).or_else(|| brokers().next())
}

/// Converts a node id to a broker id, or to -1 if there is no node.
pub(super) fn id_of(node: Option<NodeId>) -> i32 {
    node.and_then(|node| node.0.try_into().ok()).unwrap_or(-1)
}

/// The cluster that clients are sent to.
enum Destination {
    Here { leader: Option<NodeId> },
    Successor(Arc<BrokerList>),
}

fn describe(node: NodeId, address: &str, zone: &str) -> messages::Broker {
    let (host, port) = address.rsplit_once(':').unwrap_or_default();
    let endpoint = Endpoint {
        node: id_of(Some(node)),
        host: host.trim_matches(['[', ']']).to_owned(),
        port: port.parse().unwrap_or(-1),
    };
    messages::Broker {
        endpoint,
        rack: Some(zone.to_owned()).filter(|zone| !zone.is_empty()),
    }
}

/// Returns the metadata that all partitions share.
fn partition_template(leader: Option<NodeId>, term: u64, up: &[NodeId], offline: &[NodeId]) -> PartitionMetadata {
    let ids = |nodes: &[NodeId]| -> Vec<i32> { nodes.iter().map(|node| id_of(Some(*node))).collect() };
    PartitionMetadata {
        code: leader.map_or(Code::LEADER_NOT_AVAILABLE, |_| Code::NONE),
        partition: 0,
        leader: id_of(leader),
        leader_epoch: term.try_into().unwrap_or(i32::MAX),
        replicas: ids(&[up, offline].concat()),
        in_sync: ids(up),
        offline: ids(offline),
    }
}

/// Describes a topic, given its number of partitions or the error for a topic that was not found.
fn topic_metadata(name: String, partitions: Result<u32, Code>, template: &PartitionMetadata) -> TopicMetadata {
    let (code, count) = match partitions {
        Ok(count) => (Code::NONE, count),
        Err(_) if !Topic::is_name(&name) => (Code::INVALID_TOPIC_EXCEPTION, 0),
        // The topic may exist, because this node may be lagging.
        Err(_) if template.code != Code::NONE => (Code::LEADER_NOT_AVAILABLE, 0),
        Err(code) => (code, 0),
    };
    let partitions = (0..count).map(|partition| PartitionMetadata {
        partition,
        ..template.clone()
    });
    TopicMetadata {
        code,
        name,
        partitions: partitions.collect(),
        ..Default::default()
    }
}

/// Returns the metadata of the cluster that has taken over, for the named topics or for all of them.
fn successor_metadata(list: &BrokerList, names: Option<Vec<String>>) -> MetadataResponse {
    let leader = list.leader.map(NodeId);
    let nodes: Vec<NodeId> = list.brokers.iter().map(|broker| NodeId(broker.id)).collect();
    let template = partition_template(leader, list.term, &nodes, &[]);
    let topic = |name: String| {
        // The list omits the names with a version suffix.
        let stream = || list.topics.get(name.rsplit_once(".v")?.0).map(|_| 1);
        let partitions = list.topics.get(&name).copied().or_else(stream);
        topic_metadata(name, partitions.ok_or(Code::UNKNOWN_TOPIC_OR_PARTITION), &template)
    };
    let names = names.unwrap_or_else(|| list.topics.keys().cloned().collect());
    let brokers = list
        .brokers
        .iter()
        .map(|it| describe(NodeId(it.id), &it.address, &it.zone));
    MetadataResponse {
        brokers: brokers.collect(),
        cluster: list.cluster.clone(),
        controller: id_of(leader),
        topics: names.into_iter().map(topic).collect(),
        ..Default::default()
    }
}

impl Broker {
    fn describe(&self, catalog: &Catalog, node: NodeId) -> messages::Broker {
        let attributes = catalog.member_attributes(node);
        // The log may not have this node's address yet.
        let address = if node == self.node {
            &self.address
        } else {
            &attributes.kafka
        };
        describe(node, address, &attributes.zone)
    }
}

impl Connection {
    /// Returns the serving cluster, and its leader after a quorum has confirmed it. Waits for an election or a cutover
    /// to finish, which is faster than the retry backoff of most clients.
    async fn destination(&self) -> Destination {
        let broker = &self.broker;
        let mut found = Destination::Here { leader: None };
        let search = async {
            loop {
                let catalog = broker.cluster.catalog();
                let leader = match catalog.cluster.service.successor() {
                    Some(fence) => match broker.successor.get(&broker.environment, fence).await {
                        Ok(list) => {
                            found = Destination::Successor(list.clone());
                            list.leader.map(NodeId)
                        }
                        Err(reason) => return broker.log_rejected(self.transport.peer, &reason),
                    },
                    None => {
                        let leader = broker.fresh().await.ok().and_then(|_| broker.leader());
                        found = Destination::Here { leader };
                        leader
                    }
                };
                if leader.is_some() {
                    return;
                }
                broker.environment.sleep(REROUTE_PAUSE).await;
            }
        };
        // After a timeout, the last result is used. It has no leader.
        let _ = timeout(&broker.environment, CATCH_UP_TIME_MAX, search).await;
        found
    }

    pub(super) async fn metadata(&self, header: &Header, request: Metadata) -> MetadataResponse {
        let broker = &self.broker;
        // Version 0 cannot encode a null topic list, so an empty list requests all topics.
        let named = request
            .topics
            .filter(|topics| header.version > 0 || !topics.is_empty())
            .map(distinct);
        let leader = match self.destination().await {
            Destination::Here { leader } => leader,
            Destination::Successor(list) => return successor_metadata(&list, named),
        };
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
        let template = partition_template(leader, broker.cluster.status().term.0, &up, &offline);
        let topic = |name: String| {
            let missing = refused.get(&name).copied().unwrap_or(Code::UNKNOWN_TOPIC_OR_PARTITION);
            let partitions = catalog.source(&name).map(|source| source.partitions());
            topic_metadata(name, partitions.ok_or(missing), &template)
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
            let coordinator = match self.destination().await {
                Destination::Here { leader } => {
                    leader.map(|node| self.broker.describe(&self.broker.cluster.catalog(), node))
                }
                Destination::Successor(list) => {
                    let leader = list.brokers.iter().find(|broker| Some(broker.id) == list.leader);
                    leader.map(|it| describe(NodeId(it.id), &it.address, &it.zone))
                }
            };
            coordinator.ok_or(Code::COORDINATOR_NOT_AVAILABLE.into())
        };
        let endpoint = found.as_ref().map(|broker| broker.endpoint.clone()).unwrap_or_default();
        let Outcome { code, message } = found.into();
        FindCoordinatorResponse {
            throttle_ms: 0,
            code,
            message,
            endpoint,
        }
    }
}

//! The live brokers that responses list, with their addresses on each listener.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use environment::Instant;
use kafka::messages::{self, Endpoint};
use machine::kafka::{Operation, Request};
use machine::{Body, Catalog, Feature, MemberAttributes, NodeId};

use super::Broker;
use super::connection::Connection;
use crate::service::Api;

/// The interval at which a broker compares its knowledge with the replicated state.
const TICK: Duration = Duration::from_millis(250);
/// The time for which a member must be unresponsive before it is no longer listed. A new leader has not heard from any
/// member at first.
const OFFLINE_DELAY: Duration = Duration::from_secs(1);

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

pub(super) fn describe(node: NodeId, address: &str, zone: &str) -> messages::Broker {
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

/// The brokers of a cluster, as a client on one listener reaches them.
#[derive(Default)]
pub(super) struct BrokerView {
    pub cluster: String,
    pub live: Vec<messages::Broker>,
    pub offline: Vec<messages::Broker>,
    /// The id of the broker that leads all partitions and coordinates all groups. It is in `live`.
    pub leader: Option<i32>,
}

impl BrokerView {
    pub fn leader(&self) -> Option<&messages::Broker> {
        self.live
            .iter()
            .find(|broker| Some(broker.endpoint.node) == self.leader)
    }
}

impl Connection {
    /// Returns this cluster's brokers that have the client's listener.
    pub(super) fn own_brokers(&self, leader: Option<NodeId>) -> BrokerView {
        let broker = &self.broker;
        let (catalog, known) = (broker.cluster.catalog(), broker.topics.state().1.brokers);
        // Below level 3, only the leader knows which members are down.
        let offline = if catalog.has(Feature::KafkaListeners) {
            known.offline.clone()
        } else {
            broker.topics.unresponsive_members()
        };
        let mut view = BrokerView {
            cluster: catalog.cluster.id.name(),
            ..BrokerView::default()
        };
        let nodes = super::distinct(members(&catalog).map(|(node, _)| node).chain([broker.node]).collect());
        for node in nodes {
            let (attributes, is_self) = (catalog.member_attributes(node), node == broker.node);
            // The log may not have this node's addresses yet.
            let address = match &self.listener {
                None if is_self => Some(&broker.address),
                None => Some(&attributes.kafka),
                Some(name) if is_self => broker.listeners.get(name),
                Some(name) => known.listeners.get(&node).and_then(|listeners| listeners.get(name)),
            };
            let Some(described) = address.map(|address| describe(node, address, &attributes.zone)) else {
                continue;
            };
            if Some(node) == leader {
                view.leader = Some(described.endpoint.node);
            } else if !is_self && offline.contains(&node) {
                view.offline.push(described);
                continue;
            }
            view.live.push(described);
        }
        if leader.is_some() && view.leader.is_none() {
            let name = self.listener.as_deref().unwrap_or_default();
            let reason = format!(
                "the leader does not advertise the Kafka listener {name}: configure it on every node, and raise the \
                 cluster to level 3"
            );
            broker.log_rejected(self.transport.peer, &reason);
        }
        view
    }
}

/// Publishes this node's additional listeners and, on the leader, the members that are down.
pub(super) async fn run(broker: Arc<Broker>, api: Api) {
    let (environment, mut seen) = (&broker.environment, (BTreeSet::new(), Instant::default()));
    while broker
        .stopping
        .unless_triggered(environment.sleep(TICK))
        .await
        .is_some()
    {
        let (catalog, known) = (broker.cluster.catalog(), broker.topics.state().1.brokers);
        // Without this, the first client to ask would wait for a leader that is not new.
        if let leader @ Some(_) = broker.leader() {
            broker.observe_leader(id_of(leader), false);
        }
        super::import::task::start_if_needed(&broker, &api);
        let is_member = catalog.cluster.nodes.contains_key(&broker.node);
        let leader = broker.cluster.status().leader;
        let Some(leader) = leader.filter(|_| is_member && catalog.serves() && catalog.has(Feature::KafkaListeners))
        else {
            continue;
        };
        let (mut silent, now) = (broker.topics.unresponsive_members(), environment.clock.now());
        silent.retain(|node| !catalog.member_attributes(*node).kafka.is_empty());
        if silent != seen.0 {
            seen = (silent.clone(), now);
        }
        if now - seen.1 < OFFLINE_DELAY {
            silent.retain(|node| known.offline.contains(node));
        }
        let advertised = known.listeners.get(&broker.node).cloned().unwrap_or_default();
        let operation = if advertised != broker.listeners {
            Operation::Advertise {
                node: broker.node,
                listeners: broker.listeners.clone(),
            }
        } else if broker.is_leader() && silent != known.offline {
            Operation::SetOffline { nodes: silent }
        } else {
            continue;
        };
        let caller = None;
        // A failed operation is still due at the next tick. A node that lags must not repeat it.
        if broker.fresh().await.is_ok() && broker.topics.state().1.brokers == known {
            let _ = broker
                .propose(Body::Kafka(vec![Request { caller, operation }]), leader)
                .await;
        }
    }
}

//! Leads Kafka clients to the cluster that has taken over from this one.
//!
//! Metadata and FindCoordinator name the successor's brokers, and InitProducerId returns an id from the successor. Other
//! requests fail with errors that make clients repeat the lookups.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use client::wire::{BrokerList, BrokerRecord};
use client::{Admin, Options};
use environment::channel::Mutex;
use environment::{Environment, Instant};
use kafka::Request;
use machine::{Feature, Fence, NodeId};

use super::brokers::{leader_of, members};
use crate::codes::ApiError;
use crate::http::error_sets::CatalogProblems;
use crate::limits::{OTHER_CLUSTER_TIME_MAX, REROUTE_PAUSE};
use crate::service::Api;

/// The time for which the successor's response is reused for other clients.
const CACHE_TIME: Duration = Duration::from_millis(200);
/// The time for which a client can use a connection after its first request since the handover.
const LINGER_TIME: Duration = Duration::from_millis(500);

/// List the Kafka brokers
///
/// A cluster that has handed over to this cluster uses the response to redirect its Kafka clients.
#[utoipa::path(
    get, path = "/v1/handover/brokers", tag = "migrations", operation_id = "list_brokers",
    responses((status = 200, description = "The brokers and topics.", body = BrokerList), CatalogProblems),
)]
pub(crate) async fn brokers(api: Api) -> Result<Json<BrokerList>, ApiError> {
    let ((index, catalog), status) = (api.fresh_catalog().await?, api.cluster.status());
    let known = api
        .topics
        .as_ref()
        .map(|topics| topics.state().1.brokers)
        .unwrap_or_default();
    let mut list = BrokerList::default();
    (list.index, list.cluster) = (index.0, catalog.cluster.id.name());
    if !catalog.has(Feature::VerifiedMigrations) {
        return Ok(Json(list));
    }
    list.leader = leader_of(&catalog, status.leader).map(|node| node.0);
    let is_live = |node: NodeId| Some(node.0) == list.leader || !known.offline.contains(&node);
    for (node, attributes) in Vec::from_iter(members(&catalog).filter(|(node, _)| is_live(*node))) {
        let mut broker = BrokerRecord::default();
        (broker.id, broker.address, broker.zone) = (node.0, attributes.kafka.clone(), attributes.zone.clone());
        broker.listeners = known.listeners.get(&node).cloned().unwrap_or_default();
        list.brokers.push(broker);
    }
    for name in catalog.topic_names() {
        let partitions = catalog.source(&name).map_or(1, |source| source.partitions());
        list.topics.insert(name, partitions);
    }
    let incarnation = |name: &String| (name.clone(), catalog.topic_incarnation(name).0);
    list.incarnations = catalog.topics.keys().map(incarnation).collect();
    Ok(Json(list))
}

/// The successor's brokers, or the reason why clients cannot be led to them.
pub(super) type Lookup = Result<Arc<BrokerList>, String>;

/// The last lookup of the successor's brokers, with its expiry time.
#[derive(Default)]
pub(super) struct SuccessorBrokers(Mutex<Option<(Instant, Lookup)>>);

impl SuccessorBrokers {
    /// Returns the brokers of the cluster that took over at `fence`. Concurrent callers share one request.
    pub async fn get(&self, environment: &Environment, fence: &Fence) -> Lookup {
        let mut cached = self.0.lock().await;
        if let Some((_, lookup)) = cached.as_ref().filter(|(until, _)| environment.clock.now() < *until) {
            return lookup.clone();
        }
        let lookup = look_up(environment, fence).await;
        let is_electing = lookup.as_ref().is_ok_and(|list| list.leader.is_none());
        let until = environment.clock.now() + if is_electing { REROUTE_PAUSE } else { CACHE_TIME };
        *cached = Some((until, lookup.clone()));
        lookup
    }
}

/// Returns a client for the cluster that took over at `fence`.
pub(super) fn successor_client(environment: &Environment, fence: &Fence) -> Result<Admin, client::Error> {
    let options = Options::new(&fence.addresses).named("another cluster");
    Ok(Admin::new(environment.clone(), options.deadline(OTHER_CLUSTER_TIME_MAX))?.here())
}

async fn look_up(environment: &Environment, fence: &Fence) -> Lookup {
    let request = async { successor_client(environment, fence)?.brokers().await };
    let reason = match request.await {
        Ok(list) if list.cluster != fence.to.name() => format!("cluster {} responded at its addresses", list.cluster),
        Ok(list) if list.brokers.is_empty() => "it has no Kafka port, or is below level 3".to_owned(),
        Ok(list) => return Ok(Arc::new(list)),
        Err(error) => error.to_string(),
    };
    Err(format!("cannot redirect to the cluster that has taken over: {reason}"))
}

/// Decides when a connection to a cluster that has handed over is closed.
///
/// Both clusters number their brokers from 1. If only a broker's address changes, the Java client keeps using its open
/// connection, so it would never reach the successor.
#[derive(Default)]
pub(super) struct Eviction {
    first_request: Option<Instant>,
    has_looked_up: bool,
}

/// The role of a request in a redirect.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Handshake,
    /// A request that this cluster answers with the successor's brokers, or with a producer id from the successor.
    Lookup,
    Other,
}

impl Purpose {
    pub fn of(request: &Request) -> Purpose {
        match request {
            Request::ApiVersions(_) | Request::SaslHandshake(_) | Request::SaslAuthenticate(_) => Purpose::Handshake,
            Request::Metadata(_) | Request::FindCoordinator(_) | Request::DescribeCluster(_) => Purpose::Lookup,
            Request::InitProducerId(init) if init.transactional_id.as_deref().is_none_or(str::is_empty) => {
                Purpose::Lookup
            }
            _ => Purpose::Other,
        }
    }
}

impl Eviction {
    /// Records a request, and returns whether the connection must be closed after its response.
    pub fn is_due(&mut self, purpose: Purpose, has_successor: bool, now: Instant) -> bool {
        if !has_successor || purpose == Purpose::Handshake {
            *self = Eviction::default();
            return false;
        }
        self.has_looked_up |= purpose == Purpose::Lookup;
        let has_ignored_lookup = self.has_looked_up && purpose == Purpose::Other;
        has_ignored_lookup || now - *self.first_request.get_or_insert(now) >= LINGER_TIME
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_that_stays_is_disconnected() {
        let at = |elapsed| Instant::default() + elapsed;
        let (start, late) = (at(Duration::ZERO), at(LINGER_TIME));
        let mut eviction = Eviction::default();
        assert!(!eviction.is_due(Purpose::Other, true, start));
        assert!(eviction.is_due(Purpose::Other, true, late));
        assert!(!eviction.is_due(Purpose::Other, false, late), "the switch was reverted");
        assert!(!eviction.is_due(Purpose::Lookup, true, late));
        assert!(eviction.is_due(Purpose::Other, true, late));
    }
}

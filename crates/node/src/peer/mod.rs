//! The peer protocol: a framed protocol over TCP, whose handshake negotiates the version and verifies the cluster id.

pub mod address_book;
pub mod caller;
mod compression;
pub mod dismissal;
pub mod empty_node;
pub mod frames;
pub mod handshake;
pub mod idle;
pub(crate) mod latency;
pub mod messages;
pub mod report;
pub mod seed;
pub mod startup_listener;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use environment::{BoxFuture, Environment, Stream, timeout};
use machine::limits::ADDRESS_BYTES_MAX;
use machine::{ClusterId, Index, Level, NodeId};
use parking_lot::Mutex;

use crate::limits::{PEER_CONNECT_TIMEOUT, PEER_HELLO_TIMEOUT};
use crate::metrics::Metrics;
use crate::state::applied_state::AppliedState;
use dismissal::Dismissed;
use frames::Hello;

/// Maximum number of addresses retained for a member that keeps announcing new ones.
const ADDRESSES_MAX: usize = 8;

/// This node's identity in the peer protocol, and the addresses of its peers.
#[derive(Clone)]
pub struct Peers {
    environment: Environment,
    cluster: ClusterId,
    node: NodeId,
    address: String,
    /// The highest level that this node's binary supports.
    level_max: Level,
    applied_state: Arc<AppliedState>,
    metrics: Arc<Metrics>,
    /// The addresses that each member has announced, most recent last.
    announced: Arc<Mutex<BTreeMap<NodeId, Vec<String>>>>,
    /// For each connected member, the highest level that it supports and its number of connections.
    levels: Arc<Mutex<BTreeMap<NodeId, (Level, usize)>>>,
    dismissed: Arc<Mutex<Vec<Dismissed>>>,
}

impl Peers {
    /// Creates the peer state for a node of `cluster` whose peer address is `own_address`.
    pub fn new(
        environment: Environment,
        cluster: ClusterId,
        own_address: String,
        applied_state: Arc<AppliedState>,
        metrics: Arc<Metrics>,
        level_max: Level,
    ) -> Peers {
        Peers {
            environment,
            cluster,
            node: metrics.node,
            address: own_address,
            level_max,
            applied_state,
            metrics,
            announced: Arc::default(),
            levels: Arc::default(),
            dismissed: Arc::default(),
        }
    }

    pub fn is_standby(&self, node: NodeId) -> bool {
        self.applied_state.catalog().is_standby(node)
    }

    /// Returns the notice for `node`, if a promotion has removed it.
    pub fn supersession(&self, node: NodeId) -> Option<machine::standby::Supersession> {
        self.applied_state.catalog().supersession(node)
    }

    /// Returns the index of the last digest comparison if `node` reported a digest for it, or 0 otherwise.
    pub fn compared(&self, node: NodeId) -> Index {
        let comparison = &self.applied_state.summary().comparison;
        if comparison.found.contains_key(&node) {
            comparison.mark
        } else {
            Index::default()
        }
    }

    /// Returns the dismissals that this node has received in handshakes since the last call, one per era.
    pub fn take_dismissals(&self) -> Vec<Dismissed> {
        std::mem::take(&mut self.dismissed.lock())
    }

    /// Returns an error message if a certificate with `names` does not match the calling member. A joining node is
    /// checked later, when it sends its name.
    pub fn caller_certificate_mismatch(&self, hello: &Hello, names: &[String]) -> Option<String> {
        let catalog = self.applied_state.catalog();
        let known = catalog.cluster.nodes.get(&hello.node);
        let known = known.filter(|_| hello.cluster == self.cluster)?;
        // A node that is starting or fetching a snapshot sends no address.
        let address = if hello.peer_address.is_empty() {
            &known.peer_address
        } else {
            &hello.peer_address
        };
        self.certificate_mismatch(&known.name, address, names)
    }

    /// Returns an error message if a certificate with `names` does not match the given node name and peer address. A
    /// node's certificate must contain the node's name, or else its host and no member's name.
    pub fn certificate_mismatch(&self, name: &str, address: &str, names: &[String]) -> Option<String> {
        certificate_mismatch(&self.applied_state.catalog(), name, address, names)
    }

    /// Returns the highest level that this node's binary supports.
    pub fn level_max(&self) -> Level {
        self.level_max
    }

    /// Returns this node's id.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Returns this node's peer address.
    pub fn own_address(&self) -> &str {
        &self.address
    }

    /// Returns the cluster's id.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// Returns the node's metrics.
    pub fn metrics(&self) -> &Arc<Metrics> {
        &self.metrics
    }

    /// Returns the node's environment.
    pub fn environment(&self) -> &Environment {
        &self.environment
    }

    /// Returns the registered peer address of `node`, or `fallback` if it has none.
    pub fn address(&self, node: NodeId, fallback: &str) -> String {
        let catalog = self.applied_state.catalog();
        let known = catalog.cluster.nodes.get(&node);
        known.map_or(fallback, |known| &known.peer_address).to_owned()
    }

    /// Records the address that a member announces in its hello. A member that restarted at a new address cannot
    /// register that address until it is reachable, and its own vote may be needed to commit the registration.
    pub fn record_hello(&self, hello: &Hello) {
        let known = self.applied_state.catalog().cluster.nodes.contains_key(&hello.node);
        let fits = (1..=ADDRESS_BYTES_MAX).contains(&hello.peer_address.len());
        if known && fits && hello.cluster == self.cluster {
            self.record_address(hello.node, &hello.peer_address);
        }
    }

    /// Records a new connection from a node, and the level that the node supports.
    pub fn connected(&self, hello: &Hello) {
        let mut levels = self.levels.lock();
        let (level, connections) = levels.entry(hello.node).or_insert((hello.level_max, 0));
        *level = hello.level_max;
        *connections += 1;
    }

    /// Records that a connection from `node` has closed.
    pub fn disconnected(&self, node: NodeId) {
        let mut levels = self.levels.lock();
        if let Some((_, connections)) = levels.get_mut(&node) {
            *connections -= 1;
        }
        levels.retain(|_, (_, connections)| *connections > 0);
    }

    /// Returns the highest level that each connected member supports. Unlike the registered level, this reflects a
    /// downgrade immediately.
    pub fn levels(&self) -> BTreeMap<NodeId, Level> {
        let levels = self.levels.lock();
        levels.iter().map(|(node, (level, _))| (*node, *level)).collect()
    }

    /// Records an address of a member. Returns whether it differs from the last known address.
    pub fn record_address(&self, node: NodeId, address: &str) -> bool {
        let registered = self.address(node, "");
        let mut announced = self.announced.lock();
        let addresses = announced.entry(node).or_default();
        let before = addresses.last().unwrap_or(&registered);
        let is_new = before != address;
        addresses.retain(|known| known != address);
        addresses.push(address.to_owned());
        if addresses.len() > ADDRESSES_MAX {
            addresses.remove(0);
        }
        is_new
    }

    /// Removes an address at which the member did not respond.
    pub fn forget(&self, node: NodeId, address: &str) {
        if let Some(addresses) = self.announced.lock().get_mut(&node) {
            addresses.retain(|known| known != address);
        }
    }

    /// Returns the members that have more than one known address. Such a member has either moved or is running as two
    /// processes.
    pub fn ambiguous_addresses(&self) -> BTreeMap<NodeId, BTreeSet<String>> {
        let catalog = self.applied_state.catalog();
        let mut addresses: BTreeMap<NodeId, BTreeSet<String>> = BTreeMap::new();
        for (node, announced) in &*self.announced.lock() {
            let registered = catalog.cluster.nodes.get(node).map(|known| known.peer_address.clone());
            let all = announced.iter().cloned().chain(registered);
            addresses.insert(*node, all.filter(|known| !known.is_empty()).collect());
        }
        addresses.retain(|_, addresses| addresses.len() > 1);
        addresses
    }

    /// Returns this node's address and the last announced address of each other member.
    pub fn address_book(&self) -> BTreeMap<NodeId, String> {
        let announced = self.announced.lock();
        let last = announced
            .iter()
            .filter_map(|(node, addresses)| Some((*node, addresses.last()?.clone())));
        let mut known: BTreeMap<NodeId, String> = last.collect();
        known.insert(self.node, self.address.clone());
        known
    }

    /// Connects to `node` and performs the handshake. If the registered address and the last announced address differ,
    /// both are tried concurrently, because either one may be stale.
    ///
    /// # Errors
    /// Returns the last error if all attempts fail.
    pub async fn connect(&self, node: NodeId, fallback: &str) -> io::Result<Box<dyn Stream>> {
        let registered = self.address(node, fallback);
        let announced = self.announced.lock().get(&node).and_then(|all| all.last().cloned());
        match announced.filter(|announced| *announced != registered) {
            None => self.connect_at(node, registered).await,
            Some(announced) => {
                let attempts = [registered, announced].map(|address| Box::pin(self.connect_at(node, address)));
                futures::future::select_ok(attempts).await.map(|(stream, _)| stream)
            }
        }
    }

    async fn connect_at(&self, node: NodeId, address: String) -> io::Result<Box<dyn Stream>> {
        let hello = Hello {
            peer_address: self.address.clone(),
            level_max: self.level_max,
            era: self.applied_state.catalog().era(),
            ..Hello::new(self.cluster, self.node)
        };
        let connected = connect(&self.environment, &address, &hello).await;
        let (stream, welcome) = connected.inspect_err(|error| {
            if let Some(dismissed) = Dismissed::of(error) {
                let mut received = self.dismissed.lock();
                received.retain(|earlier| earlier.era != dismissed.era);
                received.push(dismissed);
            }
        })?;
        if welcome.node != node {
            // If all members restarted at new addresses, another member may now have this address.
            self.record_address(welcome.node, &address);
            let text = format!("{address} belongs to node {}, not node {node}", welcome.node);
            return Err(io::Error::other(text));
        }
        Ok(stream)
    }
}

/// See [`Peers::certificate_mismatch`].
pub fn certificate_mismatch(catalog: &machine::Catalog, name: &str, address: &str, names: &[String]) -> Option<String> {
    let has = |name: &str| names.iter().any(|known| known.eq_ignore_ascii_case(name));
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let names_a_member = catalog.cluster.nodes.values().any(|member| has(&member.name));
    let host = host.trim_matches(['[', ']']);
    let has_host = names.iter().any(|known| environment::matches_host(known, host));
    let is_match = has(name) || (has_host && !names_a_member);
    (!is_match).then(|| {
        let names = names.join(", ");
        format!(
            "{name:?} connected from {address:?} with a certificate for {names}: give each node a separate \
                     certificate for its name and host (seachange cert create-node)"
        )
    })
}

/// Like [`connect`], but also returns the connection to a starting node, which may serve [`frames::Kind::RepairRead`].
pub async fn connect_for_repair(
    environment: &Environment,
    address: &str,
    hello: &Hello,
) -> io::Result<Box<dyn Stream>> {
    let connecting = async {
        let mut stream = environment.network.connect(address).await?;
        match frames::handshake(&mut stream, hello).await {
            Err(error) if !frames::Starting::is_cause_of(&error) => Err(error),
            Ok(_) | Err(_) => Ok(stream),
        }
    };
    let connected = timeout(environment, PEER_CONNECT_TIMEOUT + PEER_HELLO_TIMEOUT, connecting).await;
    connected.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))?
}

/// Connects to `address` and performs the handshake.
pub async fn connect(
    environment: &Environment,
    address: &str,
    hello: &Hello,
) -> io::Result<(Box<dyn Stream>, frames::Welcome)> {
    open(environment, address, environment.network.connect(address), hello).await
}

/// Awaits a connection to `address`, and performs the handshake.
async fn open(
    environment: &Environment,
    address: &str,
    connecting: BoxFuture<'_, io::Result<Box<dyn Stream>>>,
    hello: &Hello,
) -> io::Result<(Box<dyn Stream>, frames::Welcome)> {
    let slow = |what: &str| io::Error::new(io::ErrorKind::TimedOut, format!("{address} did not {what} in time"));
    let mut stream = timeout(environment, PEER_CONNECT_TIMEOUT, connecting)
        .await
        .map_err(|_| slow("accept the connection"))??;
    let welcome = timeout(environment, PEER_HELLO_TIMEOUT, frames::handshake(&mut stream, hello))
        .await
        .map_err(|_| slow("complete the handshake"))??;
    Ok((stream, welcome))
}

#[cfg(test)]
mod tests {
    use machine::{Catalog, Node};

    use super::*;
    use crate::state::applied_state::AppliedSummary;

    #[tokio::test]
    async fn host_certificate_matches_registered_address() {
        let environment = environment::real::environment();
        let member = Node {
            nonce: 1,
            name: "b".into(),
            peer_address: "b.example:7071".into(),
            http_address: String::new(),
            level_max: machine::LEVEL_MAX,
            binary: String::new(),
        };
        let mut catalog = Catalog::default();
        catalog.cluster.nodes.insert(NodeId(2), member);
        let applied_state = Arc::new(AppliedState::default());
        applied_state.publish(AppliedSummary {
            catalog: catalog.into(),
            ..AppliedSummary::default()
        });
        let metrics = Arc::new(Metrics::new(NodeId(1), environment.clock.clone()));
        let peers = Peers::new(
            environment,
            ClusterId(7),
            "a.example:7071".into(),
            applied_state,
            metrics,
            machine::LEVEL_MAX,
        );
        let hello = Hello::new(ClusterId(7), NodeId(2));
        assert_eq!(peers.caller_certificate_mismatch(&hello, &["b.example".into()]), None);
        assert!(
            peers
                .caller_certificate_mismatch(&hello, &["c.example".into()])
                .is_some()
        );
    }
}

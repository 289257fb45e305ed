//! Talk between nodes: one framed protocol over TCP, whose first frame settles version and cluster.

pub mod caller;
pub mod door;
pub mod frames;
pub mod server;
pub mod whereabouts;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use environment::{Environment, Stream, timeout};
use machine::limits::ADDRESS_BYTES_MAX;
use machine::{ClusterId, Index, LEVEL_MAX, Level, NodeId};
use parking_lot::Mutex;

use crate::limits::{PEER_CONNECT_TIMEOUT, PEER_HELLO_TIMEOUT};
use crate::measures::Measures;
use crate::published::Published;
use frames::{Dismissed, Hello};

/// Addresses that are kept of a member that says it is elsewhere each time.
const PLACES_MAX: usize = 8;

/// Who this node is to its peers, and how it finds them.
#[derive(Clone)]
pub struct Peers {
    environment: Environment,
    cluster: ClusterId,
    node: NodeId,
    here: String,
    /// The highest level that this node's binary knows.
    level_max: Level,
    published: Arc<Published>,
    measures: Arc<Measures>,
    /// Where each member said that it is, the last place last.
    heard: Arc<Mutex<BTreeMap<NodeId, Vec<String>>>>,
    /// The highest level that the binary of each member knows which is connected to this node, with how many connections it has.
    levels: Arc<Mutex<BTreeMap<NodeId, (Level, usize)>>>,
    dismissed: Arc<Mutex<Option<String>>>,
}

impl Peers {
    /// For a node of a cluster that its peers reach at `here`.
    pub fn new(
        environment: Environment,
        cluster: ClusterId,
        here: String,
        published: Arc<Published>,
        measures: Arc<Measures>,
    ) -> Peers {
        Peers {
            environment,
            cluster,
            node: measures.node,
            here,
            level_max: LEVEL_MAX,
            published,
            measures,
            heard: Arc::default(),
            levels: Arc::default(),
            dismissed: Arc::default(),
        }
    }

    /// The same for a binary that passes for one which knows levels up to that one.
    pub fn knowing(self, level_max: Level) -> Peers {
        Peers { level_max, ..self }
    }

    /// Why that node is no member any more, if it was one.
    pub fn why_removed(&self, node: NodeId) -> Option<String> {
        let catalog = self.published.catalog();
        catalog.was_removed(node).then(|| catalog.why_removed(node))
    }

    /// The last entry up to which that node has said what it holds.
    pub fn compared(&self, node: NodeId) -> Index {
        let comparison = &self.published.facts().comparison;
        match comparison.found.contains_key(&node) {
            true => comparison.mark,
            false => Index::default(),
        }
    }

    /// What a member that was called has said of why this node is none any more.
    pub fn dismissed(&self) -> Option<String> {
        self.dismissed.lock().clone()
    }

    /// Why a certificate with these names is not that of whoever calls. One that is about to join says only later who it is.
    pub fn is_another(&self, hello: &Hello, names: &[String]) -> Option<String> {
        let catalog = self.published.catalog();
        let known = catalog.cluster.nodes.get(&hello.node);
        let known = known.filter(|_| hello.cluster == self.cluster)?;
        // A node that is starting or fetching a snapshot sends no address.
        let address = if hello.peer_address.is_empty() {
            &known.peer_address
        } else {
            &hello.peer_address
        };
        self.is_not_of((&known.name, address), names)
    }

    /// Why it is not that of the node with this name and peer address: a node's has its name, or its host and no member's name.
    pub fn is_not_of(&self, (name, address): (&str, &str), names: &[String]) -> Option<String> {
        let has = |name: &str| names.iter().any(|known| known.eq_ignore_ascii_case(name));
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let catalog = self.published.catalog();
        let is_a_members = catalog.cluster.nodes.values().any(|member| has(&member.name));
        let is_its = has(name) || (has(host.trim_matches(['[', ']'])) && !is_a_members);
        (!is_its).then(|| {
            let names = names.join(", ");
            format!(
                "{name:?} calls from {address:?} with a certificate for {names}: give each node one of its own, for its name and host \
                 (seachange cert create-node)"
            )
        })
    }

    /// The highest level that this node's binary knows.
    pub fn level_max(&self) -> Level {
        self.level_max
    }

    /// This node.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Where it is reached.
    pub fn here(&self) -> &str {
        &self.here
    }

    /// The cluster.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// What is counted and timed.
    pub fn measures(&self) -> &Arc<Measures> {
        &self.measures
    }

    /// The world.
    pub fn environment(&self) -> &Environment {
        &self.environment
    }

    /// Where a node listens: as it last registered, or as the membership has it.
    pub fn address(&self, node: NodeId, otherwise: &str) -> String {
        let catalog = self.published.catalog();
        catalog
            .cluster
            .nodes
            .get(&node)
            .map_or_else(|| otherwise.to_owned(), |known| known.peer_address.clone())
    }

    /// Keeps where a member says that it is. After a start at another address it cannot register before it is reached,
    /// and with a further member away nobody but it can complete the majority that its registering needs.
    pub fn heard(&self, hello: &Hello) {
        let known = self.published.catalog().cluster.nodes.contains_key(&hello.node);
        let fits = (1..=ADDRESS_BYTES_MAX).contains(&hello.peer_address.len());
        if known && fits && hello.cluster == self.cluster {
            self.found(hello.node, &hello.peer_address);
        }
    }

    /// A node is connected to this one, and says what its binary knows.
    pub fn came(&self, hello: &Hello) {
        let mut levels = self.levels.lock();
        let (level, connections) = levels.entry(hello.node).or_insert((hello.level_max, 0));
        *level = hello.level_max;
        *connections += 1;
    }

    /// One of its connections is gone.
    pub fn went(&self, node: NodeId) {
        let mut levels = self.levels.lock();
        if let Some((_, connections)) = levels.get_mut(&node) {
            *connections -= 1;
        }
        levels.retain(|_, (_, connections)| *connections > 0);
    }

    /// The highest level that the binary of each member knows that is connected to this node. What is registered may be out of date,
    /// where an older binary was put back.
    pub fn levels(&self) -> BTreeMap<NodeId, Level> {
        let levels = self.levels.lock();
        levels.iter().map(|(node, (level, _))| (*node, *level)).collect()
    }

    /// Keeps where a member was found to be; says whether that is news.
    pub fn found(&self, node: NodeId, address: &str) -> bool {
        let registered = self.address(node, "");
        let mut heard = self.heard.lock();
        let places = heard.entry(node).or_default();
        let before = places.last().unwrap_or(&registered);
        let news = before != address;
        places.retain(|place| place != address);
        places.push(address.to_owned());
        if places.len() > PLACES_MAX {
            places.remove(0);
        }
        news
    }

    /// A member was not there when it was looked for.
    pub fn forget(&self, node: NodeId, address: &str) {
        if let Some(places) = self.heard.lock().get_mut(&node) {
            places.retain(|place| place != address);
        }
    }

    /// Members of which more than one address is known: those that have moved, and those as which two processes run.
    pub fn places(&self) -> BTreeMap<NodeId, BTreeSet<String>> {
        let catalog = self.published.catalog();
        let mut places: BTreeMap<NodeId, BTreeSet<String>> = BTreeMap::new();
        for (node, heard) in &*self.heard.lock() {
            let registered = catalog.cluster.nodes.get(node).map(|known| known.peer_address.clone());
            let all = heard.iter().cloned().chain(registered);
            places.insert(*node, all.filter(|place| !place.is_empty()).collect());
        }
        places.retain(|_, places| places.len() > 1);
        places
    }

    /// Where this node is reached, and where the members are that it has heard from.
    pub fn whereabouts(&self) -> BTreeMap<NodeId, String> {
        let heard = self.heard.lock();
        let last = heard
            .iter()
            .filter_map(|(node, places)| Some((*node, places.last()?.clone())));
        let mut known: BTreeMap<NodeId, String> = last.collect();
        known.insert(self.node, self.here.clone());
        known
    }

    /// A greeted connection to `node`: where it registered, and at the same time where it last said that it is, if
    /// that is elsewhere. What of it was told here may be the older of the two, so neither goes first.
    ///
    /// # Errors
    /// It was reached at neither; the text is that of the last attempt to fail.
    pub async fn connect(&self, node: NodeId, otherwise: &str) -> io::Result<Box<dyn Stream>> {
        let registered = self.address(node, otherwise);
        let heard = self.heard.lock().get(&node).and_then(|places| places.last().cloned());
        match heard.filter(|heard| *heard != registered) {
            None => self.connect_at(node, registered).await,
            Some(heard) => {
                let attempts = [registered, heard].map(|address| Box::pin(self.connect_at(node, address)));
                futures::future::select_ok(attempts).await.map(|(stream, _)| stream)
            }
        }
    }

    async fn connect_at(&self, node: NodeId, address: String) -> io::Result<Box<dyn Stream>> {
        let hello = Hello {
            peer_address: self.here.clone(),
            level_max: self.level_max,
            ..crate::upkeep::hello(self.cluster, self.node)
        };
        let connected = connect(&self.environment, &address, &hello).await;
        let (stream, welcome) = connected.inspect_err(|error| {
            if let Some(why) = Dismissed::of(error) {
                *self.dismissed.lock() = Some(why);
            }
        })?;
        if welcome.node != node {
            // Members that all came back elsewhere may have taken each other's places.
            self.found(welcome.node, &address);
            let text = format!("{address} answers as node {}, not as node {node}", welcome.node);
            return Err(io::Error::other(text));
        }
        Ok(stream)
    }
}

/// A greeted connection to whoever listens at `address`.
pub async fn connect(
    environment: &Environment,
    address: &str,
    hello: &Hello,
) -> io::Result<(Box<dyn Stream>, frames::Welcome)> {
    let slow = |what: &str| io::Error::new(io::ErrorKind::TimedOut, format!("{address} did not {what} in time"));
    let mut stream = timeout(environment, PEER_CONNECT_TIMEOUT, environment.network.connect(address))
        .await
        .map_err(|_| slow("take the connection"))??;
    let welcome = timeout(environment, PEER_HELLO_TIMEOUT, frames::greet(&mut stream, hello))
        .await
        .map_err(|_| slow("answer the hello"))??;
    Ok((stream, welcome))
}

#[cfg(test)]
mod tests {
    use machine::{Catalog, Node};

    use super::*;
    use crate::published::Facts;

    #[tokio::test]
    async fn host_certificate_matches_registered_address() {
        let environment = environment::real::environment();
        let member = Node {
            nonce: 1,
            name: "b".into(),
            peer_address: "b.example:7071".into(),
            http_address: String::new(),
            level_max: LEVEL_MAX,
            binary: String::new(),
        };
        let mut catalog = Catalog::default();
        catalog.cluster.nodes.insert(NodeId(2), member);
        let published = Arc::new(Published::default());
        published.publish(Facts {
            catalog: catalog.into(),
            ..Facts::default()
        });
        let measures = Arc::new(Measures::new(NodeId(1), environment.clock.clone()));
        let peers = Peers::new(environment, ClusterId(7), "a.example:7071".into(), published, measures);
        let hello = crate::upkeep::hello(ClusterId(7), NodeId(2));
        assert_eq!(peers.is_another(&hello, &["b.example".into()]), None);
        assert!(peers.is_another(&hello, &["c.example".into()]).is_some());
    }
}

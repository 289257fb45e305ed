//! Three real nodes behind proxies.

mod binary;
mod node;
mod paused;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use client::Admin;
use client::wire::Status;
use environment::Environment;
use server::operator::connection::{admin_at, status_of};

use crate::links::Links;
use crate::plan::NODES;
use crate::proxy::{Port, Proxy};
use crate::small_disk::SmallDisk;
use node::NodeConfig;

pub use binary::{application, build};
pub use node::Node;

const NAMES: [&str; NODES] = ["a", "b", "c"];
/// The node that gets the size-limited disk, if one can be created.
pub const SMALL: usize = NODES - 1;
/// The time that the nodes may take to form the cluster and elect a leader.
const FORM_MAX: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(20);

/// The cluster under test. Dropping it kills its processes and deletes its files.
pub struct Nodes {
    pub nodes: Vec<Node>,
    pub links: Arc<Links>,
    pub disk: Option<SmallDisk>,
    environment: Environment,
    // Declared last, so that the nodes are killed before the directory is deleted.
    _directory: tempfile::TempDir,
}

impl Nodes {
    /// Starts the nodes and waits until all of them are voters.
    pub async fn start(
        program: &Path,
        disk: Option<SmallDisk>,
        keep: bool,
        environment: Environment,
    ) -> anyhow::Result<Nodes> {
        let mut directory = tempfile::Builder::new().prefix("chaos-nodes-").tempdir()?;
        directory.disable_cleanup(keep);
        if keep {
            println!("files are kept in {}", directory.path().display());
        }
        let links = Arc::new(Links::new());
        let mut cluster = Nodes {
            nodes: Vec::new(),
            links,
            disk,
            environment,
            _directory: directory,
        };
        for (number, name) in NAMES.into_iter().enumerate() {
            let config = cluster.node_config(number, name, program).await?;
            let mut node = Node::new(config, cluster.environment.clone())?;
            node.spawn()?;
            node.ready().await?;
            cluster.nodes.push(node);
            // Node ids must follow the start order, so wait until this node has its id before the next one joins.
            cluster
                .wait_until_all(|status| status.members.len() == number + 1)
                .await?;
        }
        let complete = |status: &Status| {
            let voters = status.members.iter().filter(|member| member.voter).count();
            voters == NODES && status.leader.is_some()
        };
        cluster.wait_until_all(complete).await?;
        Ok(cluster)
    }

    async fn node_config<'a>(&self, number: usize, name: &'a str, program: &'a Path) -> anyhow::Result<NodeConfig<'a>> {
        let proxy = |port| Proxy::start(number, port, self.links.clone(), self.environment.clone());
        let directory = self._directory.path().join(name);
        let data = match &self.disk {
            Some(disk) if number == SMALL => disk.data(),
            Some(_) | None => directory.join("data"),
        };
        Ok(NodeConfig {
            name,
            program,
            directory,
            data,
            join: self.nodes.first().map(|first| first.peer.address().to_owned()),
            proxies: (proxy(Port::Peer).await?, proxy(Port::Http).await?),
        })
    }

    /// Returns the proxy addresses that clients use.
    pub fn addresses(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.http.address().to_owned()).collect()
    }

    /// Returns an admin client that connects directly to one node, bypassing its proxy.
    pub fn admin_of(&self, number: usize) -> anyhow::Result<Admin> {
        match self.nodes[number].direct_http() {
            Some(address) => admin_at(&[address.to_owned()], &self.environment)?
                .at(address)
                .map_err(Into::into),
            None => bail!("node {} is not serving", self.nodes[number].name),
        }
    }

    /// Returns the status of each node, or `None` for a node that does not respond.
    pub async fn statuses(&self) -> Vec<Option<Status>> {
        let requests = self.nodes.iter().map(|node| async {
            match node.direct_http() {
                Some(address) => status_of(address, &self.environment).await,
                None => None,
            }
        });
        futures::future::join_all(requests).await
    }

    /// Waits until the status of every node satisfies `holds`.
    pub async fn wait_until_all(&self, holds: impl Fn(&Status) -> bool) -> anyhow::Result<()> {
        let deadline = self.environment.clock.now() + FORM_MAX;
        loop {
            let statuses = self.statuses().await;
            if statuses.iter().all(|status| status.as_ref().is_some_and(&holds)) {
                return Ok(());
            }
            if self.environment.clock.now() > deadline {
                bail!(
                    "the nodes did not form a cluster within {FORM_MAX:?}: {statuses:?}{}",
                    self.log_tails()
                );
            }
            self.environment.sleep(POLL).await;
        }
    }

    /// Returns the node that reports itself as the leader. If several do, returns the one with the highest term.
    pub async fn leader(&self) -> Option<usize> {
        let statuses = self.statuses().await;
        let leads = |status: &Status| status.leader == Some(status.node);
        let leaders = statuses.iter().enumerate().filter_map(|(number, status)| {
            let status = status.as_ref().filter(|status| leads(status))?;
            Some((status.term, number))
        });
        leaders.max().map(|(_, number)| number)
    }

    /// Fails if a process has exited unexpectedly.
    pub fn check_running(&mut self) -> anyhow::Result<()> {
        self.nodes.iter_mut().try_for_each(Node::check_running)
    }

    pub fn log_tails(&self) -> String {
        self.nodes.iter().map(Node::log_tail).collect()
    }
}

//! A cluster of child processes on the local machine, for `demo`, `bench` and the tests.

mod node;
mod secured;

use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

use anyhow::{Context, bail};
use environment::Environment;

use client::wire::Status;

use crate::cli::connection;
pub use node::LocalNode;
pub use secured::certify;
#[doc(hidden)]
pub use server::operator::serve_command::serve_command;

/// Time limit for a node to become ready, and for all nodes to become voters.
const START_MAX: Duration = Duration::from_secs(30);
/// Time limit for a restarted node's port to become free.
const PORT_MAX: Duration = Duration::from_secs(10);
/// Pause between attempts to bind the port.
const PORT_PAUSE: Duration = Duration::from_millis(200);
/// Poll interval while waiting for the nodes.
const POLL: Duration = Duration::from_millis(10);

/// A cluster of child processes. The nodes exit when this value is dropped or when the parent process exits for any
/// reason.
#[derive(Debug)]
pub struct LocalCluster {
    nodes: Vec<LocalNode>,
    environment: Environment,
    // Declared last, so that the nodes are dropped before their directory is deleted.
    _directory: tempfile::TempDir,
}

impl LocalCluster {
    /// Starts `count` nodes of the binary at `program`, each in its own directory, and waits until all are ready
    /// voters.
    ///
    /// # Errors
    /// A node did not start, or did not join in time. The error includes the end of its log.
    pub async fn start(program: &Path, count: usize, environment: Environment) -> anyhow::Result<LocalCluster> {
        LocalCluster::start_with(program, count, &[], environment).await
    }

    /// Like [`LocalCluster::start`], but passes additional `serve` flags to every node.
    ///
    /// # Errors
    /// See [`LocalCluster::start`].
    pub async fn start_with(
        program: &Path,
        count: usize,
        flags: &[&str],
        environment: Environment,
    ) -> anyhow::Result<LocalCluster> {
        LocalCluster::start_each(program, &vec![flags.to_vec(); count], environment).await
    }

    /// Starts one node for each list of additional `serve` flags.
    pub(super) async fn start_each(
        program: &Path,
        flags_by_node: &[Vec<&str>],
        environment: Environment,
    ) -> anyhow::Result<LocalCluster> {
        let directory = tempfile::Builder::new()
            .prefix("seachange-")
            .tempdir()
            .context("cannot create a temporary directory")?;
        let mut cluster = LocalCluster {
            nodes: Vec::new(),
            environment,
            _directory: directory,
        };
        for (number, flags) in flags_by_node.iter().enumerate() {
            let join = cluster.nodes.first().map(|first| first.peer().to_owned());
            let node_directory = cluster.directory_of(number);
            let node = LocalNode::start(program, node_directory, join, flags, &cluster.environment).await?;
            cluster.nodes.push(node);
        }
        cluster.settled().await?;
        Ok(cluster)
    }

    /// Starts another node with the additional `serve` flags `flags`. It joins through the first node, and need not become a voter.
    ///
    /// # Errors
    /// The node did not start.
    pub async fn add(&mut self, program: &Path, flags: &[&str]) -> anyhow::Result<()> {
        let join = self.nodes.first().map(|first| first.peer().to_owned());
        let directory = self.directory_of(self.nodes.len());
        let node = LocalNode::start(program, directory, join, flags, &self.environment).await?;
        self.nodes.push(node);
        Ok(())
    }

    fn directory_of(&self, number: usize) -> PathBuf {
        self._directory.path().join(node::name_of(number))
    }

    /// Returns the nodes, in the order in which they were started.
    #[must_use]
    pub fn nodes(&self) -> &[LocalNode] {
        &self.nodes
    }

    /// Returns the HTTP addresses of all nodes.
    #[must_use]
    pub fn addresses(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.http().to_owned()).collect()
    }

    /// Returns the status of each node, or `None` for a node that does not respond.
    pub async fn statuses(&self) -> Vec<Option<Status>> {
        let requests = self
            .nodes
            .iter()
            .map(|node| connection::status_of(node.http(), &self.environment));
        futures::future::join_all(requests).await
    }

    /// Waits until all nodes are ready voters at one level, and have applied the entries that any of them had by then.
    ///
    /// # Errors
    /// The cluster did not settle in time.
    pub async fn settled(&self) -> anyhow::Result<()> {
        let deadline = self.environment.clock.now() + START_MAX;
        let mut awaited = u64::MAX;
        loop {
            let statuses: Vec<Status> = self.statuses().await.into_iter().flatten().collect();
            let is_complete = |status: &Status| {
                let voters = status.members.iter().filter(|member| member.voter).count();
                voters == self.nodes.len() && status.leader.is_some() && status.level == statuses[0].level
            };
            if statuses.len() == self.nodes.len() && statuses.iter().all(is_complete) && self.are_ready().await {
                // The index does not follow new writes, but it falls if a new leader truncates a log.
                awaited = awaited.min(statuses.iter().map(|status| status.last).max().unwrap_or(0));
                if statuses.iter().all(|status| status.applied >= awaited) {
                    return Ok(());
                }
            }
            if self.environment.clock.now() > deadline {
                bail!(
                    "not all of the {} nodes became ready voters within {} s{}",
                    self.nodes.len(),
                    START_MAX.as_secs(),
                    self.log_ends()
                );
            }
            self.environment.sleep(POLL).await;
        }
    }

    async fn are_ready(&self) -> bool {
        let nodes = self.nodes.iter();
        let checks = nodes.map(|node| connection::health_of(node.http(), &self.environment));
        let health = futures::future::join_all(checks).await;
        health.into_iter().all(|health| health.is_some_and(|health| health.ok))
    }

    /// Returns the end of every node's log, for use in an error message.
    #[must_use]
    pub fn log_ends(&self) -> String {
        self.nodes.iter().map(LocalNode::log_end).collect()
    }

    /// Returns the position of the leader in [`LocalCluster::nodes`].
    ///
    /// # Errors
    /// No node became the leader in time.
    pub async fn leader(&self) -> anyhow::Result<usize> {
        let deadline = self.environment.clock.now() + START_MAX;
        loop {
            let statuses = self.statuses().await;
            let leads = |status: Status| status.leader == Some(status.node);
            if let Some(leader) = statuses.into_iter().position(|status| status.is_some_and(leads)) {
                return Ok(leader);
            }
            if self.environment.clock.now() > deadline {
                bail!(
                    "no leader was elected within {} s{}",
                    START_MAX.as_secs(),
                    self.log_ends()
                );
            }
            self.environment.sleep(POLL).await;
        }
    }

    /// Kills a node with SIGKILL.
    ///
    /// # Errors
    /// The process could not be killed or waited for.
    pub fn kill(&mut self, number: usize) -> anyhow::Result<()> {
        self.nodes[number].kill()
    }

    /// Stops a node gracefully, and returns its exit status.
    ///
    /// # Errors
    /// The node did not exit in time.
    pub async fn stop_node(&mut self, number: usize) -> anyhow::Result<ExitStatus> {
        self.nodes[number].request_stop();
        self.nodes[number].wait_for_exit(&self.environment).await
    }

    /// Waits for a node to exit without being stopped, and returns its exit status.
    ///
    /// # Errors
    /// The node did not exit in time.
    pub async fn ended(&mut self, number: usize) -> anyhow::Result<ExitStatus> {
        self.nodes[number].wait_for_exit(&self.environment).await
    }

    /// Sets the binary that the node uses from its next start.
    pub fn set_program(&mut self, number: usize, program: &Path) {
        self.nodes[number].set_program(program);
    }

    /// Adds flags that the node uses from its next start.
    pub fn add_flags(&mut self, number: usize, flags: Vec<String>) {
        self.nodes[number].add_flags(flags);
    }

    /// Makes each node use its current Kafka port after a restart, instead of a new free port.
    pub fn keep_kafka_ports(&mut self) {
        self.nodes.iter_mut().for_each(LocalNode::keep_kafka_port);
    }

    /// Restarts a stopped node with the same addresses and data directory.
    ///
    /// # Errors
    /// The node did not start.
    pub async fn restart(&mut self, number: usize) -> anyhow::Result<()> {
        let environment = &self.environment;
        let deadline = environment.clock.now() + PORT_MAX;
        let node = &mut self.nodes[number];
        loop {
            match node.restart(environment).await {
                // Only Linux reserves the port while the node is down. Elsewhere, it may have been assigned to an outgoing connection.
                Err(_) if node.port_was_taken() && environment.clock.now() < deadline => {
                    node.wait_for_exit(environment).await?;
                    environment.sleep(PORT_PAUSE).await;
                }
                ended => return ended,
            }
        }
    }

    /// Waits until all nodes have applied the same index, which must be at least `index`, and returns their statuses.
    /// The cluster must not be receiving commands.
    ///
    /// # Errors
    /// The nodes did not converge within `limit`.
    pub async fn wait_until_equal(&self, index: u64, limit: Duration) -> anyhow::Result<Vec<Status>> {
        let deadline = self.environment.clock.now() + limit;
        loop {
            let statuses = self.statuses().await;
            let responding: Vec<Status> = statuses.into_iter().flatten().collect();
            let applied = responding.first().map(|status| status.applied);
            let equal = responding
                .iter()
                .all(|status| Some(status.applied) == applied && status.applied >= index);
            if responding.len() == self.nodes.len() && equal {
                return Ok(responding);
            }
            if self.environment.clock.now() > deadline {
                let list: Vec<String> = responding
                    .iter()
                    .map(|s| format!("{} at {}", s.name, s.applied))
                    .collect();
                bail!(
                    "the nodes did not reach the same index within {} s: {} of {} responded ({}){}",
                    limit.as_secs(),
                    responding.len(),
                    self.nodes.len(),
                    list.join(", "),
                    self.log_ends()
                );
            }
            self.environment.sleep(POLL).await;
        }
    }

    /// Stops all nodes gracefully, and waits for them to exit.
    pub async fn stop(mut self) {
        for node in &mut self.nodes {
            node.request_stop();
        }
        for node in &mut self.nodes {
            if let Err(error) = node.wait_for_exit(&self.environment).await {
                tracing::warn!("{error:#}");
            }
        }
    }
}

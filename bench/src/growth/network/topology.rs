//! One network namespace per node, with a direct link to the benchmark and a delayed link to each other node.
//!
//! The namespaces have no names. The kernel removes them and their links when their last process exits, and the
//! processes that hold them exit when their standard input closes.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};

use super::namespace;
use crate::processes::{Process, until};
use crate::systems::seachange::Site;

/// The network of one cluster. Dropping it removes the network.
pub struct Topology {
    /// One process per node, which keeps the node's namespace alive.
    holders: Vec<Process>,
    /// One wirefilter per pair of nodes.
    wires: Vec<Process>,
    directory: tempfile::TempDir,
}

impl Topology {
    /// Creates the network. `delay` is in milliseconds, in the syntax of `wirefilter -d`.
    pub async fn create(nodes: usize, delay: &str, place: &Path) -> anyhow::Result<Topology> {
        let mut topology = Topology {
            holders: Vec::new(),
            wires: Vec::new(),
            directory: tempfile::Builder::new().prefix("network").tempdir_in(place)?,
        };
        for node in 0..nodes {
            topology.add_node().await?;
            for other in 0..node {
                topology.add_wire(other, node, delay).await?;
            }
        }
        Ok(topology)
    }

    pub fn sites(&self) -> Vec<Site> {
        let site = |(node, holder): (usize, &Process)| Site {
            http: format!("{}:7070", client_address(node)),
            peer: format!("{}:7071", peer_address(node)),
            advertised_peer: None,
            kafka: None,
            namespace_of: Some(holder.id()),
        };
        self.holders.iter().enumerate().map(site).collect()
    }

    async fn add_node(&mut self) -> anyhow::Result<()> {
        let node = self.holders.len();
        let mut hold = Command::new("unshare");
        hold.args(["--net", "cat"]);
        let holder = Process::start(hold, &self.directory.path().join(format!("{node}.log")))?;
        let (own, id) = (std::process::id(), holder.id());
        self.holders.push(holder);
        until("waiting for a network namespace", async || {
            ensure!(namespace(id)? != namespace(own)?, "unshare has not created it");
            Ok(())
        })
        .await?;
        let (link, hub, address) = (format!("node{node}"), format!("10.1.{node}.1"), client_address(node));
        ip(
            own,
            &format!("link add name {link} type veth peer name clients netns {id}"),
        )?;
        configure(own, &link, &hub, &address)?;
        configure(id, "clients", &address, &hub)?;
        ip(id, "link set dev lo up")
    }

    async fn add_wire(&mut self, left: usize, right: usize, delay: &str) -> anyhow::Result<()> {
        let tap = |from: usize, to: usize| format!("tap{from}to{to}");
        // wirefilter splits -v at the first colon, so the left side cannot be a URL. If that side is empty, libvdeplug
        // reads its URL from ~/.vdeplug/default.
        let home = self.directory.path().join(tap(left, right));
        std::fs::create_dir_all(home.join(".vdeplug"))?;
        std::fs::write(home.join(".vdeplug/default"), format!("tap://{}\n", tap(left, right)))?;
        let mut wirefilter = Command::new("wirefilter");
        wirefilter.env("HOME", &home);
        wirefilter.args(["-d", delay, "-v", &format!(":tap://{}", tap(right, left))]);
        let wire = Process::start(wirefilter, &home.join("wirefilter.log"))?;
        for (from, to) in [(left, right), (right, left)] {
            let (tap, id) = (tap(from, to), self.holders[from].id());
            let hand_over = format!("link set dev {tap} netns {id}");
            let moved = until("waiting for wirefilter", async || ip(std::process::id(), &hand_over)).await;
            moved.with_context(|| wire.log_end())?;
            // The default queue of 1,000 packets would drop bursts while wirefilter waits for a core.
            ip(id, &format!("link set dev {tap} txqueuelen 20000"))?;
            configure(id, &tap, &peer_address(from), &peer_address(to))?;
        }
        self.wires.push(wire);
        Ok(())
    }
}

impl Drop for Topology {
    fn drop(&mut self) {
        // The kernel removes a namespace asynchronously, and the next topology uses the same link names.
        for node in 0..self.holders.len() {
            let _ = ip(std::process::id(), &format!("link delete dev node{node}"));
        }
    }
}

fn client_address(node: usize) -> String {
    format!("10.1.{node}.2")
}

fn peer_address(node: usize) -> String {
    format!("10.2.0.{}", node + 1)
}

/// Configures one end of a point-to-point link in the namespace of `process`.
fn configure(process: u32, link: &str, local: &str, remote: &str) -> anyhow::Result<()> {
    ip(process, &format!("address add {local} peer {remote} dev {link}"))?;
    ip(process, &format!("link set dev {link} up"))
}

/// Runs `ip` in the network namespace of `process`.
fn ip(process: u32, arguments: &str) -> anyhow::Result<()> {
    let mut nsenter = Command::new("nsenter");
    nsenter.args(["--target", &process.to_string(), "--net", "ip"]);
    let output = nsenter
        .args(arguments.split(' '))
        .output()
        .context("cannot run nsenter")?;
    ensure!(
        output.status.success(),
        "ip {arguments}: {}",
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(())
}

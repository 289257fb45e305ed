//! Nodes with identical configuration: founding, waiting, rejoining, and reusing a removed member's directory.

use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};

use client::HttpRequest;
use client::wire::Health;
use environment::real::ReservedPort;
use environment::{Environment, real};
use seachange::cli::connection::{admin_at, health_of, status_of};

use crate::binary::{CommandLine, program};
use crate::releases::{V0_1_0, V0_2_0, V0_3_0, V0_4_0};
use crate::served::{NodeProcess, serve};
use crate::signed::Certificates;
use crate::wait::poll;

/// A node whose addresses are known before it starts. Its process is killed on drop.
pub struct Node {
    name: &'static str,
    pub http: String,
    pub peer: String,
    directory: tempfile::TempDir,
    process: Option<NodeProcess>,
    _ports: [ReservedPort; 2],
}

impl Node {
    pub fn new(name: &'static str) -> Node {
        let ports = [(); 2].map(|()| ReservedPort::new().unwrap());
        let [http, peer] = ports.each_ref().map(|port| port.address().to_string());
        Node {
            name,
            http,
            peer,
            directory: tempfile::tempdir().unwrap(),
            process: None,
            _ports: ports,
        }
    }

    pub fn data(&self) -> PathBuf {
        self.directory.path().join("data")
    }

    pub fn start(&mut self, binary: &Path, flags: &[&str]) {
        let mut command = serve(
            binary,
            &self.data(),
            &["--name", self.name, "--http", &self.http, "--peer", &self.peer],
        );
        let log = std::fs::File::create(self.directory.path().join("log")).unwrap();
        self.process = Some(NodeProcess::spawn(
            command.args(flags).stdout(Stdio::null()).stderr(log),
        ));
    }

    pub fn kill(&mut self) {
        self.process = None;
    }

    fn wipe(&mut self) {
        self.kill();
        std::fs::remove_dir_all(self.data()).unwrap();
    }

    /// Polls until `check` returns a value. Fails with the node's log after a minute.
    pub async fn until<T>(&self, mut check: impl AsyncFnMut() -> Option<T>) -> T {
        poll(&real::environment(), async || check().await.ok_or_else(|| self.log())).await
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(self.directory.path().join("log")).unwrap()
    }

    pub async fn until_health(&self, environment: &Environment, is_expected: impl Fn(&Health) -> bool) {
        self.until(async || health_of(&self.http, environment).await.filter(&is_expected))
            .await;
    }

    pub async fn until_ready(&self) {
        self.until_health(&real::environment(), |health| health.ok).await;
    }

    async fn until_waiting(&self, environment: &Environment, text: &str) {
        let has_text = |health: &Health| health.reason.as_ref().is_some_and(|reason| reason.contains(text));
        self.until_health(environment, has_text).await;
        assert!(!self.data().join("identity").exists());
    }

    pub async fn until_exit(&mut self) -> ExitStatus {
        self.process.take().unwrap().until_exit().await
    }

    /// Waits until the members are exactly the voters with these ids.
    async fn until_voters(&self, ids: &[u64]) {
        let admin = admin_at(std::slice::from_ref(&self.http), &real::environment()).unwrap();
        self.until(async || {
            let members = admin.members().await.ok()?.members;
            let voters = members.iter().map(|member| member.voter.then_some(member.node));
            voters.eq(ids.iter().copied().map(Some)).then_some(())
        })
        .await;
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}

pub fn join_list(nodes: &[Node]) -> String {
    let peers: Vec<&str> = nodes.iter().map(|node| node.peer.as_str()).collect();
    peers.join(",")
}

#[tokio::test(flavor = "multi_thread")]
async fn identical_nodes_found_and_heal_a_cluster() {
    let environment = real::environment();
    let mut nodes = ["a", "b", "c"].map(Node::new);
    nodes.sort_by(|one, other| one.peer.cmp(&other.peer));
    let join = join_list(&nodes);
    let flags = ["--join", &join, "--bootstrap"];
    nodes[2].start(program(), &["--join", &join_list(&nodes[1..]), "--bootstrap"]);
    nodes[1].start(program(), &flags);
    nodes[1].until_waiting(&environment, &nodes[0].peer).await;
    nodes[0].start(program(), &flags);
    nodes[0].until_waiting(&environment, "different list").await;
    nodes[2].kill();
    nodes[2].start(program(), &flags);
    nodes[0].until_voters(&[1, 2, 3]).await;

    nodes[0].wipe();
    nodes[0].start(program(), &flags);
    nodes[0].until_voters(&[2, 3, 4]).await;

    nodes[0].wipe();
    nodes[1].wipe();
    nodes[0].start(program(), &flags);
    nodes[1].start(program(), &flags);
    nodes[0].until_waiting(&environment, "seachange recover").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_node_is_alive_over_tls_and_stops() {
    let certificates = Certificates::new();
    let environment = certificates.environment(None);
    let (mut node, absent) = (Node::new("a"), Node::new("b"));
    let tls = certificates.flags();
    let flags: Vec<&str> = tls.iter().map(String::as_str).chain(["--join", &absent.peer]).collect();
    node.start(program(), &flags);
    node.until_waiting(&environment, &absent.peer).await;
    let admin = admin_at(std::slice::from_ref(&node.http), &environment).unwrap();
    for (path, status) in [("/healthz", 200), ("/readyz", 503), ("/v1/status", 503)] {
        let response = admin.http().send_to(&node.http, &HttpRequest::get(path)).await;
        assert_eq!(response.unwrap().status, status, "{path}");
    }
    assert!(node.process.take().unwrap().terminate().await.success());
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_member_directory_is_reused() {
    let mut nodes = ["a", "b"].map(Node::new);
    let join = join_list(&nodes);
    let flags = ["--join", &join, "--reuse-removed", "--learner"];
    let [a, b] = &mut nodes;
    let line = CommandLine::at(a.http.clone());
    let address = b.http.clone();
    let id = async || Some(status_of(&address, &real::environment()).await?.node);
    a.start(program(), &[]);
    b.start(program(), &flags);
    b.until_ready().await;

    // The node is down when it is removed, so it learns of its removal only after it has started.
    b.kill();
    line.ok(&["members", "remove", "b"]);
    b.start(program(), &flags);
    b.until(async || id().await.filter(|id| *id == 3)).await;
    b.until_ready().await;
    let entries = std::fs::read_dir(b.data()).unwrap().map(|entry| entry.unwrap().path());
    assert_eq!(entries.filter(|path| path.join("identity").exists()).count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn member_removed_while_running_stays_out() {
    let mut nodes = ["a", "b"].map(Node::new);
    let join = join_list(&nodes);
    let [a, b] = &mut nodes;
    a.start(program(), &[]);
    b.start(program(), &["--join", &join, "--reuse-removed"]);
    // The CLI plans the removal from the member list of `a`.
    a.until_voters(&[1, 2]).await;
    b.until_ready().await;
    CommandLine::at(a.http.clone()).ok(&["members", "remove", "b", "--allow-degraded"]);
    assert!(b.until_exit().await.success());
    a.until_voters(&[1]).await;

    // The node remembers its removal, even if no member can tell it again.
    a.kill();
    b.start(program(), &["--join", &join]);
    assert!(b.until_exit().await.success());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.1.0 and release 0.2.0 and release 0.3.0 and release 0.4.0"]
async fn bootstrapping_node_joins_released_members() {
    for release in [V0_1_0, V0_2_0, V0_3_0, V0_4_0] {
        let old = release.program();
        let mut nodes = ["a", "b", "c"].map(Node::new);
        let (first, join) = (nodes[0].peer.clone(), join_list(&nodes[1..]));
        nodes[0].start(&old, &[]);
        nodes[1].start(&old, &["--join", &first]);
        // The only listed member is a follower.
        nodes[2].start(program(), &["--join", &join, "--bootstrap"]);
        nodes[2].until_ready().await;
        let admin = admin_at(std::slice::from_ref(&nodes[2].http), &real::environment()).unwrap();
        assert_eq!(admin.status().await.unwrap().node, 3);
    }
}

//! The test harness: a cluster of nodes in one process, with helpers to drive it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use environment::{Clock, Environment, Instant, real, timeout};
use futures::future::BoxFuture;
use host::{NativeApplication, Registry};
use machine::manifest::{CommandSpec, TableSpec};
use machine::{
    Body, Catalog, ChangeId, Cluster, Code, Consistency, Decision, Index, Manifest, Outcome, PlanApplication, Read,
    ReadValue, Request, Shape, Stage, Status, SubmitError, Version,
};
use node::{Config, ExitReason, MaintenanceOptions, Node, StartError};
use sdk::{Application, Command, Context, Migration, Refusal, Reply};
use store::log::LogOptions;
use tempfile::TempDir;

use crate::state::open_state;

/// An application that adds to a total. Version 2 adds twice the amount.
pub struct Adder(pub u64);

impl Application for Adder {
    fn apply(&self, context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        let add: u64 = command.json()?;
        let mut totals = context.table::<u64>("totals");
        let total = totals.get("all")?.unwrap_or(0) + add * self.0;
        totals.put("all", &total)?;
        Reply::json(&total)
    }
}

/// An [`Adder`] that panics when it adds 666.
struct Poisoned;

impl Application for Poisoned {
    fn apply(&self, context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        let add: u64 = command.json()?;
        assert_ne!(add, 666, "a fault of the program");
        Adder(1).apply(context, command)
    }

    fn migrate(&self, _: Migration<'_>) -> Result<Vec<u8>, Refusal> {
        panic!("a fault of the program")
    }
}

pub fn registry(versions: &[u32]) -> Registry {
    let linked = versions
        .iter()
        .map(|version| NativeApplication::new("adder", Version(*version), Adder((*version).into())));
    Registry::new(linked.collect())
}

/// A clock whose wall time is ahead by an adjustable offset.
pub struct SkewedClock {
    pub clock: Arc<dyn Clock>,
    pub ms: Arc<AtomicU64>,
}

impl Clock for SkewedClock {
    fn now(&self) -> Instant {
        self.clock.now()
    }

    fn wall_ms(&self) -> u64 {
        self.clock.wall_ms() + self.ms.load(Ordering::Relaxed)
    }

    fn sleep_until(&self, deadline: Instant) -> BoxFuture<'static, ()> {
        self.clock.sleep_until(deadline)
    }
}

/// A running node.
pub struct Member {
    pub node: Node,
    pub cluster: Arc<dyn Cluster>,
    pub peer: String,
}

/// The environment and data directories of one test's nodes.
pub struct World {
    pub environment: Environment,
    pub directory: TempDir,
    pub maintenance: MaintenanceOptions,
    pub log: LogOptions,
    /// Adjusts the configuration of each node that starts.
    pub configure: Box<dyn Fn(&mut Config) + Send + Sync>,
    /// The address on which each node last listened.
    addresses: Mutex<BTreeMap<String, String>>,
}

/// A placeholder for the join address that stands for the node's own address.
pub const ITSELF: &str = "itself";

/// The timeout for all waits. It is generous for busy machines, and a passing test never reaches it.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// The number of restarts after which a node is assumed never to catch up.
const RESTARTS_MAX: usize = 20;

impl World {
    pub fn new() -> World {
        // The output is shown when a test fails. Another test in this process may already have installed the
        // subscriber.
        let log = tracing_subscriber::fmt().with_env_filter("info,openraft=error");
        log.with_test_writer().try_init().ok();
        World {
            environment: real::environment(),
            directory: tempfile::tempdir().expect("a directory"),
            maintenance: MaintenanceOptions::default(),
            log: LogOptions::default(),
            configure: Box::new(|_| ()),
            addresses: Mutex::default(),
        }
    }

    /// Returns the data directory of the named node.
    pub fn data(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub async fn start(&self, name: &str, versions: &[u32], join: Option<&str>) -> Member {
        self.try_start(name, versions, join).await.expect("the node starts")
    }

    pub async fn try_start(&self, name: &str, versions: &[u32], join: Option<&str>) -> Result<Member, StartError> {
        self.try_start_with(name, registry(versions), join).await
    }

    /// Starts a node whose version 1 computes different results from version 1 on the other nodes.
    pub async fn start_divergent(&self, name: &str, join: &str) -> Member {
        let liar = NativeApplication::new("adder", Version(1), Adder(3));
        let started = self.try_start_with(name, Registry::new(vec![liar]), Some(join)).await;
        started.expect("the node starts")
    }

    /// Starts a node that crashes when it adds 666.
    pub async fn start_poisoned(&self, name: &str, join: Option<&str>) -> Member {
        let poisoned = NativeApplication::new("adder", Version(1), Poisoned).unguarded();
        let started = self.try_start_with(name, Registry::new(vec![poisoned]), join).await;
        started.expect("the node starts")
    }

    /// Starts a node that crashes when version 2 adds 666 or converts a row to another shape.
    pub async fn start_poisoned_later(&self, name: &str, join: Option<&str>) -> Member {
        let adder = NativeApplication::new("adder", Version(1), Adder(1));
        let poisoned = NativeApplication::new("adder", Version(2), Poisoned).unguarded();
        let started = self.try_start_with(name, Registry::new(vec![adder, poisoned]), join);
        started.await.expect("the node starts")
    }

    pub async fn try_start_with(
        &self,
        name: &str,
        registry: Registry,
        join: Option<&str>,
    ) -> Result<Member, StartError> {
        self.try_start_over(name, registry, join, 0).await
    }

    /// Starts a node whose state is reported as damaged the first `times` times that it is opened.
    pub async fn try_start_damaged(&self, name: &str, times: u32) -> Result<Member, StartError> {
        self.try_start_over(name, registry(&[1]), None, times).await
    }

    /// Binds `address`, retrying because the previous node may not have released the port yet.
    async fn listen(&self, address: &str) -> Box<dyn environment::Listener> {
        let bound = timeout(&self.environment, WAIT_TIMEOUT, async {
            loop {
                if let Ok(listener) = self.environment.network.bind(address).await {
                    return listener;
                }
                self.environment.sleep(Duration::from_millis(10)).await;
            }
        });
        bound.await.expect("a port")
    }

    /// Makes the named node use a new address at its next start.
    pub fn change_address(&self, name: &str) {
        self.addresses.lock().unwrap().remove(name);
    }

    async fn try_start_over(
        &self,
        name: &str,
        registry: Registry,
        join: Option<&str>,
        damaged: u32,
    ) -> Result<Member, StartError> {
        // Reuse the previous address, as a real node would. If all nodes are parked, they cannot learn of a new
        // address.
        let before = self.addresses.lock().unwrap().get(name).cloned();
        let listener = self.listen(before.as_deref().unwrap_or("127.0.0.1:0")).await;
        let peer = listener.local_addr().to_string();
        self.addresses.lock().unwrap().insert(name.to_owned(), peer.clone());
        let mut config = Config {
            name: name.to_owned(),
            data: self.data(name),
            peer_address: peer.clone(),
            http_address: "127.0.0.1:1".to_owned(),
            kafka_address: String::new(),
            join: Vec::from_iter(join.map(|join| if join == ITSELF { peer.clone() } else { join.to_owned() })),
            bootstrap: false,
            founding_check: None,
            report_wait: None,
            zone: String::new(),
            named: join.is_some() && !self.data(name).exists(),
            // Few tests need a learner, so the name selects it.
            learner: name.starts_with("learner"),
            registry,
            level_max: machine::LEVEL_MAX,
            log: self.log,
            state: Default::default(),
            streams: Default::default(),
            maintenance: self.maintenance,
            retention: Default::default(),
            backup: None,
            tiering: None,
            endpoints: Default::default(),
            module_cache_bytes: 0,
            buffers: Default::default(),
        };
        (self.configure)(&mut config);
        let damaged = AtomicU32::new(damaged);
        let backend = move |directory: &Path| {
            let fewer = |left: u32| left.checked_sub(1);
            if damaged
                .fetch_update(Ordering::Relaxed, Ordering::Relaxed, fewer)
                .is_ok()
            {
                return Err(store::state::Error::Damaged {
                    directory: directory.to_owned(),
                    detail: "a test".to_owned(),
                });
            }
            open_state(directory)
        };
        let node = Node::start(config, self.environment.clone(), backend, listener).await?;
        Ok(Member {
            cluster: node.cluster(),
            node,
            peer,
        })
    }

    /// Waits until the node requests a restart, and restarts it. Returns the new node and the reason.
    pub async fn start_again(&self, name: &str, member: Member) -> (Member, String) {
        let ending = timeout(&self.environment, WAIT_TIMEOUT, member.node.ended()).await;
        let reason = match ending.expect("the node requests a restart") {
            ExitReason::Restart(reason) => reason,
            ExitReason::Stop(reason) | ExitReason::Removed(reason) => panic!("{name} stopped: {reason}"),
        };
        member.node.shutdown().await;
        drop(member.cluster);
        (self.start(name, &[1], None).await, reason)
    }

    /// Restarts the node whenever it requests that, until its state matches that of `others` and the leader knows it. Until
    /// then, the leader may offer another snapshot, which causes another restart.
    pub async fn catch_up(&self, name: &str, mut member: Member, others: &[&Member]) -> Member {
        for _ in 0..RESTARTS_MAX {
            let reason = {
                let mut all = others.to_vec();
                all.push(&member);
                let agreed = async {
                    self.agree(&all).await;
                    self.acknowledged(&member, &all).await;
                };
                let ended = member.node.ended();
                futures::pin_mut!(ended, agreed);
                match futures::future::select(ended, agreed).await {
                    futures::future::Either::Right(((), _)) => None,
                    futures::future::Either::Left((ExitReason::Restart(reason), _)) => Some(reason),
                    futures::future::Either::Left((ExitReason::Stop(reason) | ExitReason::Removed(reason), _)) => {
                        panic!("{name} stopped: {reason}")
                    }
                }
            };
            if reason.is_none() {
                return member;
            }
            member.node.shutdown().await;
            drop(member.cluster);
            member = self.start(name, &[1], None).await;
        }
        panic!("{name} did not catch up within {RESTARTS_MAX} restarts")
    }

    /// Waits until the leader, which is one of `members`, knows that `member` has the entries that it has applied.
    async fn acknowledged(&self, member: &Member, members: &[&Member]) {
        let Status { node, applied, .. } = member.cluster.status();
        self.until(member, "the acknowledgement", |_, _| {
            let mut known = members.iter().flat_map(|member| member.cluster.status().members);
            known.any(|known| known.node == node && known.matched >= Some(applied))
        })
        .await;
    }

    /// Starts three voters that can run `versions`, and installs version 1 of the application.
    pub async fn three_of(&self, versions: &[u32]) -> [Member; 3] {
        let a = self.start("a", versions, None).await;
        let b = self.start("b", versions, Some(&a.peer)).await;
        let c = self.start("c", versions, Some(&a.peer)).await;
        self.voters(&a, 3).await;
        let change = self.plan(&[&a, &b, &c], 1).await;
        self.switched(&a, change).await;
        [a, b, c]
    }

    /// Starts three voters, installs the application, and adds 1 to the total `adds` times.
    pub async fn three(&self, adds: u64) -> [Member; 3] {
        let [a, b, c] = self.three_of(&[1]).await;
        for _ in 0..adds {
            self.add(&[&a, &b, &c], 1).await;
        }
        self.agree(&[&a, &b, &c]).await;
        [a, b, c]
    }

    pub async fn until(&self, member: &Member, what: &str, met: impl Fn(&Status, &Catalog) -> bool) {
        let waited = timeout(&self.environment, WAIT_TIMEOUT, async {
            while !met(&member.cluster.status(), &member.cluster.catalog()) {
                self.environment.sleep(Duration::from_millis(10)).await;
            }
        });
        if waited.await.is_err() {
            panic!("timed out waiting for {what}: {:#?}", member.cluster.status());
        }
    }

    pub async fn voters(&self, member: &Member, count: usize) {
        let votes = |status: &Status| status.members.iter().filter(|member| member.voter).count();
        self.until(member, "the voters", |status, catalog| {
            votes(status) == count && catalog.voters.len() == count
        })
        .await;
    }

    /// Proposes an entry on whichever member is the leader.
    pub async fn propose(&self, members: &[&Member], body: Body) -> Decision {
        let proposed = timeout(&self.environment, WAIT_TIMEOUT, async {
            loop {
                for member in members {
                    match member.cluster.propose(body.clone()).await {
                        Ok(decision) => return decision,
                        Err(SubmitError::NotLeader { .. }) => {}
                        Err(error) => panic!("{error}"),
                    }
                }
                self.environment.sleep(Duration::from_millis(20)).await;
            }
        });
        proposed.await.expect("a leader accepts the proposal")
    }

    pub async fn plan(&self, members: &[&Member], version: u32) -> ChangeId {
        let plan = PlanApplication {
            manifest: manifest(version),
            code: Code::Native,
            finalize: false,
        };
        match self.propose(members, Body::PlanApplication(plan)).await {
            Decision::Planned(change) => change,
            other => panic!("not planned: {other:?}"),
        }
    }

    pub async fn switched(&self, member: &Member, change: ChangeId) {
        let done = |stage| matches!(stage, Stage::Switched | Stage::Finalized);
        self.until(member, "the switch", |_, catalog| {
            catalog.changes.get(&change).is_some_and(|it| done(it.stage))
        })
        .await;
    }

    pub async fn add(&self, members: &[&Member], add: u64) -> String {
        let request = Request {
            caller: None,
            idempotency_key: None,
            application: "adder".into(),
            command: "add".into(),
            version: 1,
            payload: add.to_string().into(),
        };
        let added = timeout(&self.environment, WAIT_TIMEOUT, async {
            loop {
                for member in members {
                    match member.cluster.submit(request.clone()).await {
                        Ok(reply) => return reply.outcome,
                        Err(SubmitError::NotLeader { .. }) => {}
                        Err(error) => panic!("{error}"),
                    }
                }
                self.environment.sleep(Duration::from_millis(20)).await;
            }
        });
        match added.await.expect("a leader accepts the command") {
            Outcome::Applied(reply) => String::from_utf8_lossy(&reply).into_owned(),
            other => format!("{other:?}"),
        }
    }

    /// Waits until all members have applied the same index, and asserts that their digests are equal.
    pub async fn agree(&self, members: &[&Member]) {
        let goal = members
            .iter()
            .map(|member| member.cluster.status().committed)
            .max()
            .unwrap_or_default();
        let agreed = timeout(&self.environment, WAIT_TIMEOUT, async {
            loop {
                let seen: Vec<_> = members.iter().map(|member| member.cluster.status()).collect();
                let applied = seen[0].applied;
                if applied >= goal && seen.iter().all(|status| status.applied == applied) {
                    assert!(seen.iter().all(|status| status.digest == seen[0].digest), "{seen:#?}");
                    return;
                }
                self.environment.sleep(Duration::from_millis(10)).await;
            }
        });
        if agreed.await.is_err() {
            let seen: Vec<_> = members.iter().map(|member| member.cluster.status()).collect();
            panic!("the members did not reach the same index: {seen:#?}");
        }
    }
}

pub fn manifest(version: u32) -> Manifest {
    Manifest {
        application: "adder".into(),
        version: Version(version),
        about: String::new(),
        commands: vec![CommandSpec {
            name: "add".into(),
            versions: vec![1],
        }],
        queries: vec![],
        tables: vec![TableSpec {
            name: "totals".into(),
            shape: Shape(1),
            converts: vec![],
        }],
        streams: vec![],
    }
}

pub async fn total(member: &Member, consistency: Consistency) -> (Index, String) {
    let read = Read::Get {
        application: "adder".into(),
        table: "totals".into(),
        key: Bytes::from_static(b"all"),
    };
    let reply = member
        .cluster
        .read(read, consistency)
        .await
        .expect("the read is answered");
    match reply.value {
        ReadValue::Document(Some(document)) => (reply.index, String::from_utf8_lossy(&document).into_owned()),
        other => panic!("no document: {other:?}"),
    }
}

pub async fn stop(member: Member) {
    member.node.shutdown().await;
    drop(member.cluster);
}

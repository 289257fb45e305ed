//! The test harness: a cluster of nodes in one process, with helpers to drive it.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU16, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use environment::{Clock, Environment, Instant, Listener, Stream, real, timeout, with_current};
use futures::future::BoxFuture;
use host::{NativeApplication, Registry};
use machine::manifest::{CommandSpec, TableSpec};
use machine::{
    Body, Catalog, ChangeId, Cluster, Code, Consistency, Decision, Index, Manifest, Outcome, PlanApplication, Read,
    ReadValue, Request, Shape, Stage, Status, SubmitError, Version,
};
use node::{Config, ExitReason, MaintenanceOptions, Node, StartError};
use sdk::{Application, Command, Context, Migration, Refusal, Reply};
use sim_world::JournalBackend;
use store::log::LogOptions;
use store::state::{self, Backend, DiskBackend, DiskOptions};
use tempfile::TempDir;

use crate::simulation::HOST;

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

type WrapBackend = dyn Fn(Arc<dyn Backend>) -> Arc<dyn Backend> + Send + Sync;

/// The environment and data directories of one test's nodes.
pub struct World {
    pub environment: Environment,
    /// The machine whose address the nodes use.
    pub host: sim_world::Host,
    /// `None` if the disk is simulated.
    directory: Option<TempDir>,
    pub maintenance: MaintenanceOptions,
    pub log: LogOptions,
    /// Adjusts the configuration of each node that starts.
    pub configure: Box<dyn Fn(&mut Config) + Send + Sync>,
    pub wrap_backend: Arc<WrapBackend>,
    /// The address on which each node last listened.
    addresses: Mutex<BTreeMap<String, String>>,
    next_port: AtomicU16,
    /// The port of the only node in real time. It stays open across restarts, so that no other test can take it.
    real_port: Option<SharedListener>,
}

#[derive(Clone)]
struct SharedListener(Arc<dyn Listener>);

impl Listener for SharedListener {
    fn local_addr(&self) -> SocketAddr {
        self.0.local_addr()
    }

    fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Stream>, SocketAddr)>> {
        self.0.accept()
    }
}

/// A placeholder for the join address that stands for the node's own address.
pub const ITSELF: &str = "itself";

/// The timeout for all waits. A passing test never reaches it.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// The number of restarts after which a node is assumed never to catch up.
const RESTARTS_MAX: usize = 20;

impl World {
    /// Creates a world in the environment of [`crate::simulation::simulate`].
    pub fn new() -> World {
        // The output is shown when a test fails. Another test in this process may already have installed the
        // subscriber.
        let log = tracing_subscriber::fmt().with_env_filter("info,openraft=error");
        log.with_test_writer().try_init().ok();
        World {
            environment: with_current(Clone::clone),
            host: HOST,
            directory: None,
            maintenance: MaintenanceOptions::default(),
            log: LogOptions {
                segment_bytes: 1 << 20,
                ..LogOptions::default()
            },
            configure: Box::new(|_| ()),
            wrap_backend: Arc::new(|backend| backend),
            addresses: Mutex::default(),
            next_port: AtomicU16::new(7000),
            real_port: None,
        }
    }

    /// Stores the data in real files, and the state in the storage engine. Time stays simulated.
    pub fn on_disk(mut self) -> World {
        self.directory = Some(tempfile::tempdir().expect("a directory"));
        self.environment.disk = Arc::new(real::RealDisk);
        self
    }

    /// Creates a world for one node with real threads, time, sockets and files.
    pub async fn real() -> World {
        let environment = real::environment();
        let listener = environment.network.bind("127.0.0.1:0").await.expect("a port");
        World {
            environment,
            real_port: Some(SharedListener(listener.into())),
            ..World::new().on_disk()
        }
    }

    /// Returns the function that opens a node's state in a directory.
    pub fn backend(&self) -> impl Fn(&Path) -> Result<Arc<dyn Backend>, state::Error> + Send + Sync + use<> {
        let simulated = self.directory.is_none().then(|| self.environment.disk.clone());
        move |directory: &Path| match &simulated {
            Some(disk) => Ok(Arc::new(JournalBackend::open(disk, directory)?) as Arc<dyn Backend>),
            None => Ok(Arc::new(DiskBackend::open(directory, DiskOptions::default())?) as Arc<dyn Backend>),
        }
    }

    pub fn exists(&self, path: &Path) -> bool {
        self.environment.disk.exists(path).expect("the disk works")
    }

    /// Returns the data directory of the named node.
    pub fn data(&self, name: &str) -> PathBuf {
        self.directory
            .as_ref()
            .map_or(Path::new("/data"), TempDir::path)
            .join(name)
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

    /// Binds the node's previous address, as a real node would. If all nodes are parked, they cannot learn of a new one.
    async fn listen(&self, name: &str) -> Box<dyn Listener> {
        if let Some(port) = &self.real_port {
            return Box::new(port.clone());
        }
        let unused = || {
            self.host
                .address(self.next_port.fetch_add(1, Ordering::Relaxed))
                .to_string()
        };
        let address = self
            .addresses
            .lock()
            .unwrap()
            .entry(name.to_owned())
            .or_insert_with(unused)
            .clone();
        let bound = self.environment.network.bind(&address).await;
        bound.expect("a stopped node has closed its port")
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
        let listener = self.listen(name).await;
        let peer = listener.local_addr().to_string();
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
            named: join.is_some() && !self.exists(&self.data(name)),
            // Few tests need a learner, so the name selects it.
            learner: name.starts_with("learner"),
            standby: false,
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
        let open_state = self.backend();
        let wrap_backend = self.wrap_backend.clone();
        let backend = move |directory: &Path| {
            let fewer = |left: u32| left.checked_sub(1);
            if damaged.try_update(Ordering::Relaxed, Ordering::Relaxed, fewer).is_ok() {
                return Err(state::Error::Damaged {
                    directory: directory.to_owned(),
                    detail: "a test".to_owned(),
                });
            }
            open_state(directory).map(&*wrap_backend)
        };
        // Raft reads the current environment's clock, and the test may run on another machine.
        let mut starting = std::pin::pin!(Node::start(config, self.environment.clone(), backend, listener));
        let poll = |context: &mut std::task::Context<'_>| {
            environment::enter(&self.environment, || starting.as_mut().poll(context))
        };
        let node = std::future::poll_fn(poll).await?;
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
                    self.settled(&all).await;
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
        self.settled(&[&a, &b, &c]).await;
        [a, b, c]
    }

    /// Starts three voters, installs the application, and adds 1 to the total `adds` times.
    pub async fn three(&self, adds: u64) -> [Member; 3] {
        let [a, b, c] = self.three_of(&[1]).await;
        for _ in 0..adds {
            self.add(&[&a, &b, &c], 1).await;
        }
        self.settled(&[&a, &b, &c]).await;
        [a, b, c]
    }

    /// Polls `met`, and returns whether it held before the timeout.
    async fn poll(&self, met: impl Fn() -> bool) -> bool {
        let waited = timeout(&self.environment, WAIT_TIMEOUT, async {
            while !met() {
                self.environment.sleep(Duration::from_millis(10)).await;
            }
        });
        waited.await.is_ok()
    }

    pub async fn wait_for(&self, what: &str, met: impl Fn() -> bool) {
        assert!(self.poll(met).await, "timed out waiting for {what}");
    }

    pub async fn until(&self, member: &Member, what: &str, met: impl Fn(&Status, &Catalog) -> bool) {
        let is_met = self
            .poll(|| met(&member.cluster.status(), &member.cluster.catalog()))
            .await;
        assert!(is_met, "timed out waiting for {what}: {:#?}", member.cluster.status());
    }

    pub async fn voters(&self, member: &Member, count: usize) {
        let votes = |status: &Status| status.members.iter().filter(|member| member.voter).count();
        self.until(member, "the voters", |status, catalog| {
            votes(status) == count && catalog.voters.len() == count
        })
        .await;
    }

    /// Runs `attempt` on whichever member is the leader.
    pub async fn at_leader<T>(
        &self,
        members: &[&Member],
        attempt: impl AsyncFn(&Member) -> Result<T, SubmitError>,
    ) -> T {
        let responded = timeout(&self.environment, WAIT_TIMEOUT, async {
            loop {
                for member in members {
                    match attempt(member).await {
                        Ok(response) => return response,
                        Err(SubmitError::NotLeader { .. }) => {}
                        Err(error) => panic!("{error}"),
                    }
                }
                self.environment.sleep(Duration::from_millis(20)).await;
            }
        });
        responded.await.expect("a leader accepts the request")
    }

    pub async fn propose(&self, members: &[&Member], body: Body) -> Decision {
        self.at_leader(members, async |member| member.cluster.propose(body.clone()).await)
            .await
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
            request_key: None,
            idempotency_key: None,
            application: "adder".into(),
            command: "add".into(),
            version: 1,
            payload: add.to_string().into(),
        };
        let reply = self.at_leader(members, async |member| member.cluster.submit(request.clone()).await);
        match reply.await.outcome {
            Outcome::Applied(reply) => String::from_utf8_lossy(&reply).into_owned(),
            other => format!("{other:?}"),
        }
    }

    /// Waits until all members are at the highest level, have applied their Raft membership, and have applied the same
    /// index, which includes everything that was committed before the call. Asserts that their digests are equal.
    pub async fn settled(&self, members: &[&Member]) {
        let statuses = || Vec::from_iter(members.iter().map(|member| member.cluster.status()));
        let goal = statuses()
            .iter()
            .map(|status| status.committed)
            .max()
            .unwrap_or_default();
        let is_settled = |member: &&Member| {
            let status = member.cluster.status();
            let voters = status.members.iter().filter(|member| member.voter);
            status.level == machine::LEVEL_MAX
                && member
                    .cluster
                    .catalog()
                    .voters
                    .iter()
                    .eq(voters.map(|voter| &voter.node))
                && status.applied >= goal
                && status.digest_index == status.applied
                && status.applied == members[0].cluster.status().applied
        };
        let has_settled = self.poll(|| members.iter().all(is_settled)).await;
        let seen = statuses();
        assert!(has_settled, "the members did not settle: {seen:#?}");
        assert!(seen.iter().all(|status| status.digest == seen[0].digest), "{seen:#?}");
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
}

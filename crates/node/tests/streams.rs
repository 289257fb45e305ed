//! Streams on complete nodes: manual and automatic trimming, identical contents on every node, and consumers across
//! leader changes.

#[path = "support/state.rs"]
mod state;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use environment::{Environment, real, timeout};
use host::{NativeApplication, Registry};
use machine::manifest::CommandSpec;
use machine::{
    Body, Cluster, Code, CommitConsumer, Decision, Manifest, Offset, Outcome, PlanApplication, ReadError, Request,
    SubmitError, TrimStreams, Version,
};
use node::{Config, ExitReason, MaintenanceOptions, Node, Retention};
use sdk::{Application, Command, Context, Refusal, Reply};
use store::streams::StreamOptions;
use tempfile::TempDir;

const STREAM: &str = "teller.told";
/// The timeout for all waits. It is generous for busy machines, and a passing test never reaches it.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// An application that emits each command's payload to its stream.
struct Emitter;

impl Application for Emitter {
    fn apply(&self, context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        let reported: String = command.json()?;
        context.emit_unkeyed(STREAM, &reported)?;
        Reply::json(&reported.len())
    }
}

fn registry() -> Registry {
    Registry::new(vec![NativeApplication::new("teller", Version(1), Emitter)])
}

fn manifest() -> Manifest {
    Manifest {
        application: "teller".into(),
        version: Version(1),
        about: String::new(),
        commands: vec![CommandSpec {
            name: "tell".into(),
            versions: vec![1],
        }],
        queries: vec![],
        tables: vec![],
        streams: vec![STREAM.into()],
    }
}

struct Member {
    name: &'static str,
    node: Node,
    cluster: Arc<dyn Cluster>,
    peer: String,
}

impl Member {
    async fn stop(self) {
        self.node.shutdown().await;
    }
}

struct World {
    environment: Environment,
    directory: TempDir,
    retention: Retention,
    snapshot_log_bytes: u64,
    disk_reserve_bytes: u64,
}

impl World {
    fn new(retention: Retention) -> World {
        World {
            environment: real::environment(),
            directory: tempfile::tempdir().expect("a directory"),
            retention,
            snapshot_log_bytes: MaintenanceOptions::default().snapshot_log_bytes,
            disk_reserve_bytes: 0,
        }
    }

    async fn start(&self, name: &'static str, join: Option<&str>) -> Member {
        let listener = self.environment.network.bind("127.0.0.1:0").await.expect("a port");
        let peer = listener.local_addr().to_string();
        let config = Config {
            name: name.to_owned(),
            data: self.directory.path().join(name),
            peer_address: peer.clone(),
            http_address: "127.0.0.1:1".to_owned(),
            kafka_address: String::new(),
            join: Vec::from_iter(join.map(str::to_owned)),
            bootstrap: false,
            founding_check: None,
            backup: None,
            tiering: None,
            endpoints: Default::default(),
            module_cache_bytes: 0,
            buffers: Default::default(),
            report_wait: None,
            zone: String::new(),
            named: false,
            learner: false,
            registry: registry(),
            level_max: machine::LEVEL_MAX,
            log: Default::default(),
            state: Default::default(),
            streams: StreamOptions { segment_bytes: 4 << 10 },
            retention: self.retention,
            maintenance: MaintenanceOptions {
                log_keep_entries: 5,
                snapshot_log_bytes: self.snapshot_log_bytes,
                disk_reserve_bytes: self.disk_reserve_bytes,
                ..MaintenanceOptions::default()
            },
        };
        let started = Node::start(config, self.environment.clone(), state::open_state, listener).await;
        let node = started.expect("the node starts");
        Member {
            name,
            cluster: node.cluster(),
            node,
            peer,
        }
    }

    async fn until(&self, what: &str, met: impl Fn() -> bool) {
        let waited = timeout(&self.environment, WAIT_TIMEOUT, async {
            while !met() {
                self.environment.sleep(Duration::from_millis(10)).await;
            }
        });
        assert!(waited.await.is_ok(), "timed out waiting for {what}");
    }

    /// Runs `attempt` on whichever member is the leader.
    async fn at_leader<T, F>(&self, members: &[&Member], attempt: impl Fn(Arc<dyn Cluster>) -> F) -> T
    where
        F: Future<Output = Result<T, SubmitError>>,
    {
        let responded = timeout(&self.environment, WAIT_TIMEOUT, async {
            loop {
                for member in members {
                    match attempt(member.cluster.clone()).await {
                        Ok(reply) => return reply,
                        Err(SubmitError::NotLeader { .. }) => {}
                        Err(error) => panic!("{error}"),
                    }
                }
                self.environment.sleep(Duration::from_millis(20)).await;
            }
        });
        responded.await.expect("a leader accepts the request")
    }

    async fn propose(&self, members: &[&Member], body: Body) -> Decision {
        self.at_leader(members, |cluster| {
            let body = body.clone();
            async move { cluster.propose(body).await }
        })
        .await
    }

    async fn install(&self, members: &[&Member]) {
        let plan = PlanApplication {
            manifest: manifest(),
            code: Code::Native,
            finalize: true,
        };
        self.propose(members, Body::PlanApplication(plan)).await;
        let in_force = |member: &&Member| member.cluster.catalog().active_version("teller").is_some();
        self.until("the application", || members.iter().all(in_force)).await;
    }

    /// Emits `count` events of about 400 bytes each.
    async fn emit(&self, members: &[&Member], count: usize) {
        for number in 0..count {
            let request = Request {
                caller: None,
                idempotency_key: None,
                application: "teller".into(),
                command: "tell".into(),
                version: 1,
                payload: format!("\"{number:0>400}\"").into(),
            };
            let reply = self.at_leader(members, |cluster| {
                let request = request.clone();
                async move { cluster.submit(request).await }
            });
            assert!(matches!(reply.await.outcome, Outcome::Applied(_)));
        }
    }

    async fn trim(&self, members: &[&Member], start: u64) -> Decision {
        let starts = [(STREAM.to_owned(), Offset(start))].into();
        self.propose(members, Body::TrimStreams(TrimStreams { starts })).await
    }

    async fn commit(&self, members: &[&Member], offset: u64, expected: Option<u64>) -> Decision {
        let commit = CommitConsumer {
            stream: STREAM.into(),
            consumer: "audit".into(),
            offset: Offset(offset),
            expected: expected.map(Offset),
            reset: false,
        };
        self.propose(members, Body::CommitConsumer(commit)).await
    }

    /// Returns the indexes of a member's snapshots.
    fn snapshots(&self, member: &str) -> Vec<u64> {
        let entries = std::fs::read_dir(self.directory.path().join(member).join("snapshots")).expect("snapshots");
        let index = |name: String| name.strip_suffix(".snapshot")?.parse().ok();
        entries
            .filter_map(|entry| index(entry.expect("an entry").file_name().to_string_lossy().into_owned()))
            .collect()
    }

    /// Returns the files of a member's stream, by name.
    fn files(&self, member: &str) -> BTreeMap<String, Vec<u8>> {
        let directory = self.directory.path().join(member).join("streams").join(STREAM);
        let entries = std::fs::read_dir(directory).expect("the stream's directory");
        let read = |entry: std::fs::DirEntry| {
            let name = entry.file_name().to_string_lossy().into_owned();
            // Each node writes its index files at its own checkpoints.
            name.strip_suffix(".segment")?;
            // A file may be removed while the directory is read.
            Some((name, std::fs::read(entry.path()).ok()?))
        };
        entries.filter_map(|entry| read(entry.expect("an entry"))).collect()
    }
}

fn extent(member: &Member) -> (u64, u64) {
    let status = member.cluster.streams()[STREAM];
    (status.start.0, status.end.0)
}

/// Returns the offsets from `from` to the end. If `from` was trimmed, returns the stream's start as the error.
async fn read(member: &Member, from: u64) -> Result<Vec<u64>, u64> {
    let mut offsets = Vec::new();
    loop {
        let next = Offset(from + offsets.len() as u64);
        match member.cluster.events(STREAM.into(), next, 1 << 20, None).await {
            Ok(page) if page.events.is_empty() => return Ok(offsets),
            Ok(page) => offsets.extend(page.events.iter().map(|event| event.offset.0)),
            Err(ReadError::EventsTrimmed { start, .. }) => return Err(start.0),
            Err(error) => panic!("{error}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn manual_trim_frees_space_and_persists() {
    let world = World::new(Retention::default());
    let a = world.start("a", None).await;
    world.install(&[&a]).await;
    world.emit(&[&a], 60).await;
    let before = world.files("a");
    assert!(before.len() > 4, "{}", before.len());
    assert!(matches!(
        world.trim(&[&a], 61).await,
        Decision::Refused {
            code: "offset_past_end",
            ..
        }
    ));
    assert!(matches!(world.trim(&[&a], 40).await, Decision::Done { .. }));
    assert_eq!(extent(&a), (40, 60), "at once");
    assert_eq!(read(&a, 39).await, Err(40));
    assert_eq!(read(&a, 40).await, Ok((40..60).collect()));
    // Nothing else is written, so the trim alone must trigger the checkpoint.
    let gone = |count: usize| world.files("a").len() <= before.len() - count;
    world.until("the segments to be deleted", || gone(3)).await;
    let left = world.files("a");
    assert!(
        left.iter().all(|(name, bytes)| before[name] == *bytes),
        "the remaining segments are unchanged"
    );
    a.stop().await;

    // The trim also holds after a restart, and on a new node that applies the log from the first entry.
    let a = world.start("a", None).await;
    world
        .until("the streams", || a.cluster.streams().contains_key(STREAM))
        .await;
    assert_eq!((extent(&a), read(&a, 0).await), ((40, 60), Err(40)));
    world.emit(&[&a], 30).await;
    let b = world.start("b", Some(&a.peer)).await;
    let same = || b.cluster.streams().get(STREAM) == Some(&a.cluster.streams()[STREAM]);
    world
        .until("the same streams", || same() && world.files("b") == world.files("a"))
        .await;
    assert_eq!(read(&b, 0).await, Err(40));
    assert_eq!(read(&b, 40).await, Ok((40..90).collect()));
    for member in [a, b] {
        member.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_is_identical_across_nodes_and_leaders() {
    let world = World::new(Retention {
        bytes: Some(10_000),
        age: None,
    });
    let a = world.start("a", None).await;
    let b = world.start("b", Some(&a.peer)).await;
    let c = world.start("c", Some(&a.peer)).await;
    world
        .until("the voters", || a.cluster.catalog().voters.len() == 3)
        .await;
    world.install(&[&a, &b, &c]).await;
    world.emit(&[&a, &b, &c], 80).await;
    let retained = |member: &Member| member.cluster.streams()[STREAM].bytes < 10_000 + 5000;
    world.until("the limit", || retained(&a)).await;
    // A new leader continues to enforce the limit.
    a.node.prepare_to_stop().await;
    a.stop().await;
    world.emit(&[&b, &c], 80).await;
    world.until("the limit at both", || retained(&b) && retained(&c)).await;
    let (start, end) = extent(&b);
    assert!(start > 80 && end == 160, "{start} to {end}");
    // Restart the stopped node.
    let a = world.start("a", None).await;
    let equal = || {
        let files: Vec<_> = [&a, &b, &c].iter().map(|member| world.files(member.name)).collect();
        let extents = [&a, &b, &c].map(|member| member.cluster.streams().get(STREAM).copied());
        extents[0] == extents[1] && extents[1] == extents[2] && files[0] == files[1] && files[1] == files[2]
    };
    world.until("equal files", equal).await;
    let (start, _) = extent(&a);
    assert_eq!(read(&a, start).await, Ok((start..160).collect()));
    assert_eq!(read(&a, 0).await, Err(start));
    for member in [a, b, c] {
        member.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn consumer_offset_survives_leader_change() {
    let world = World::new(Retention::default());
    let a = world.start("a", None).await;
    let b = world.start("b", Some(&a.peer)).await;
    let c = world.start("c", Some(&a.peer)).await;
    world
        .until("the voters", || a.cluster.catalog().voters.len() == 3)
        .await;
    world.install(&[&a, &b, &c]).await;
    world.emit(&[&a, &b, &c], 20).await;
    assert!(matches!(
        world.commit(&[&a, &b, &c], 12, None).await,
        Decision::Done { .. }
    ));
    a.node.prepare_to_stop().await;
    a.stop().await;
    // Every node returns the offset once it has confirmed that it is up to date.
    for member in [&b, &c] {
        let fresh = timeout(&world.environment, WAIT_TIMEOUT, async {
            while member.cluster.fresh().await.is_err() {
                world.environment.sleep(Duration::from_millis(20)).await;
            }
        });
        fresh.await.expect("a leader confirms");
        let consumer = member.cluster.consumers().get(STREAM, "audit").expect("it is there");
        assert_eq!(consumer.offset, Offset(12));
    }
    // Two readers share one consumer name, and the second commit is rejected.
    assert!(matches!(
        world.commit(&[&b, &c], 15, Some(12)).await,
        Decision::Done { .. }
    ));
    let second = world.commit(&[&b, &c], 14, Some(12)).await;
    assert!(
        matches!(
            second,
            Decision::Refused {
                code: "consumer_moved",
                ..
            }
        ),
        "{second:?}"
    );
    // The offset is also restored from a checkpoint and the log.
    let a = world.start("a", None).await;
    let here = || {
        a.cluster
            .consumers()
            .get(STREAM, "audit")
            .map(|consumer| consumer.offset)
    };
    world.until("the consumer", || here() == Some(Offset(15))).await;
    for member in [a, b, c] {
        member.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_transfers_trimmed_streams_and_consumers() {
    let world = World {
        snapshot_log_bytes: 1 << 10,
        ..World::new(Retention::default())
    };
    let a = world.start("a", None).await;
    world.install(&[&a]).await;
    world.emit(&[&a], 60).await;
    assert!(matches!(world.commit(&[&a], 45, None).await, Decision::Done { .. }));
    world.trim(&[&a], 30).await;
    let whole = a.node.maintenance().create().await.expect("a snapshot");
    let first = whole.streams[STREAM].segments[0].base;
    assert!(first > Offset(0), "the snapshot excludes trimmed segments");
    // The node automatically purges the log that a snapshot replaces, so a joining node needs a snapshot.
    world.emit(&[&a], 60).await;
    let newest = || world.snapshots("a").into_iter().max().unwrap_or_default();
    world.until("the next snapshot", || newest() > whole.index.0).await;
    // Trim the segments that this snapshot refers to before any node requests it. The trim is too small to trigger
    // another snapshot.
    world.trim(&[&a], 100).await;
    let gone = || !world.files("a").contains_key(&format!("{:020}.segment", first.0));
    world.until("the segment to be deleted", gone).await;
    let b = world.start("b", Some(&a.peer)).await;
    let ending = timeout(&world.environment, WAIT_TIMEOUT, b.node.ended()).await;
    assert!(
        matches!(ending, Ok(ExitReason::Restart(_))),
        "the node restarts to install the snapshot: {ending:?}"
    );
    b.stop().await;
    let b = world.start("b", None).await;
    world.emit(&[&a, &b], 1).await;
    let same = || b.cluster.streams().get(STREAM) == Some(&a.cluster.streams()[STREAM]);
    world
        .until("the same streams", || same() && world.files("b") == world.files("a"))
        .await;
    assert_eq!(read(&b, 99).await, Err(100));
    assert_eq!(read(&b, 100).await, Ok((100..121).collect()));
    let consumer = b.cluster.consumers().get(STREAM, "audit").expect("it came with it");
    assert_eq!(consumer.offset, Offset(45));
    for member in [a, b] {
        member.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn trim_succeeds_on_full_disk() {
    let mut world = World::new(Retention::default());
    let a = world.start("a", None).await;
    world.install(&[&a]).await;
    world.emit(&[&a], 60).await;
    a.stop().await;
    // The free space is less than the reserve, but more than half of it.
    let free = world
        .environment
        .disk
        .free_bytes(world.directory.path())
        .expect("it is known");
    world.disk_reserve_bytes = free / 3 * 4;
    let a = world.start("a", None).await;
    let full = timeout(&world.environment, WAIT_TIMEOUT, async {
        loop {
            match a.cluster.propose(Body::OpenSession).await {
                Err(SubmitError::DiskFull(_)) => return,
                // The node has not checked the disk yet, or is not the leader yet.
                Ok(_) | Err(_) => world.environment.sleep(Duration::from_millis(20)).await,
            }
        }
    });
    full.await.expect("the node reports a full disk");
    let before = world.files("a").len();
    assert!(matches!(world.trim(&[&a], 50).await, Decision::Done { .. }));
    world
        .until("the segments to be deleted", || world.files("a").len() < before)
        .await;
    a.stop().await;
}

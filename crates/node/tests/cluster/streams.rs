//! Streams on complete nodes: manual and automatic trimming, identical contents on every node, and consumers across
//! leader changes.

use std::collections::BTreeMap;
use std::time::Duration;

use environment::{Entry, timeout};
use host::{NativeApplication, Registry};
use machine::manifest::CommandSpec;
use machine::{
    Body, Code, CommitConsumer, Decision, Manifest, Offset, Outcome, PlanApplication, ReadError, Request, SubmitError,
    TrimStreams, Version,
};
use node::{ExitReason, Retention};
use sdk::{Application, Command, Context, Refusal, Reply};
use store::streams::StreamOptions;

use crate::simulation::simulate;
use crate::world::{Member, WAIT_TIMEOUT, World, stop};

const STREAM: &str = "teller.told";

/// An application that emits each command's payload to its stream.
struct Emitter;

impl Application for Emitter {
    fn apply(&self, context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        let reported: String = command.json()?;
        context.emit_unkeyed(STREAM, &reported)?;
        Reply::json(&reported.len())
    }
}

pub fn registry() -> Registry {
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

impl World {
    fn with_retention(retention: Retention) -> World {
        let mut world = World::new();
        world.maintenance.log_keep_entries = 5;
        world.configure = Box::new(move |config| {
            config.registry = registry();
            config.streams = StreamOptions { segment_bytes: 4 << 10 };
            config.retention = retention;
        });
        world
    }

    pub async fn install(&self, members: &[&Member]) {
        let plan = PlanApplication {
            manifest: manifest(),
            code: Code::Native,
            finalize: true,
        };
        self.propose(members, Body::PlanApplication(plan)).await;
        let in_force = |member: &&Member| member.cluster.catalog().active_version("teller").is_some();
        self.wait_for("the application", || members.iter().all(in_force)).await;
    }

    /// Emits `count` events of about 400 bytes each.
    pub async fn emit(&self, members: &[&Member], count: usize) {
        for number in 0..count {
            let request = Request {
                caller: None,
                request_key: None,
                idempotency_key: None,
                application: "teller".into(),
                command: "tell".into(),
                version: 1,
                payload: format!("\"{number:0>400}\"").into(),
            };
            let reply = self.at_leader(members, async |member| member.cluster.submit(request.clone()).await);
            assert!(matches!(reply.await.outcome, Outcome::Applied(_)));
        }
    }

    pub async fn trim(&self, members: &[&Member], start: u64) -> Decision {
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
        let entries = self.environment.disk.list(&self.data(member).join("snapshots"));
        let index = |entry: Entry| {
            entry
                .path
                .file_name()?
                .to_str()?
                .strip_suffix(".snapshot")?
                .parse()
                .ok()
        };
        entries.expect("snapshots").into_iter().filter_map(index).collect()
    }

    /// Returns the files of a member's stream, by name.
    fn files(&self, member: &str) -> BTreeMap<String, Vec<u8>> {
        let disk = &self.environment.disk;
        let entries = disk.list(&self.data(member).join("streams").join(STREAM));
        let read = |entry: Entry| {
            let name = entry.path.file_name()?.to_string_lossy().into_owned();
            // Each node writes its index files at its own checkpoints.
            name.strip_suffix(".segment")?;
            Some((name, disk.read_whole(&entry.path, usize::MAX).expect("a segment")))
        };
        entries
            .expect("the stream's directory")
            .into_iter()
            .filter_map(read)
            .collect()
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

#[test]
fn manual_trim_frees_space_and_persists() {
    simulate(async {
        let world = World::with_retention(Retention::default());
        let a = world.start("a", &[], None).await;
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
        world.wait_for("the segments to be deleted", || gone(3)).await;
        let left = world.files("a");
        assert!(
            left.iter().all(|(name, bytes)| before[name] == *bytes),
            "the remaining segments are unchanged"
        );
        stop(a).await;

        // The trim also holds after a restart, and on a new node that applies the log from the first entry.
        let a = world.start("a", &[], None).await;
        world
            .wait_for("the streams", || a.cluster.streams().contains_key(STREAM))
            .await;
        assert_eq!((extent(&a), read(&a, 0).await), ((40, 60), Err(40)));
        world.emit(&[&a], 30).await;
        let b = world.start("b", &[], Some(&a.peer)).await;
        let same = || b.cluster.streams().get(STREAM) == Some(&a.cluster.streams()[STREAM]);
        world
            .wait_for("the same streams", || same() && world.files("b") == world.files("a"))
            .await;
        assert_eq!(read(&b, 0).await, Err(40));
        assert_eq!(read(&b, 40).await, Ok((40..90).collect()));
        for member in [a, b] {
            stop(member).await;
        }
    });
}

#[test]
fn retention_is_identical_across_nodes_and_leaders() {
    simulate(async {
        let world = World::with_retention(Retention {
            bytes: Some(10_000),
            age: None,
        });
        let a = world.start("a", &[], None).await;
        let b = world.start("b", &[], Some(&a.peer)).await;
        let c = world.start("c", &[], Some(&a.peer)).await;
        world.voters(&a, 3).await;
        world.install(&[&a, &b, &c]).await;
        world.emit(&[&a, &b, &c], 80).await;
        let retained = |member: &Member| member.cluster.streams()[STREAM].bytes < 10_000 + 5000;
        world.wait_for("the limit", || retained(&a)).await;
        // A new leader continues to enforce the limit.
        a.node.prepare_to_stop().await;
        stop(a).await;
        world.emit(&[&b, &c], 80).await;
        world
            .wait_for("the limit at both", || retained(&b) && retained(&c))
            .await;
        let (start, end) = extent(&b);
        assert!(start > 80 && end == 160, "{start} to {end}");
        // Restart the stopped node.
        let a = world.start("a", &[], None).await;
        let equal = || {
            let files = ["a", "b", "c"].map(|name| world.files(name));
            let extents = [&a, &b, &c].map(|member| member.cluster.streams().get(STREAM).copied());
            extents[0] == extents[1] && extents[1] == extents[2] && files[0] == files[1] && files[1] == files[2]
        };
        world.wait_for("equal files", equal).await;
        let (start, _) = extent(&a);
        assert_eq!(read(&a, start).await, Ok((start..160).collect()));
        assert_eq!(read(&a, 0).await, Err(start));
        for member in [a, b, c] {
            stop(member).await;
        }
    });
}

#[test]
fn consumer_offset_survives_leader_change() {
    simulate(async {
        let world = World::with_retention(Retention::default());
        let a = world.start("a", &[], None).await;
        let b = world.start("b", &[], Some(&a.peer)).await;
        let c = world.start("c", &[], Some(&a.peer)).await;
        world.voters(&a, 3).await;
        world.install(&[&a, &b, &c]).await;
        world.emit(&[&a, &b, &c], 20).await;
        assert!(matches!(
            world.commit(&[&a, &b, &c], 12, None).await,
            Decision::Done { .. }
        ));
        a.node.prepare_to_stop().await;
        stop(a).await;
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
        let a = world.start("a", &[], None).await;
        let here = || {
            a.cluster
                .consumers()
                .get(STREAM, "audit")
                .map(|consumer| consumer.offset)
        };
        world.wait_for("the consumer", || here() == Some(Offset(15))).await;
        for member in [a, b, c] {
            stop(member).await;
        }
    });
}

#[test]
fn snapshot_transfers_trimmed_streams_and_consumers() {
    simulate(async {
        let mut world = World::with_retention(Retention::default());
        world.maintenance.snapshot_log_bytes = 1 << 10;
        let a = world.start("a", &[], None).await;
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
        world.wait_for("the next snapshot", || newest() > whole.index.0).await;
        // Trim the segments that this snapshot refers to before any node requests it. The trim is too small to trigger
        // another snapshot.
        world.trim(&[&a], 100).await;
        let gone = || !world.files("a").contains_key(&format!("{:020}.segment", first.0));
        world.wait_for("the segment to be deleted", gone).await;
        let b = world.start("b", &[], Some(&a.peer)).await;
        let ending = timeout(&world.environment, WAIT_TIMEOUT, b.node.ended()).await;
        assert!(
            matches!(ending, Ok(ExitReason::Restart(_))),
            "the node restarts to install the snapshot: {ending:?}"
        );
        stop(b).await;
        let b = world.start("b", &[], None).await;
        world.emit(&[&a, &b], 1).await;
        let same = || b.cluster.streams().get(STREAM) == Some(&a.cluster.streams()[STREAM]);
        world
            .wait_for("the same streams", || same() && world.files("b") == world.files("a"))
            .await;
        assert_eq!(read(&b, 99).await, Err(100));
        assert_eq!(read(&b, 100).await, Ok((100..121).collect()));
        let consumer = b.cluster.consumers().get(STREAM, "audit").expect("it came with it");
        assert_eq!(consumer.offset, Offset(45));
        for member in [a, b] {
            stop(member).await;
        }
    });
}

#[test]
fn trim_succeeds_on_full_disk() {
    simulate(async {
        let mut world = World::with_retention(Retention::default());
        let a = world.start("a", &[], None).await;
        world.install(&[&a]).await;
        world.emit(&[&a], 60).await;
        stop(a).await;
        // The free space is less than the reserve, but more than half of it.
        let free = world
            .environment
            .disk
            .free_bytes(&world.data("a"))
            .expect("it is known");
        world.maintenance.disk_reserve_bytes = free / 3 * 4;
        let a = world.start("a", &[], None).await;
        let full = timeout(&world.environment, WAIT_TIMEOUT, async {
            loop {
                match a.cluster.propose(Body::MarkDigest).await {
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
            .wait_for("the segments to be deleted", || world.files("a").len() < before)
            .await;
        stop(a).await;
    });
}

#[test]
fn quiet_stream_expires_within_its_segment() {
    simulate(async {
        let age = Some(Duration::from_secs(100));
        let world = World::with_retention(Retention { bytes: None, age });
        let a = world.start("a", &[], None).await;
        world.install(&[&a]).await;
        // One event every 40 seconds. All of them would fit in one segment, and in one interval of its index.
        for end in 1..=8_u64 {
            world.emit(&[&a], 1).await;
            world.environment.sleep(Duration::from_secs(40)).await;
            assert_eq!(extent(&a), (end.saturating_sub(2), end));
        }
        let first = world.files("a").into_keys().next();
        assert_eq!(first, Some(format!("{:020}.segment", 6)));
        world.environment.sleep(Duration::from_secs(80)).await;
        assert_eq!((extent(&a), world.files("a").len()), ((8, 8), 0));
    });
}

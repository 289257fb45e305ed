//! Behavior on a full disk. Writes are rejected with a clear error while space remains for those already accepted.
//! Reads continue, and writes resume once space is freed.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use environment::{Disk, Entry, File, FileLock, timeout};
use machine::{Body, Catalog, ChangeStep, Consistency, Decision, Request, Stage, Step, SubmitError};
use node::limits::{DISK_START_BYTES_MIN, LOG_KEEP_BYTES_MIN};

use crate::simulation::simulate;
use crate::snapshots::{eager, purged};
use crate::world::{Member, WAIT_TIMEOUT, World, total};

/// A wrapper around a disk that reports the amount of free space that the test sets.
struct LimitedDisk {
    inner: Arc<dyn Disk>,
    free: Arc<AtomicU64>,
    /// The number of times that the free space was queried.
    queries: Arc<AtomicU64>,
}

/// Makes the world's disk report `free` bytes. Returns handles to the free space and to the query count.
pub fn limit_disk(world: &mut World, free: u64) -> (Arc<AtomicU64>, Arc<AtomicU64>) {
    let (free, queries) = (Arc::new(AtomicU64::new(free)), Arc::new(AtomicU64::new(0)));
    world.environment.disk = Arc::new(LimitedDisk {
        inner: world.environment.disk.clone(),
        free: free.clone(),
        queries: queries.clone(),
    });
    (free, queries)
}

impl Disk for LimitedDisk {
    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.inner.open(path)
    }
    fn create_new(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.inner.create_new(path)
    }
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.inner.create_dir_all(path)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.inner.rename(from, to)
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_file(path)
    }
    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_dir_all(path)
    }
    fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        self.inner.list(path)
    }
    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.inner.exists(path)
    }
    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.inner.sync_dir(path)
    }
    fn free_bytes(&self, _path: &Path) -> io::Result<u64> {
        self.queries.fetch_add(1, Ordering::Relaxed);
        Ok(self.free.load(Ordering::Relaxed))
    }
    fn lock(&self, path: &Path) -> io::Result<Box<dyn FileLock>> {
        self.inner.lock(path)
    }
}

fn request() -> Request {
    Request {
        caller: None,
        request_key: None,
        idempotency_key: None,
        application: "adder".into(),
        command: "add".into(),
        version: 1,
        payload: "1".into(),
    }
}

/// Submits commands until the result satisfies `met`.
async fn until(world: &World, member: &Member, what: &str, met: impl Fn(&Result<(), SubmitError>) -> bool) {
    let waited = timeout(&world.environment, WAIT_TIMEOUT, async {
        loop {
            let reply = member.cluster.submit(request()).await.map(drop);
            if met(&reply) {
                return;
            }
            world.environment.sleep(std::time::Duration::from_millis(20)).await;
        }
    });
    assert!(waited.await.is_ok(), "timed out waiting for {what}");
}

#[test]
fn full_disk_rejects_writes_until_space_is_freed() {
    simulate(async {
        let mut world = World::new();
        let (free, _) = limit_disk(&mut world, u64::MAX);
        let a = world.start("a", &[1], None).await;
        let change = world.plan(&[&a], 1).await;
        world.switched(&a, change).await;
        world.add(&[&a], 1).await;
        free.store(world.maintenance.disk_reserve_bytes - 1, Ordering::Relaxed);
        until(
            &world,
            &a,
            "the refusal",
            |reply| matches!(reply, Err(SubmitError::DiskFull(reason)) if reason.contains("reserved")),
        )
        .await;
        let before = a.cluster.status().applied;
        // Acknowledged data is still readable.
        assert!(
            total(&a, Consistency::Linearizable)
                .await
                .1
                .parse::<u64>()
                .is_ok_and(|total| total >= 1)
        );
        assert_eq!(a.cluster.status().applied, before, "nothing was written");
        free.store(u64::MAX, Ordering::Relaxed);
        until(&world, &a, "an acknowledgement", Result::is_ok).await;
        a.node.shutdown().await;
    });
}

#[test]
fn change_can_be_aborted_on_full_disks() {
    simulate(async {
        let mut world = World::new();
        let (free, queries) = limit_disk(&mut world, u64::MAX);
        let [a, b, c] = world.three_of(&[1]).await;
        let all = [&a, &b, &c];
        // No node can run version 2.
        let change = world.plan(&all, 2).await;
        world.settled(&all).await;
        // First make the leader reject commands, so that none is in flight. Then reduce the space until the followers
        // reject entries too.
        for bytes in [
            world.maintenance.disk_reserve_bytes - 1,
            world.maintenance.disk_reserve_bytes / 4,
        ] {
            free.store(bytes, Ordering::Relaxed);
            // All nodes poll the free space at the same interval.
            let before = queries.load(Ordering::Relaxed);
            while queries.load(Ordering::Relaxed) < before + 9 {
                world.environment.sleep(Duration::from_millis(20)).await;
            }
        }
        let refused = futures::future::join_all(all.map(|member| member.cluster.submit(request()))).await;
        let is_full =
            |reply: &Result<_, _>| matches!(reply, Err(SubmitError::DiskFull(reason)) if reason.contains("abort"));
        assert!(refused.iter().any(is_full), "{refused:?}");
        let abort = ChangeStep {
            change,
            step: Step::Abort,
            reason: "no room".into(),
        };
        let aborted = world.propose(&all, Body::ChangeStep(abort)).await;
        assert!(matches!(aborted, Decision::Done { .. }), "{aborted:?}");
        for member in all {
            let is_aborted = |catalog: &Catalog| catalog.changes[&change].stage == Stage::Aborted;
            world
                .until(member, "the end of the change", |_, catalog| is_aborted(catalog))
                .await;
        }
        for member in [a, b, c] {
            member.node.shutdown().await;
        }
    });
}

#[test]
fn full_follower_catches_up_after_space_is_freed() {
    simulate(async {
        let mut world = World::new();
        let a = world.start("a", &[1], None).await;
        let b = world.start("b", &[1], Some(&a.peer)).await;
        let (free, _) = limit_disk(&mut world, u64::MAX);
        let c = world.start("c", &[1], Some(&a.peer)).await;
        world.voters(&a, 3).await;
        let change = world.plan(&[&a, &b, &c], 1).await;
        world.switched(&a, change).await;
        world.settled(&[&a, &b, &c]).await;
        free.store(1, Ordering::Relaxed);
        // The follower only polls its free space periodically, so append entries until it falls behind.
        let mut sum = 0_u64;
        let stuck = timeout(&world.environment, WAIT_TIMEOUT, async {
            while c.cluster.status().last.0 + 20 > a.cluster.status().last.0 {
                sum = world.add(&[&a, &b], 1).await.parse().unwrap_or_default();
            }
        });
        assert!(stuck.await.is_ok(), "the full follower stops accepting entries");
        free.store(u64::MAX, Ordering::Relaxed);
        world.settled(&[&a, &b, &c]).await;
        assert_eq!(total(&c, Consistency::Linearizable).await.1, sum.to_string());
        for member in [a, b, c] {
            member.node.shutdown().await;
        }
    });
}

#[test]
fn startup_waits_for_free_space() {
    simulate(async {
        let mut world = World::new();
        let (free, queries) = limit_disk(&mut world, 0);
        let (start, room) = (world.start("a", &[1], None), async {
            // The node has polled more than once, so it is still waiting.
            while queries.load(Ordering::Relaxed) < 2 {
                world.environment.sleep(std::time::Duration::from_millis(10)).await;
            }
            free.store(u64::MAX, Ordering::Relaxed);
        });
        let (a, ()) = futures::future::join(start, room).await;
        let change = world.plan(&[&a], 1).await;
        world.switched(&a, change).await;
        assert_eq!(world.add(&[&a], 1).await, "1");
        a.node.shutdown().await;
    });
}

#[test]
fn full_follower_defers_snapshot_download() {
    simulate(async {
        let mut world = eager();
        let a = world.start("a", &[1], None).await;
        let b = world.start("b", &[1], Some(&a.peer)).await;
        let (free, _) = limit_disk(&mut world, u64::MAX);
        let c = world.start("c", &[1], Some(&a.peer)).await;
        world.voters(&a, 3).await;
        let change = world.plan(&[&a, &b, &c], 1).await;
        world.switched(&a, change).await;
        world.settled(&[&a, &b, &c]).await;
        free.store(1, Ordering::Relaxed);
        let stuck = timeout(&world.environment, WAIT_TIMEOUT, async {
            while c.cluster.status().last.0 + 200 > a.cluster.status().last.0 {
                world.add(&[&a, &b], 1).await;
            }
        });
        assert!(stuck.await.is_ok(), "the full follower stops accepting entries");
        // The leader retains a short backlog, so only a long one requires a snapshot.
        assert!(a.node.log().purged().unwrap_or_default().0 <= c.cluster.status().last);
        let padded = Request {
            caller: None,
            request_key: None,
            idempotency_key: None,
            application: "adder".into(),
            command: "add".into(),
            version: 1,
            payload: vec![b'0'; LOG_KEEP_BYTES_MIN as usize / 32].into(),
        };
        for _ in 0..=32 {
            world
                .at_leader(&[&a, &b], async |member| member.cluster.submit(padded.clone()).await)
                .await;
        }
        for member in [&a, &b] {
            purged(&world, member, c.cluster.status().last).await;
        }
        // Try less than the space needed to start, and then exactly that amount, which a snapshot would reduce. The leader
        // keeps offering the snapshot.
        for bytes in [1, DISK_START_BYTES_MIN] {
            free.store(bytes, Ordering::Relaxed);
            let ended = timeout(&world.environment, Duration::from_secs(2), c.node.ended()).await;
            assert!(ended.is_err(), "with {bytes} bytes: {ended:?}");
        }
        let gone = timeout(&world.environment, WAIT_TIMEOUT, async {
            while world.exists(&world.data("c").join("incoming")) {
                world.environment.sleep(Duration::from_millis(10)).await;
            }
        });
        assert!(gone.await.is_ok(), "the partial download is deleted");
        free.store(u64::MAX, Ordering::Relaxed);
        let c = world.catch_up("c", c, &[&a, &b]).await;
        for member in [a, b, c] {
            member.node.shutdown().await;
        }
    });
}

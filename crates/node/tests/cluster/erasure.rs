//! Erasure on complete nodes: its schedule, and the data that it must not delete. `testing/storage` covers the state's files.

use std::sync::atomic::Ordering;
use std::time::Duration;

use machine::{Body, ChangeSetting, ProblemKind, Setting};
use sim_world::{BucketFault, Rng, SimBucket};

use crate::full_disk::limit_disk;
use crate::simulation::{HOST, simulate};
use crate::world::{Member, World, stop};

/// The erasure time.
pub const SECONDS: u64 = 40;
/// An addend that only the log contains, because the state has only the total.
pub const SECRET: u64 = 7_310_955_402;

impl World {
    pub async fn set_erasure(&self, members: &[&Member]) {
        let (setting, value) = (Setting::ErasureSeconds, Some(SECONDS));
        self.propose(members, Body::ChangeSetting(ChangeSetting { setting, value }))
            .await;
    }

    pub fn logs_secret(&self, name: &str) -> bool {
        let (disk, secret) = (&self.environment.disk, SECRET.to_string());
        disk.list(&self.data(name).join("log")).unwrap().iter().any(|entry| {
            let bytes = disk.read_whole(&entry.path, usize::MAX).unwrap_or_default();
            bytes.windows(secret.len()).any(|window| window == secret.as_bytes())
        })
    }

    /// Lets the erasure time elapse.
    async fn pass_erasure_time(&self) {
        self.environment.sleep(Duration::from_secs(SECONDS + 1)).await;
    }
}

/// Returns whether a member reports an overdue erasure whose message contains `cause`.
pub fn is_overdue(member: &Member, cause: &str) -> bool {
    let mut problems = member.cluster.status().problems.into_iter();
    problems.any(|problem| problem.kind == ProblemKind::ErasureOverdue && problem.message.contains(cause))
}

#[test]
fn quiet_cluster_erases_its_log_on_time() {
    simulate(async {
        let world = World::new();
        let members = world.three(1).await;
        let all = members.each_ref();
        world.set_erasure(&all).await;
        for round in 1..=3 {
            assert_eq!(world.add(&all, SECRET).await, (1 + round * SECRET).to_string());
            world.settled(&all).await;
            assert!(["a", "b", "c"].iter().all(|name| world.logs_secret(name)));
            for _ in 0..SECONDS {
                assert!(!members.iter().any(|member| is_overdue(member, "")));
                world.environment.sleep(Duration::from_secs(1)).await;
            }
            assert!(!["a", "b", "c"].iter().any(|name| world.logs_secret(name)));
        }
    });
}

#[test]
fn data_for_a_replay_is_erased() {
    simulate(async {
        let world = World::new();
        let members = world.three_of(&[1, 2]).await;
        let all = members.each_ref();
        world.add(&all, SECRET).await;
        world.switched(&members[0], world.plan(&all, 2).await).await;
        world.set_erasure(&all).await;
        world.pass_erasure_time().await;
        assert!(!world.logs_secret("a") && !is_overdue(&members[0], ""));
    });
}

/// Starts one node whose log contains the secret.
async fn with_secret(world: &World) -> Member {
    let a = world.start("a", &[1], None).await;
    world.switched(&a, world.plan(&[&a], 1).await).await;
    world.add(&[&a], SECRET).await;
    a
}

#[test]
fn new_node_is_not_overdue() {
    simulate(async {
        let world = World::new();
        let a = with_secret(&world).await;
        world.set_erasure(&[&a]).await;
        world.pass_erasure_time().await;
        let b = world.start("b", &[1], Some(&a.peer)).await;
        let b = world.catch_up("b", b, &[&a]).await;
        for _ in 0..SECONDS * 10 {
            assert!(!is_overdue(&b, ""));
            world.environment.sleep(Duration::from_millis(100)).await;
        }
        assert!(world.exists(&world.data("b").join(node::ERASED_FILE)));
    });
}

#[test]
fn restart_does_not_repeat_a_pass() {
    simulate(async {
        let world = World::new();
        let a = with_secret(&world).await;
        world.set_erasure(&[&a]).await;
        let record = world.data("a").join(node::ERASED_FILE);
        world.wait_for("the first pass", || world.exists(&record)).await;
        let snapshots = || {
            let entries = world.environment.disk.list(&world.data("a").join("snapshots"));
            Vec::from_iter(entries.unwrap().into_iter().map(|entry| entry.path))
        };
        let before = snapshots();
        stop(a).await;
        let a = world.start("a", &[1], None).await;
        assert_eq!(world.add(&[&a], 1).await, (SECRET + 1).to_string());
        world.environment.sleep(Duration::from_secs(SECONDS / 4)).await;
        assert_eq!((before.len(), snapshots()), (1, before));
    });
}

#[test]
fn possible_only_copy_is_kept_and_named() {
    simulate(async {
        let world = World::new();
        let a = with_secret(&world).await;
        let paths = ["log/damaged-9", "damaged", "superseded-1"].map(|name| world.data("a").join(name));
        let disk = &world.environment.disk;
        paths.iter().for_each(|path| disk.create_dir_all(path).unwrap());
        world.set_erasure(&[&a]).await;
        world.pass_erasure_time().await;
        assert_eq!(paths.each_ref().map(|path| world.exists(path)), [false, true, true]);
        assert!(!world.logs_secret("a"));
        for path in &paths[1..] {
            world
                .wait_for("the finding", || is_overdue(&a, &path.display().to_string()))
                .await;
            disk.remove_dir_all(path).unwrap();
        }
        world.wait_for("the end of the finding", || !is_overdue(&a, "")).await;
    });
}

#[test]
fn log_awaits_its_backup() {
    simulate(async {
        let (mut world, bucket) = (World::new(), SimBucket::new(Rng::new(1, "bucket")));
        let store = bucket.client(HOST, &world.environment);
        let (free, _) = limit_disk(&mut world, u64::MAX);
        world.configure = Box::new(move |config| {
            config.backup = Some(node::backup::Options {
                store: store.clone(),
                destination: "sim://bucket".to_owned(),
                is_encrypted: false,
                retention: Duration::from_secs(3600),
                snapshot_interval: Duration::from_secs(3600),
                snapshot_log_bytes_min: 1 << 30,
                scrub_bytes: 1 << 30,
                copies_offloaded: false,
            });
        });
        let a = with_secret(&world).await;
        world.set_erasure(&[&a]).await;
        world.wait_for("the first pass", || !world.logs_secret("a")).await;
        bucket.state().fault = BucketFault::Down;
        world.add(&[&a], SECRET).await;
        world.wait_for("the finding", || is_overdue(&a, "backup")).await;
        // A full disk releases the backup's hold on the log.
        free.store(world.maintenance.disk_reserve_bytes - 1, Ordering::Relaxed);
        world.pass_erasure_time().await;
        assert!(world.logs_secret("a"));
        free.store(u64::MAX, Ordering::Relaxed);
        bucket.state().fault = BucketFault::Sound;
        world
            .wait_for("the erasure", || !world.logs_secret("a") && !is_overdue(&a, ""))
            .await;
    });
}

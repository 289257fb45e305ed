//! Snapshots that replace purged log entries.

use machine::{Body, ChangeStep, Consistency, Index, Request, Step, Version};

use crate::copy::take;
use crate::replay::run;
use crate::simulation::simulate;
use crate::world::{Member, World, registry, total};

/// Returns a world that creates snapshots as often as possible and retains few log entries.
pub fn eager() -> World {
    let mut world = World::new();
    world.maintenance.snapshot_log_bytes = 1;
    world.maintenance.log_keep_entries = 50;
    world
}

/// Waits until the node's log starts after `index`. The purge can lag behind the snapshot, because a leader retains
/// entries that it is about to send.
pub async fn purged(world: &World, member: &Member, index: Index) {
    let log = member.node.log();
    let waited = environment::timeout(&world.environment, crate::world::WAIT_TIMEOUT, async {
        while log.purged().is_none_or(|(purged, _)| purged <= index) {
            world.environment.sleep(std::time::Duration::from_millis(10)).await;
        }
    });
    waited.await.expect("the log is purged");
}

#[test]
fn lagging_and_new_nodes_install_snapshots() {
    simulate(async {
        let world = eager();
        let [a, b, c] = world.three(3).await;
        let missed = c.cluster.status().last;
        c.node.shutdown().await;
        for _ in 0..200 {
            world.add(&[&a, &b], 1).await;
        }
        for member in [&a, &b] {
            purged(&world, member, missed).await;
        }
        let c = world.start("c", &[1], None).await;
        let (c, reason) = world.start_again("c", c).await;
        assert!(reason.contains("snapshot"), "{reason}");
        let c = world.catch_up("c", c, &[&a, &b]).await;
        assert_eq!(total(&c, Consistency::Linearizable).await.1, "203");
        let d = world.start("d", &[1], Some(&a.peer)).await;
        let (d, _) = world.start_again("d", d).await;
        let d = world.catch_up("d", d, &[&a, &b, &c]).await;
        world.voters(&a, 4).await;
        assert_eq!(world.add(&[&a, &b, &c, &d], 7).await, "210");
        world.settled(&[&a, &b, &c, &d]).await;
        // The node can restart from the installed snapshot, and can serve it to others.
        d.node.shutdown().await;
        let d = world.start("d", &[1], None).await;
        world.settled(&[&a, &b, &c, &d]).await;
        d.node.maintenance().scan().await.expect("all is well");
        for member in [a, b, c, d] {
            member.node.shutdown().await;
        }
    });
}

#[test]
fn single_node_restarts_with_purged_log() {
    simulate(async {
        let world = eager();
        let a = world.start("a", &[1], None).await;
        let change = world.plan(&[&a], 1).await;
        world.switched(&a, change).await;
        for _ in 0..150 {
            world.add(&[&a], 1).await;
        }
        purged(&world, &a, Index(20)).await;
        a.node.shutdown().await;
        // The node also restarts without its snapshots, because the state is sufficient.
        world
            .environment
            .disk
            .remove_dir_all(&world.data("a").join("snapshots"))
            .expect("they are there");
        let a = world.start("a", &[1], None).await;
        assert_eq!(world.add(&[&a], 1).await, "151");
        a.node.maintenance().scan().await.expect("all is well");
        a.node.shutdown().await;
    });
}

#[test]
fn early_and_concurrent_maintenance_requests_complete() {
    simulate(async {
        let world = World::new();
        let a = world.start("a", &[1], None).await;
        let maintenance = a.node.maintenance();
        let requested = async {
            // A node that has just started may have applied nothing yet, in which case it returns an error.
            maintenance.scan().await.ok();
            maintenance.create().await.ok();
        };
        let responded = environment::timeout(&world.environment, crate::world::WAIT_TIMEOUT, requested).await;
        assert!(responded.is_ok(), "the requests must not hang");
        let change = world.plan(&[&a], 1).await;
        world.switched(&a, change).await;
        world.add(&[&a], 1).await;
        let all = (0..8).map(|_| async { (maintenance.create().await, maintenance.scan().await) });
        for (created, scanned) in futures::future::join_all(all).await {
            created.expect("a snapshot");
            scanned.expect("all is well");
        }
        a.node.shutdown().await;
    });
}

/// Waits until the node has a snapshot with an index greater than `index`.
async fn wait_for_snapshot_after(world: &World, member: &Member, index: Index) {
    let waited = environment::timeout(&world.environment, crate::world::WAIT_TIMEOUT, async {
        loop {
            let listing = member.cluster.begin_copy().await.expect("no other copy is in progress");
            member.cluster.end_copy(listing.copy);
            if listing.snapshots.last().is_some_and(|newest| newest.index > index) {
                return;
            }
            world.environment.sleep(std::time::Duration::from_millis(10)).await;
        }
    });
    waited.await.expect("there is one");
}

#[test]
fn replay_retention_spans_upgrade_within_size_limit() {
    simulate(async {
        let mut world = eager();
        world.maintenance.replay_keep_bytes = 1 << 30;
        let a = world.start("a", &[1, 2], None).await;
        let installed = world.plan(&[&a], 1).await;
        world.switched(&a, installed).await;
        for _ in 0..150 {
            world.add(&[&a], 1).await;
        }
        // The first installation is not retained for replay.
        purged(&world, &a, Index(20)).await;
        let upgraded = world.plan(&[&a], 2).await;
        world.switched(&a, upgraded).await;
        let switch = a.cluster.catalog().changes[&upgraded]
            .switch_index
            .expect("it has switched");
        let finalize = ChangeStep {
            change: upgraded,
            step: Step::Finalize,
            reason: "a test".to_owned(),
        };
        for round in 0..3 {
            for _ in 0..80 {
                world.add(&[&a], 1).await;
            }
            let last = a.cluster.status().applied;
            wait_for_snapshot_after(&world, &a, Index(last.0 - 10)).await;
            if round == 1 {
                world.propose(&[&a], Body::ChangeStep(finalize.clone())).await;
            }
        }
        // A snapshot is listed before the ones that it replaces are deleted. Creating another snapshot guarantees that the
        // deletion is done.
        a.node.maintenance().create().await.expect("a snapshot");
        let position = world.data("copy");
        let listing = take(&world, &*a.cluster, &position, None).await;
        assert!(listing.first > Index(20) && listing.first <= switch, "{listing:?}");
        assert_eq!(
            listing.snapshots.len(),
            3,
            "the two newest, and the one from before the change"
        );
        let archive = node::replay::Archive::open(&world.environment, &position, None).expect("it is a copy");
        let (_, steps) = run(archive.replay(&registry(&[1, 2]), None, None).expect("it begins"));
        let switches: Vec<_> = steps
            .iter()
            .flat_map(|step| &step.rules)
            .filter(|rule| rule.is_switch())
            .collect();
        assert_eq!(switches.len(), 1, "{switches:?}");
        assert_eq!((switches[0].index, switches[0].after), (switch, Some(Version(2))));
        a.node.shutdown().await;

        // Retention survives a restart, and ends when the retained data exceeds its limit.
        let a = world.start("a", &[1, 2], None).await;
        wait_for_snapshot_after(&world, &a, switch).await;
        assert!(a.node.log().purged().is_none_or(|(purged, _)| purged < switch));
        a.node.shutdown().await;
        world.maintenance.replay_keep_bytes = 1;
        let a = world.start("a", &[1, 2], None).await;
        for _ in 0..10 {
            world.add(&[&a], 1).await;
        }
        purged(&world, &a, switch).await;
        let listing = a.cluster.begin_copy().await.expect("no other copy is in progress");
        assert_eq!(listing.snapshots.len(), 2);
        assert!(
            listing.snapshots.iter().all(|snapshot| snapshot.index > switch),
            "{listing:?}"
        );
        a.node.shutdown().await;
    });
}

/// Submits a command that is padded to 512 KiB, and returns its index.
async fn add_large(member: &Member) -> Index {
    let request = Request {
        caller: None,
        request_key: None,
        idempotency_key: None,
        application: "adder".into(),
        command: "add".into(),
        version: 1,
        payload: ("1".to_owned() + &" ".repeat(512 << 10)).into(),
    };
    member.cluster.submit(request).await.expect("it is applied").index
}

#[test]
fn large_entries_are_purged_by_size() {
    simulate(async {
        let mut world = World::new();
        world.maintenance.snapshot_log_bytes = 1;
        let a = world.start("a", &[1], None).await;
        let change = world.plan(&[&a], 1).await;
        world.switched(&a, change).await;
        let mut indexes = Vec::new();
        for _ in 0..24 {
            indexes.push(add_large(&a).await);
        }
        // The 8 MiB that are retained hold the last 15 of them.
        purged(&world, &a, indexes[7]).await;
        assert!(a.node.log().purged().is_some_and(|(purged, _)| purged < indexes[9]));
        a.node.shutdown().await;
    });
}

#[test]
fn snapshot_interval_spans_restarts() {
    simulate(async {
        let mut world = World::new();
        world.maintenance.snapshot_log_bytes = 768 << 10;
        let a = world.start("a", &[1], None).await;
        let change = world.plan(&[&a], 1).await;
        world.switched(&a, change).await;
        add_large(&a).await;
        // The checkpoint keeps the restart from applying the command again.
        a.node.maintenance().scan().await.expect("the scan succeeds");
        a.node.shutdown().await;
        let a = world.start("a", &[1], None).await;
        world.add(&[&a], 1).await;
        let index = add_large(&a).await;
        let is_created = || {
            a.node
                .maintenance()
                .snapshot_store()
                .newest()
                .is_some_and(|header| header.index >= index)
        };
        let waited = environment::timeout(&world.environment, crate::world::WAIT_TIMEOUT, async {
            while !is_created() {
                world.environment.sleep(std::time::Duration::from_millis(10)).await;
            }
        });
        waited.await.expect("a snapshot is made");
        a.node.shutdown().await;
    });
}

//! The compression of entries and snapshots between zones.

use machine::{LEVEL_MAX, Level};

use crate::observe::page_of;
use crate::simulation::simulate;
use crate::world::{Member, World, stop};

/// Returns a world in which a node's name ends with its zone.
fn zoned_world(level_max: Level) -> World {
    let mut world = World::new();
    world.configure = Box::new(move |config| {
        config.registry = crate::streams::registry();
        config.zone = config.name.split_once('-').map_or("", |(_, zone)| zone).to_owned();
        config.level_max = level_max;
    });
    world
}

fn saved_bytes(sender: &Member, receiver: &Member) -> u64 {
    let node = receiver.cluster.status().node;
    let prefix = format!("seachange_peer_compression_saved_bytes_total{{peer=\"{node}\"}} ");
    let page = page_of(sender);
    let value = page.lines().find_map(|line| line.strip_prefix(&prefix));
    value.expect("the peer has a sample").parse().unwrap()
}

impl World {
    async fn join_zone(&self, name: &str, leader: &Member) -> Member {
        let member = self.start(name, &[], Some(&leader.peer)).await;
        let node = member.cluster.status().node;
        self.until(leader, "the zone", |_, catalog| {
            name.ends_with(&format!("-{}", catalog.member_attributes(node).zone))
        })
        .await;
        member
    }

    /// Writes a compressible entry, and waits until all members have applied it.
    async fn replicate_padding(&self, members: &[&Member]) {
        let request = machine::Request {
            caller: None,
            request_key: None,
            idempotency_key: None,
            application: "teller".into(),
            command: "tell".into(),
            version: 1,
            payload: format!("\"{:0>20000}\"", 0).into(),
        };
        let reply = self.at_leader(members, async |member| member.cluster.submit(request.clone()).await);
        let index = reply.await.index;
        let has_applied = |member: &&Member| member.cluster.status().applied >= index;
        self.wait_for("the entry", || members.iter().all(has_applied)).await;
    }
}

#[test]
fn only_other_zones_receive_compressed_entries() {
    for level in [Level(4), LEVEL_MAX] {
        simulate(async move {
            let world = zoned_world(level);
            let leader = world.start("a-east", &[], None).await;
            world
                .until(&leader, "the level", |status, _| status.level == level)
                .await;
            world.install(&[&leader]).await;
            let west = world.join_zone("learner-west", &leader).await;
            let east = world.join_zone("learner-east", &leader).await;
            let none = world.join_zone("learner-", &leader).await;
            world.replicate_padding(&[&leader, &west, &east, &none]).await;
            assert_eq!(saved_bytes(&leader, &west) > 19_000, level == LEVEL_MAX);
            assert_eq!([&east, &none].map(|member| saved_bytes(&leader, member)), [0, 0]);
            for member in [leader, west, east, none] {
                stop(member).await;
            }
        });
    }
}

#[test]
fn other_zone_installs_a_compressed_snapshot() {
    simulate(async {
        let mut world = zoned_world(LEVEL_MAX);
        world.maintenance.snapshot_log_bytes = 1;
        world.maintenance.log_keep_entries = 5;
        let leader = world.start("a-east", &[], None).await;
        world.settled(&[&leader]).await;
        world.install(&[&leader]).await;
        let west = world.join_zone("learner-west", &leader).await;
        let missed = leader.cluster.status().last;
        stop(west).await;
        world.replicate_padding(&[&leader]).await;
        world.emit(&[&leader], 200).await;
        crate::snapshots::purged(&world, &leader, missed.next()).await;
        let west = world.start("learner-west", &[], None).await;
        let before = saved_bytes(&leader, &west);
        let (west, _) = world.start_again("learner-west", west).await;
        assert!(saved_bytes(&leader, &west) > before + 19_000);
        let west = world.catch_up("learner-west", west, &[&leader]).await;
        stop(west).await;
        stop(leader).await;
    });
}

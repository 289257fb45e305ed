//! Snapshots that list the storage engine's files.

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use machine::{Consistency, Index};

use crate::damage::{files, flip};
use crate::simulation::simulate;
use crate::snapshots::{eager, purged};
use crate::world::{Member, World, stop, total};

/// Creates a snapshot, and returns its table files.
async fn snapshot_tables(member: &Member) -> Vec<PathBuf> {
    let maintenance = member.node.maintenance();
    maintenance.create().await.expect("a snapshot");
    let snapshot = maintenance.snapshot_store().newest_files().expect("it lists files");
    let tables = snapshot
        .list
        .files
        .iter()
        .filter(|file| file.name.starts_with("tables/"));
    tables.map(|file| snapshot.path_of(file)).collect()
}

/// Adds to the total until the start of the members' logs is purged.
async fn outgrow_log(world: &World, members: &[&Member]) {
    for _ in 0..120 {
        world.add(members, 1).await;
    }
    for member in members {
        purged(world, member, Index(30)).await;
    }
}

#[test]
fn learner_resumes_and_adopts_files() {
    simulate(async {
        let world = eager().on_disk();
        let [a, b, c] = world.three(0).await;
        outgrow_log(&world, &[&a, &b, &c]).await;
        let d = world.start("d", &[1], Some(&a.peer)).await;
        // An interrupted attempt has left the first half of each file, and a crash has damaged some of them.
        let snapshot = a
            .node
            .maintenance()
            .snapshot_store()
            .newest_files()
            .expect("it lists files");
        let parts = world.data("d").join("incoming/parts");
        std::fs::create_dir_all(&parts).expect("a directory");
        for (number, file) in snapshot.list.files.iter().enumerate() {
            let mut bytes = std::fs::read(snapshot.path_of(file)).expect("a file");
            bytes[0] ^= number as u8 % 2;
            std::fs::write(
                parts.join(format!("{:032x}-{}", file.hash, file.bytes)),
                &bytes[..bytes.len() / 2],
            )
            .expect("a part");
        }
        let (d, _) = world.start_again("d", d).await;
        assert!(
            world.exists(&world.data("d").join("state-1/tree"))
                && !world.exists(&world.data("d").join("state-1/keyspaces"))
        );
        let d = world.catch_up("d", d, &[&a, &b, &c]).await;
        world.voters(&a, 4).await;
        assert_eq!(total(&d, Consistency::Linearizable).await.1, "120");
        assert!(!world.exists(&parts));
        for member in [a, b, c, d] {
            stop(member).await;
        }
    });
}

#[test]
fn lone_node_repairs_itself_from_copies() {
    simulate(async {
        let world = eager().on_disk();
        let mut a = world.start("a", &[1], None).await;
        let change = world.plan(&[&a], 1).await;
        world.switched(&a, change).await;
        outgrow_log(&world, &[&a]).await;
        // The second round shows that the repair has left the snapshot independent.
        for expected in ["121", "122"] {
            snapshot_tables(&a).await;
            world.add(&[&a], 1).await;
            stop(a).await;
            for table in files(&world.data("a"), "/tree/tables/") {
                assert_eq!(table.metadata().expect("a file").nlink(), 1);
                std::fs::write(table, "damaged").expect("a file");
            }
            a = world.start("a", &[1], None).await;
            assert_eq!(world.add(&[&a], 0).await, expected);
        }
        stop(a).await;
    });
}

#[test]
fn damaged_copy_is_not_reused() {
    simulate(async {
        let world = World::new().on_disk();
        let a = world.start("a", &[1], None).await;
        let change = world.plan(&[&a], 1).await;
        world.switched(&a, change).await;
        snapshot_tables(&a).await.iter().for_each(|table| flip(table));
        let maintenance = a.node.maintenance();
        maintenance.scan().await.expect("the state is intact");
        let store = maintenance.snapshot_store();
        store
            .directory()
            .check(store.newest().expect("a snapshot").index)
            .expect("the new snapshot is intact");
        stop(a).await;
    });
}

#[test]
fn shared_damage_is_repaired_from_peers() {
    simulate(async {
        let world = eager().on_disk();
        let [a, b, c] = world.three(0).await;
        outgrow_log(&world, &[&a, &b, &c]).await;
        snapshot_tables(&c).await;
        assert!(
            !c.node
                .maintenance()
                .snapshot_store()
                .newest_files()
                .expect("it lists files")
                .list
                .is_copy
        );
        stop(c).await;
        for table in files(&world.data("c"), "/tables/") {
            std::fs::write(table, "damaged").expect("a file");
        }
        let c = world.start("c", &[1], None).await;
        let c = world.catch_up("c", c, &[&a, &b]).await;
        assert_eq!(total(&c, Consistency::Linearizable).await.1, "120");
        for member in [a, b, c] {
            stop(member).await;
        }
    });
}

//! Corruption on one node's disk: the node reports it and is rebuilt, while the other nodes keep serving.

use std::path::{Path, PathBuf};

use machine::Consistency;
use node::StartError;
use node::limits::REBUILDS_MAX;

use crate::simulation::simulate;
use crate::world::{World, stop, total};

/// Returns every file under `directory` whose path contains `part`, largest first.
fn files(directory: &Path, part: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            found.extend(files(&path, part));
        } else if path.to_string_lossy().contains(part) {
            found.push(path);
        }
    }
    found.sort_by_key(|path| std::cmp::Reverse(path.metadata().map_or(0, |metadata| metadata.len())));
    found
}

/// Flips a bit in the middle of the file's contents, ignoring trailing zeros.
fn flip(path: &Path) {
    let mut bytes = std::fs::read(path).expect("it can be read");
    let used = bytes.iter().rposition(|byte| *byte != 0).expect("it is not empty") + 1;
    bytes[used / 2] ^= 1;
    std::fs::write(path, bytes).expect("it can be written");
}

#[test]
fn corrupt_state_is_rebuilt_from_local_data() {
    simulate(async {
        let world = World::new().on_disk();
        let [a, b, mut c] = world.three(20).await;
        for round in 0..2 {
            if round == 1 {
                c.node.maintenance().create().await.expect("a snapshot");
                world.add(&[&a, &b, &c], 1).await;
            }
            stop(c).await;
            let state = std::fs::read_dir(world.data("c")).expect("a directory");
            let state = state.map(|entry| entry.expect("an entry").path()).find(|path| {
                path.file_name()
                    .is_some_and(|name| name.to_string_lossy().starts_with("state"))
            });
            let state = state.expect("there is a state");
            // Corrupt every file that contains rows: journals, tables and the files for large rows.
            for file in files(&state, "") {
                let name = file.to_string_lossy().into_owned();
                if [".jnl", "tables", "blobs"].iter().any(|part| name.contains(part)) {
                    flip(&file);
                }
            }
            assert_eq!(
                world.add(&[&a, &b], 1).await,
                (21 + 2 * round).to_string(),
                "the other nodes keep serving"
            );
            c = world.start("c", &[1], None).await;
            world.settled(&[&a, &b, &c]).await;
            c.node.maintenance().scan().await.expect("all is well again");
        }
        for member in [a, b, c] {
            stop(member).await;
        }
    });
}

#[test]
fn scan_detects_silent_corruption_and_rebuilds() {
    simulate(async {
        use machine::{Row, Shape, TableId};
        let mut world = World::new().on_disk();
        world.maintenance.snapshot_log_bytes = 1;
        world.maintenance.log_keep_entries = 0;
        let [a, b, c] = world.three(100).await;
        stop(c).await;
        {
            let backend = world.backend()(&world.data("c").join("state")).expect("it opens");
            let row = Row {
                shape: Shape(1),
                document: bytes::Bytes::from_static(b"99999"),
            };
            backend
                .write(vec![(TableId(16), bytes::Bytes::from_static(b"all"), Some(row))])
                .expect("the bogus row is written");
        }
        // Corrupt the snapshots too, so that the node cannot rebuild from local data.
        for snapshot in files(&world.data("c"), ".snapshot") {
            flip(&snapshot);
        }
        let c = world.start("c", &[1], None).await;
        let (c, reason) = world.start_again("c", c).await;
        assert!(reason.contains("checksum"), "{reason}");
        let c = world.catch_up("c", c, &[&a, &b]).await;
        assert_eq!(total(&c, Consistency::Linearizable).await.1, "100");
        for member in [a, b, c] {
            stop(member).await;
        }
    });
}

#[test]
fn corrupt_log_requires_ordered_rebuild() {
    simulate(async {
        let world = World::new().on_disk();
        let [a, b, c] = world.three(30).await;
        stop(c).await;
        let segment = files(&world.data("c").join("log"), ".log").remove(0);
        let mut bytes = std::fs::read(&segment).expect("it can be read");
        bytes[300] ^= 1;
        std::fs::write(&segment, bytes).expect("it can be written");
        let error = world.try_start("c", &[1], None).await.err().expect("it does not start");
        let text = error.to_string();
        assert!(
            matches!(error, StartError::Store(_)) && text.contains("at byte") && text.contains("seachange rebuild"),
            "{text}"
        );
        assert!(text.contains(&*segment.to_string_lossy()), "{text}");
        node::request_rebuild(&world.environment.disk, &world.data("c"), "a test").expect("the rebuild is recorded");
        let c = world.start("c", &[1], None).await;
        world.settled(&[&a, &b, &c]).await;
        assert_eq!(total(&c, Consistency::Linearizable).await.1, "30");
        // The node votes again: with another member stopped, the quorum depends on it.
        stop(b).await;
        assert_eq!(world.add(&[&a, &c], 1).await, "31");
        for member in [a, c] {
            stop(member).await;
        }
    });
}

#[test]
fn truncated_log_prevents_start() {
    simulate(async {
        let world = World::new().on_disk();
        let [a, b, c] = world.three(3).await;
        stop(c).await;
        let log = world.data("c").join("log");
        let before: Vec<_> = files(&log, "")
            .into_iter()
            .map(|path| (std::fs::read(&path).expect("it can be read"), path))
            .collect();
        let c = world.start("c", &[1], None).await;
        world.add(&[&a, &b, &c], 1).await;
        world.settled(&[&a, &b, &c]).await;
        c.node.maintenance().create().await.expect("a checkpoint");
        stop(c).await;
        for path in files(&log, "") {
            std::fs::remove_file(path).expect("it can be removed");
        }
        for (bytes, path) in before {
            std::fs::write(path, bytes).expect("it can be written");
        }
        let error = world.try_start("c", &[1], None).await.err().expect("it does not start");
        assert!(
            matches!(&error, StartError::LogTruncated(text) if text.contains("seachange rebuild")),
            "{error:?}"
        );
        node::request_rebuild(&world.environment.disk, &world.data("c"), "a test").expect("the rebuild is recorded");
        let c = world.start("c", &[1], None).await;
        world.settled(&[&a, &b, &c]).await;
        for member in [a, b, c] {
            stop(member).await;
        }
    });
}

#[test]
fn repeatedly_failing_rebuild_gives_up() {
    simulate(async {
        let world = World::new();
        let a = world.start("a", &[1], None).await;
        let change = world.plan(&[&a], 1).await;
        world.switched(&a, change).await;
        world.add(&[&a], 1).await;
        stop(a).await;
        let failed = world.try_start_damaged("a", REBUILDS_MAX + 1).await;
        let error = failed.err().expect("it does not start");
        assert!(matches!(error, StartError::RebuildsExhausted(_)), "{error:?}");
        let a = world.try_start_damaged("a", REBUILDS_MAX).await.expect("it starts");
        assert_eq!(world.add(&[&a], 1).await, "2");
        stop(a).await;
    });
}

/// The leader knows that the node acknowledged entries after the snapshot, and must send those entries again.
#[test]
fn rebuild_from_older_snapshot_catches_up() {
    simulate(async {
        let world = World::new();
        let [a, b, c] = world.three(3).await;
        for member in [&a, &b] {
            member.node.maintenance().create().await.expect("a snapshot");
        }
        for _ in 0..20 {
            world.add(&[&a, &b, &c], 1).await;
        }
        world.settled(&[&a, &b, &c]).await;
        stop(c).await;
        node::request_rebuild(&world.environment.disk, &world.data("c"), "a test").expect("the rebuild is recorded");
        let c = world.start("c", &[1], None).await;
        world.settled(&[&a, &b, &c]).await;
        stop(b).await;
        assert_eq!(world.add(&[&a, &c], 1).await, "24");
        for member in [a, c] {
            stop(member).await;
        }
    });
}

#[test]
fn rebuilt_node_ignores_its_old_digest() {
    simulate(async {
        let world = World::new();
        let a = world.start("a", &[1], None).await;
        let b = world.start("b", &[1], Some(&a.peer)).await;
        let c = world.start_divergent("c", &a.peer).await;
        world.voters(&a, 3).await;
        let change = world.plan(&[&a, &b, &c], 1).await;
        world.switched(&a, change).await;
        world.add(&[&a, &b, &c], 1).await;
        // This is the only mark, so it remains the one that is compared.
        world.propose(&[&a, &b, &c], machine::Body::MarkDigest).await;
        let (c, reason) = world.start_again("c", c).await;
        assert!(reason.contains("majority of the voters"), "{reason}");
        world.settled(&[&a, &b, &c]).await;
        for total in 2..20 {
            assert_eq!(world.add(&[&a, &b, &c], 1).await, total.to_string());
        }
        world.settled(&[&a, &b, &c]).await;
        {
            let ended = c.node.ended();
            futures::pin_mut!(ended);
            assert!(futures::poll!(ended).is_pending(), "the node keeps running");
        }
        for member in [a, b, c] {
            stop(member).await;
        }
    });
}

#[test]
fn corrupt_snapshot_is_recreated() {
    simulate(async {
        let world = World::new().on_disk();
        let a = world.start("a", &[1], None).await;
        let change = world.plan(&[&a], 1).await;
        world.switched(&a, change).await;
        world.add(&[&a], 1).await;
        a.node.maintenance().create().await.expect("a snapshot");
        let snapshot = files(&world.data("a"), ".snapshot").remove(0);
        flip(&snapshot);
        a.node.maintenance().scan().await.expect("the node's data is intact");
        assert_eq!(world.add(&[&a], 1).await, "2");
        a.node.maintenance().scan().await.expect("the new snapshot is intact");
        stop(a).await;
    });
}

#[test]
fn diverged_node_is_detected_and_rebuilt() {
    simulate(async {
        let mut world = World::new();
        world.maintenance.scan_interval = std::time::Duration::from_millis(300);
        let a = world.start("a", &[1], None).await;
        let b = world.start("b", &[1], Some(&a.peer)).await;
        let c = world.start_divergent("c", &a.peer).await;
        world.voters(&a, 3).await;
        let change = world.plan(&[&a, &b, &c], 1).await;
        world.switched(&a, change).await;
        world.add(&[&a, &b, &c], 1).await;
        // With the correct code, the node reaches the same state as the others.
        let (c, reason) = world.start_again("c", c).await;
        assert!(reason.contains("majority of the voters"), "{reason}");
        world.settled(&[&a, &b, &c]).await;
        assert_eq!(total(&c, Consistency::Linearizable).await.1, "1");
        assert_eq!(world.add(&[&a, &b, &c], 1).await, "2");
        for member in [a, b, c] {
            stop(member).await;
        }
    });
}

#[test]
fn divergence_without_majority_is_reported() {
    simulate(async {
        let world = World::new();
        let a = world.start("a", &[1], None).await;
        let b = world.start_divergent("b", &a.peer).await;
        world.voters(&a, 2).await;
        let change = world.plan(&[&a, &b], 1).await;
        world.switched(&a, change).await;
        a.cluster.scan_disk().await.expect("a's disk is sound");
        assert_eq!(a.cluster.status().problems, []);
        world.add(&[&a, &b], 1).await;
        // This works on any member: a follower asks the leader to append the mark at which digests are compared.
        for member in [&a, &b] {
            member.cluster.scan_disk().await.expect("its disk is sound");
            let problems = member.cluster.status().problems;
            assert!(
                matches!(&problems[..], [one] if one.kind == machine::ProblemKind::Diverged && one.message.contains("a, b")),
                "{problems:?}"
            );
        }
        for member in [a, b] {
            stop(member).await;
        }
    });
}

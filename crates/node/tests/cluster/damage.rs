//! Corruption on one node's disk: the node reports it and is rebuilt, while the other nodes keep serving.

use std::path::{Path, PathBuf};

use machine::Consistency;
use node::StartError;
use node::limits::REBUILDS_MAX;

use crate::simulation::simulate;
use crate::world::{World, stop, total};

/// Returns every file under `directory` whose path contains `part`, largest first.
pub fn files(directory: &Path, part: &str) -> Vec<PathBuf> {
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
pub fn flip(path: &Path) {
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
fn corrupt_log_is_set_aside_and_repaired() {
    simulate(async {
        let world = World::new().on_disk();
        let [a, b, c] = world.three(30).await;
        stop(c).await;
        let segment = files(&world.data("c").join("log"), ".log").remove(0);
        let mut bytes = std::fs::read(&segment).expect("it can be read");
        bytes[300] ^= 1;
        std::fs::write(&segment, &bytes).expect("it can be written");
        let c = world.start("c", &[1], None).await;
        world.settled(&[&a, &b, &c]).await;
        assert_eq!(total(&c, Consistency::Linearizable).await.1, "30");
        assert_eq!(c.cluster.status().node, machine::NodeId(3));
        let aside = segment.with_file_name("damaged-0").join(segment.file_name().unwrap());
        assert!(std::fs::read(aside).unwrap() == bytes);
        // The node votes again: with another member stopped, the quorum depends on it.
        stop(b).await;
        assert_eq!(world.add(&[&a, &c], 1).await, "31");
        for member in [a, c] {
            stop(member).await;
        }
    });
}

#[test]
fn log_behind_the_state_is_repaired() {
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
        let c = world.start("c", &[1], None).await;
        world.settled(&[&a, &b, &c]).await;
        for member in [a, b, c] {
            stop(member).await;
        }
    });
}

/// Shortens the first log segment of a stopped node by the last `lost` bytes of its records.
fn truncate_log(data: &Path, lost: usize) {
    let segment = data.join("log/00000000000000000001.log");
    let bytes = std::fs::read(&segment).unwrap();
    let used = bytes.iter().rposition(|byte| *byte != 0).unwrap();
    std::fs::write(segment, &bytes[..used - lost]).unwrap();
}

#[test]
fn log_without_recorded_end_is_repaired() {
    simulate(async {
        let world = World::new().on_disk();
        let [a, b, c] = world.three(3).await;
        stop(c).await;
        std::fs::write(world.data("c").join("log/committed"), [0; 1024]).unwrap();
        let c = world.start("c", &[1], None).await;
        world.settled(&[&a, &b, &c]).await;
        assert!(!files(&world.data("c"), "damaged-").is_empty());
        for member in [a, b, c] {
            stop(member).await;
        }
    });
}

#[test]
fn running_node_notices_deleted_files() {
    simulate(async {
        let world = World::new().on_disk();
        let [a, b, mut c] = world.three(3).await;
        for name in ["log/00000000000000000001.log", "streams"] {
            c.node.maintenance().scan().await.unwrap();
            let path = world.data("c").join(name);
            std::fs::remove_file(&path)
                .or_else(|_| std::fs::remove_dir_all(&path))
                .unwrap();
            let reason;
            (c, reason) = world.start_again("c", c).await;
            assert!(reason.contains(name), "{reason}");
            world.settled(&[&a, &b, &c]).await;
        }
        for member in [a, b, c] {
            stop(member).await;
        }
    });
}

#[test]
fn repair_waits_for_a_quorum() {
    simulate(async {
        let mut world = World::new().on_disk();
        let (reported, mut waits) = environment::channel::mpsc::unbounded_channel();
        world.configure = Box::new(move |config| {
            let reported = reported.clone();
            config.report_wait = Some(std::sync::Arc::new(move |wait| drop(reported.send(wait))));
        });
        let [a, b, c] = world.three(3).await;
        stop(b).await;
        assert_eq!(world.add(&[&a, &c], 4).await, "7");
        stop(c).await;
        stop(a).await;
        truncate_log(&world.data("c"), 500);
        let b = world.start("b", &[1], None).await;
        let start_late = async {
            for _ in 0..5 {
                while !matches!(waits.recv().await.unwrap(), node::Wait::Repair(_)) {}
            }
            assert_ne!(b.cluster.status().role, machine::Role::Leader);
            assert!(files(&world.data("c"), "damaged-").is_empty());
            world.start("a", &[1], None).await
        };
        let (c, a) = futures::join!(world.start("c", &[1], None), start_late);
        world.settled(&[&a, &b, &c]).await;
        assert_eq!(total(&c, Consistency::Linearizable).await.1, "7");
        for member in [a, b, c] {
            stop(member).await;
        }
    });
}

#[test]
fn single_node_recovers_after_acceptance() {
    for loses_vote in [false, true] {
        simulate(async move {
            let world = World::new().on_disk();
            let (environment, data) = (&world.environment, world.data("a"));
            let a = world.start("a", &[1], None).await;
            let change = world.plan(&[&a], 1).await;
            world.switched(&a, change).await;
            for _ in 0..30 {
                world.add(&[&a], 1).await;
            }
            stop(a).await;
            // Without a checkpoint, the result depends only on the log.
            std::fs::remove_dir_all(data.join("state")).unwrap();
            truncate_log(&data, 500);
            if loses_vote {
                std::fs::write(data.join("log/vote"), "").unwrap();
            }
            assert!(node::collect(environment, world.backend(), &data).await.is_err());
            let error = world.try_start("a", &[1], None).await.err();
            assert!(matches!(error, Some(StartError::LogDamaged(_))), "{error:?}");

            let survivor = node::salvage(environment, world.backend(), &data).await.unwrap();
            assert!(survivor.is_damaged && !files(&data, "before-recovery").is_empty());
            let repeated = node::salvage(environment, world.backend(), &data).await.unwrap();
            assert_eq!(
                (repeated.is_damaged, repeated.last, repeated.committed),
                (true, survivor.last, survivor.committed)
            );
            assert!(
                world.try_start("a", &[1], None).await.is_err(),
                "the recovery is not applied yet"
            );
            let how = machine::Recover {
                survivor: survivor.node,
                dead: Default::default(),
                held: survivor.last.0,
                committed: survivor.committed,
                reason: "a test".into(),
            };
            node::recover(
                environment,
                world.backend(),
                &data,
                crate::recovery::planned_log(&survivor),
                how,
            )
            .await
            .unwrap();
            let a = world.start("a", &[1], None).await;
            let kept: u64 = world.add(&[&a], 0).await.parse().unwrap();
            assert!((20..30).contains(&kept), "{kept}");
            stop(a).await;
        });
    }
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

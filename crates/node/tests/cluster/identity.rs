//! Startup of a node that has lost part of its data directory.

use std::path::Path;

use environment::timeout;
use machine::{ClusterId, Consistency, Level, NodeId};
use node::StartError;
use store::format::identity::{self, IDENTITY_FILE, StoredIdentity};

use crate::simulation::simulate;
use crate::world::{ITSELF, WAIT_TIMEOUT, World, stop, total};

fn remove(data: &Path, parts: &[&str]) {
    for entry in std::fs::read_dir(data).expect("a directory") {
        let path = entry.expect("an entry").path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if !parts.iter().any(|part| name.starts_with(part)) {
            continue;
        }
        if path.is_dir() {
            std::fs::remove_dir_all(&path).expect("it can be removed")
        } else {
            std::fs::remove_file(&path).expect("it can be removed")
        }
    }
}

/// Deletes the log segments, as an operator might who mistakes them for diagnostic logs.
fn remove_segments(data: &Path) {
    for entry in std::fs::read_dir(data.join("log")).expect("a log") {
        let path = entry.expect("an entry").path();
        if path.extension().is_some_and(|extension| extension == "log") {
            std::fs::remove_file(path).expect("it can be removed");
        }
    }
}

async fn start_error(world: &World, name: &str) -> StartError {
    let started = world.try_start(name, &[1], None).await;
    started.err().expect("it does not start")
}

/// Asserts that the node does not start because its log is missing, and that the error suggests each of `remedies`.
async fn assert_log_missing(world: &World, name: &str, remedies: &[&str]) {
    let error = start_error(world, name).await;
    assert!(
        matches!(&error, StartError::LogDamaged(text) if remedies.iter().all(|remedy| text.contains(remedy))),
        "{error:?}"
    );
}

#[test]
fn voter_without_vote_gets_new_id() {
    simulate(async {
        let world = World::new().on_disk();
        let [a, b, mut c] = world.three(5).await;
        let everything = ["log", "state", "streams", "snapshots"];
        for parts in [&everything[..], &["log"], &["log", "state"]] {
            let former = c.cluster.status().node;
            stop(c).await;
            remove(&world.data("c"), parts);
            c = world.start("c", &[1], None).await;
            world.settled(&[&a, &b, &c]).await;
            assert_eq!(total(&c, Consistency::Linearizable).await.1, "5");
            let node = c.cluster.status().node;
            assert!(node > former);
            world
                .until(&a, "the replacement", |_, catalog| {
                    catalog.voters.contains(&node) && !catalog.cluster.nodes.contains_key(&former)
                })
                .await;
            world
                .wait_for("the end of the rejoin", || {
                    !world.exists(&world.data("c").join("rejoin"))
                })
                .await;
        }
        // The vote is intact, so the node keeps its id.
        let node = c.cluster.status().node;
        stop(c).await;
        remove(&world.data("c"), &["state", "snapshots"]);
        remove_segments(&world.data("c"));
        let c = world.start("c", &[1], None).await;
        world.settled(&[&a, &b, &c]).await;
        assert_eq!(c.cluster.status().node, node);
        for member in [a, b, c] {
            stop(member).await;
        }
    });
}

#[test]
fn derived_data_is_rebuilt_despite_purged_log() {
    simulate(async {
        let mut world = World::new().on_disk();
        world.maintenance.snapshot_log_bytes = 1;
        world.maintenance.log_keep_entries = 0;
        let [a, b, mut c] = world.three(100).await;
        let log = c.node.log();
        let purged = timeout(&world.environment, WAIT_TIMEOUT, async {
            while log.purged().is_none() {
                world.add(&[&a, &b, &c], 0).await;
            }
        });
        purged.await.expect("the log is purged");
        drop(log);
        for parts in [&["snapshots"][..], &["state"], &["state", "snapshots", "streams"]] {
            stop(c).await;
            remove(&world.data("c"), parts);
            c = world.start("c", &[1], None).await;
            c = world.catch_up("c", c, &[&a, &b]).await;
        }
        for member in [a, b, c] {
            stop(member).await;
        }
    });
}

#[test]
fn founder_without_data_does_not_bootstrap_again() {
    simulate(async {
        let world = World::new().on_disk();
        let a = world.start("a", &[1], None).await;
        let change = world.plan(&[&a], 1).await;
        world.switched(&a, change).await;
        world.add(&[&a], 1).await;
        stop(a).await;
        remove(&world.data("a"), &["state"]);
        let a = world.start("a", &[1], None).await;
        assert_eq!(world.add(&[&a], 1).await, "2", "the state is rebuilt from the log");
        stop(a).await;

        remove(&world.data("a"), &["state"]);
        remove_segments(&world.data("a"));
        assert_log_missing(&world, "a", &["seachange restore"]).await;
        remove(&world.data("a"), &["log", "notes", "lock"]);
        assert_log_missing(&world, "a", &["seachange restore"]).await;
    });
}

#[test]
fn log_without_identity_is_rejected_and_preserved() {
    simulate(async {
        let world = World::new().on_disk();
        let a = world.start("a", &[1], None).await;
        stop(a).await;
        let file = world.data("a").join(IDENTITY_FILE);
        let bytes = std::fs::read(&file).expect("an identity");
        std::fs::remove_file(&file).expect("it can be removed");
        let error = start_error(&world, "a").await;
        assert!(matches!(error, StartError::IdentityMissing(_)), "{error:?}");
        std::fs::write(&file, bytes).expect("it can be written");
        stop(world.start("a", &[1], None).await).await;
    });
}

#[test]
fn interrupted_restore_does_not_start() {
    simulate(async {
        for left in [node::RESTORE_STAGING, "state"] {
            let world = World::new().on_disk();
            std::fs::create_dir_all(world.data("a").join(left)).expect("a directory");
            let text = start_error(&world, "a").await.to_string();
            assert!(text.contains("restore"), "{text}");
            assert!(!world.exists(&world.data("a").join(IDENTITY_FILE)));
        }
    });
}

#[test]
fn interrupted_first_start_is_retried() {
    simulate(async {
        let world = World::new().on_disk();
        let disk = &*world.environment.disk;
        let owner = |cluster, node| store::log::Identity {
            cluster: ClusterId(cluster),
            node: NodeId(node),
        };
        let unfinished = |cluster| StoredIdentity {
            cluster: ClusterId(cluster),
            node: NodeId(0),
            nonce: 9,
            level: Level(1),
        };
        let first = world.start("first", &[1], None).await;
        // Interrupt the first start after each step: with a provisional identity, and with a log, which may be from a
        // different attempt.
        for (name, cluster, log, join) in [
            ("asked", 0, None, None),
            ("founding", 7, None, None),
            ("founded", 7, Some(owner(7, 1)), None),
            ("joined", 0, Some(owner(7, 3)), Some(&*first.peer)),
            ("founds after all", 0, Some(owner(7, 3)), None),
        ] {
            let data = world.data(name);
            std::fs::create_dir_all(&data).expect("a directory");
            identity::write(disk, &data, &unfinished(cluster)).expect("it can be written");
            if let Some(owner) = log {
                store::log::begin(disk, &data.join("log"), owner).expect("a log");
            }
            let node = world.start(name, &[1], join).await;
            if cluster != 0 {
                assert_eq!(node.cluster.status().cluster, ClusterId(cluster), "{name}");
            }
            stop(node).await;
            stop(world.start(name, &[1], join).await).await;
        }
        stop(first).await;
    });
}

#[test]
fn joining_self_fails_only_on_first_start() {
    simulate(async {
        let world = World::new();
        let started = world.try_start("a", &[1], Some(ITSELF)).await;
        let error = started.err();
        assert!(matches!(error, Some(StartError::JoinsItself(_))), "{error:?}");
        // Without `--join`, the same directory bootstraps a cluster. After that, a `--join` that names the node itself is
        // harmless.
        stop(world.start("a", &[1], None).await).await;
        stop(world.start("a", &[1], Some(ITSELF)).await).await;
    });
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("a directory");
    for entry in std::fs::read_dir(from).expect("a directory") {
        let (from, to) = entry
            .map(|entry| (entry.path(), to.join(entry.file_name())))
            .expect("an entry");
        if from.is_dir() {
            copy(&from, &to);
        } else {
            std::fs::copy(from, to).expect("a copy");
        }
    }
}

#[test]
fn duplicate_node_is_rejected_or_reported() {
    simulate(async {
        let world = World::new().on_disk();
        let [a, b, c] = world.three(3).await;
        stop(c).await;
        copy(&world.data("c"), &world.data("copy"));
        let c = world.start("c", &[1], None).await;
        let error = world.try_start("copy", &[1], None).await.err();
        assert!(
            matches!(&error, Some(StartError::RunsElsewhere { address, .. }) if *address == c.peer),
            "{error:?}"
        );

        // The copy cannot be detected while the original is stopped.
        stop(c).await;
        let copy = world.start("copy", &[1], None).await;
        world
            .until(&copy, "a leader", |status, _| status.leader.is_some())
            .await;
        let c = world.start("c", &[1], None).await;
        for member in [&a, &b] {
            world
                .until(member, "a report", |status, _| {
                    let both = |problem: &machine::Problem| {
                        problem.kind == machine::ProblemKind::DuplicateNode
                            && problem.message.contains(&c.peer)
                            && problem.message.contains(&copy.peer)
                    };
                    status.problems.iter().any(both)
                })
                .await;
        }
        stop(copy).await;
        for member in [&a, &b] {
            world
                .until(member, "the report to clear", |status, _| status.problems.is_empty())
                .await;
        }
        for member in [a, b, c] {
            stop(member).await;
        }
    });
}

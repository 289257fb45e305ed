//! Members that join, leave, restart or run different binaries.

use std::collections::BTreeSet;
use std::time::Duration;

use environment::timeout;
use machine::{Body, Catalog, Consistency, Decision, PlanMembers, Role, Status, change};

use crate::simulation::simulate;
use crate::world::{WAIT_TIMEOUT, World, stop, total};

#[test]
fn joined_nodes_catch_up_and_agree() {
    simulate(async {
        let world = World::new();
        let a = world.start("a", &[1], None).await;
        let change = world.plan(&[&a], 1).await;
        world.switched(&a, change).await;
        for add in 1..=10 {
            world.add(&[&a], add).await;
        }
        let b = world.start("b", &[1], Some(&a.peer)).await;
        let c = world.start("c", &[1], Some(&b.peer)).await;
        world.voters(&a, 3).await;
        assert_eq!(world.add(&[&a, &b, &c], 5).await, "60");
        for member in [&a, &b, &c] {
            assert_eq!(
                total(member, Consistency::Linearizable).await.1,
                "60",
                "every node serves the latest value"
            );
        }
        world.settled(&[&a, &b, &c]).await;
        for member in [a, b, c] {
            member.node.shutdown().await;
        }
    });
}

#[test]
fn restarted_node_catches_up() {
    simulate(async {
        let world = World::new();
        let a = world.start("a", &[1], None).await;
        let b = world.start("b", &[1], Some(&a.peer)).await;
        let c = world.start("c", &[1], Some(&a.peer)).await;
        world.voters(&a, 3).await;
        let change = world.plan(&[&a, &b, &c], 1).await;
        world.switched(&c, change).await;
        world.add(&[&a, &b, &c], 1).await;
        // The leader announces its shutdown.
        a.node.prepare_to_stop().await;
        world
            .until(&b, "another leader", |status, _| {
                status.leader.is_some_and(|leader| leader.0 != 1)
            })
            .await;
        a.node.shutdown().await;
        assert_eq!(world.add(&[&b, &c], 2).await, "3");
        // The node restarts at a different address, and announces it to the other members.
        world.change_address("a");
        let a = world.start("a", &[1], None).await;
        world.settled(&[&a, &b, &c]).await;
        assert_eq!(total(&a, Consistency::Linearizable).await.1, "3");
        let moved = a.peer.clone();
        world
            .until(&c, "the new address", |_, catalog| {
                catalog.cluster.nodes.values().any(|node| node.peer_address == moved)
            })
            .await;
        for member in [a, b, c] {
            member.node.shutdown().await;
        }
    });
}

/// The restarted node cannot be elected because it missed entries, and registering its new address requires its own
/// vote. The remaining node must therefore contact it at the address that it announces.
#[test]
fn node_at_new_address_restores_quorum() {
    simulate(async {
        let world = World::new();
        let [a, b, c] = world.three(1).await;
        let left = c.peer.clone();
        stop(c).await;
        assert_eq!(world.add(&[&a, &b], 1).await, "2");
        stop(b).await;
        world.change_address("c");
        let c = world.start("c", &[1], None).await;
        assert_ne!(c.peer, left);
        assert_eq!(world.add(&[&a, &c], 1).await, "3");
        world.settled(&[&a, &c]).await;
        for member in [a, c] {
            stop(member).await;
        }
    });
}

#[test]
fn change_reports_voter_that_blocks_it() {
    simulate(async {
        let world = World::new();
        let a = world.start("a", &[1, 2], None).await;
        let b = world.start("b", &[1], Some(&a.peer)).await;
        let c = world.start("c", &[1, 2], Some(&a.peer)).await;
        world.voters(&a, 3).await;
        let members = [&a, &b, &c];
        let installed = world.plan(&members, 1).await;
        world.switched(&a, installed).await;
        let change = world.plan(&members, 2).await;
        let failed = |catalog: &Catalog| {
            let report = change::report(catalog, change, machine::TimeMs(0));
            report.blockers.iter().any(|blocker| {
                matches!(&blocker.kind, machine::BlockerKind::NodeFailure { node, version, .. }
                        if node.name == "b" && *version == machine::Version(2))
            })
        };
        world.until(&a, "the reason", |_, catalog| failed(catalog)).await;
        assert_eq!(world.add(&members, 1).await, "1", "version 1 remains active");
        // Restart the node with a binary that includes version 2.
        b.node.shutdown().await;
        let b = world.start("b", &[1, 2], None).await;
        world.switched(&a, change).await;
        assert_eq!(world.add(&[&a, &b, &c], 1).await, "3", "version 2 adds twice");
        world.settled(&[&a, &b, &c]).await;
        for member in [a, b, c] {
            member.node.shutdown().await;
        }
    });
}

#[test]
fn node_parks_until_it_has_active_version() {
    simulate(async {
        let world = World::new();
        let a = world.start("a", &[1, 2], None).await;
        let b = world.start("b", &[1, 2], Some(&a.peer)).await;
        world.voters(&a, 2).await;
        for version in [1, 2] {
            let change = world.plan(&[&a, &b], version).await;
            world.switched(&a, change).await;
            world.switched(&b, change).await;
            world.add(&[&a, &b], 1).await;
        }
        // A binary without version 2 joins: it replicates, votes, and applies what it can.
        let c = world.start("c", &[1], Some(&a.peer)).await;
        let reason = |status: &Status| status.parked.as_ref().is_some_and(|reason| reason.contains('2'));
        world
            .until(&c, "the parked node's reason", |status, _| reason(status))
            .await;
        world.voters(&a, 3).await;
        assert_eq!(world.add(&[&a, &b], 1).await, "5", "the other nodes keep serving");
        let parked_at = c.cluster.status().applied;
        world
            .until(&c, "replication", |status, _| status.last > parked_at)
            .await;
        assert_eq!(
            total(&c, Consistency::Stale).await.1,
            "1",
            "nothing was skipped or guessed"
        );
        c.node.shutdown().await;
        let c = world.start("c", &[1, 2], None).await;
        world.settled(&[&a, &b, &c]).await;
        assert_eq!(total(&c, Consistency::Linearizable).await.1, "5");
        for member in [a, b, c] {
            member.node.shutdown().await;
        }
    });
}

#[test]
fn garbage_on_peer_port_is_harmless() {
    simulate(async {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let world = World::new();
        let a = world.start("a", &[1], None).await;
        world
            .until(&a, "a leader", |status, catalog| {
                status.role == Role::Leader && catalog.cluster.nodes.len() == 1
            })
            .await;
        for garbage in [
            &b"GET / HTTP/1.1\r\n\r\n"[..],
            b"SEAPEER1\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff",
            b"",
            b"SEAPEER1",
        ] {
            let mut stream = world.environment.network.connect(&a.peer).await.expect("a connection");
            stream.write_all(garbage).await.expect("it is sent");
            stream.shutdown().await.expect("it is all");
            let mut reply = Vec::new();
            // The connection must close, either cleanly or with an error.
            timeout(&world.environment, WAIT_TIMEOUT, stream.read_to_end(&mut reply))
                .await
                .expect("the node closes")
                .ok();
        }
        let change = world.plan(&[&a], 1).await;
        world.switched(&a, change).await;
        assert_eq!(world.add(&[&a], 7).await, "7");
        a.node.shutdown().await;
    });
}

#[test]
fn relocated_members_reconnect_through_one_seed() {
    simulate(async {
        let world = World::new();
        let [a, b, c] = world.three(3).await;
        let d = world.start("d", &[1], Some(&a.peer)).await;
        let e = world.start("e", &[1], Some(&a.peer)).await;
        world.voters(&a, 5).await;
        let names = ["a", "b", "c", "d", "e"];
        for member in [a, b, c, d, e] {
            stop(member).await;
        }
        names.iter().for_each(|name| world.change_address(name));
        // Each node is given the address of only one member. Three of the five must find each other to elect a leader.
        let b = world.start("b", &[1], None).await;
        let mut members = vec![];
        for name in ["a", "c", "d", "e"] {
            members.push(world.start(name, &[1], Some(&b.peer)).await);
        }
        members.push(b);
        let all: Vec<_> = members.iter().collect();
        assert_eq!(world.add(&all, 1).await, "4");
        world.settled(&all).await;
        for member in members {
            stop(member).await;
        }
    });
}

#[test]
fn replaced_node_cannot_rejoin() {
    simulate(async {
        let world = World::new();
        let [a, b, c] = world.three(1).await;
        let lost = c.cluster.status().node;
        stop(c).await;
        let d = world.start("d", &[1], Some(&a.peer)).await;
        world.voters(&a, 4).await;
        let members = [&a, &b, &d];
        let voters: BTreeSet<_> = members.map(|member| member.cluster.status().node).into();
        let plan = PlanMembers {
            before: a.cluster.catalog().voters.clone(),
            voters: voters.clone(),
            degrade: false,
            reason: "its disk is gone".into(),
            ..PlanMembers::default()
        };
        let planned = timeout(&world.environment, WAIT_TIMEOUT, async {
            // The leader detects that a member is up or down only after a few heartbeats.
            while let Decision::Refused { code, reason } =
                world.propose(&members, Body::PlanMembers(plan.clone())).await
            {
                assert_eq!(code, "members_degrade", "{reason}");
                world.environment.sleep(Duration::from_millis(20)).await;
            }
        });
        planned.await.expect("it is planned");
        for member in members {
            let is_done = |_: &Status, catalog: &Catalog| catalog.voters == voters && catalog.was_removed(lost);
            world.until(member, "the new voters", is_done).await;
        }
        assert_eq!(world.add(&members, 5).await, "6");
        // The removed node cannot rejoin with its old data directory.
        let c = world.start("c", &[1], None).await;
        assert_eq!(world.add(&members, 1).await, "7");
        let status = c.cluster.status();
        assert!(status.last < a.cluster.status().last, "{status:?}");
        // A leader that is being removed transfers leadership first.
        let leader = a.cluster.status().leader.expect("one leads");
        let left: BTreeSet<_> = voters.iter().copied().filter(|node| *node != leader).collect();
        let plan = |degrade| {
            Body::PlanMembers(PlanMembers {
                before: voters.clone(),
                voters: left.clone(),
                degrade,
                reason: String::new(),
                ..PlanMembers::default()
            })
        };
        let refused = world.propose(&members, plan(false)).await;
        assert!(
            matches!(
                &refused,
                Decision::Refused {
                    code: "members_degrade",
                    ..
                }
            ),
            "{refused:?}"
        );
        world.propose(&members, plan(true)).await;
        for member in members
            .iter()
            .filter(|member| left.contains(&member.cluster.status().node))
        {
            world.voters(member, 2).await;
        }
        assert_eq!(world.add(&members, 1).await, "8");
        for member in [a, b, c, d] {
            member.node.shutdown().await;
        }
    });
}

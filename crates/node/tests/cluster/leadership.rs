//! Leadership transfer to a requested member, and away from a drained member.

use std::time::Duration;

use machine::{Body, Decision, MemberUpdate, NodeId, UpdateMember};

use crate::simulation::simulate;
use crate::world::{Member, World, stop};

async fn update_member(world: &World, members: &[&Member], node: NodeId, what: MemberUpdate) {
    let noted = world
        .propose(members, Body::UpdateMember(UpdateMember { node, update: what }))
        .await;
    assert!(matches!(noted, Decision::Done { .. }), "{noted:?}");
}

#[test]
fn leadership_follows_requests_and_drains() {
    simulate(async {
        let world = World::new();
        let members = world.three(1).await;
        let all: Vec<&Member> = members.iter().collect();
        for wanted in [1, 2, 0] {
            let node = members[wanted].cluster.status().node;
            update_member(&world, &all, node, MemberUpdate::Lead).await;
            for member in &members {
                world
                    .until(member, "the requested leader", |status, _| status.leader == Some(node))
                    .await;
            }
        }
        let drained = members[0].cluster.status().node;
        update_member(&world, &all, drained, MemberUpdate::Drained { is: true }).await;
        for member in &members {
            let leads = |leader| leader != drained;
            world
                .until(member, "another leader", |status, _| status.leader.is_some_and(leads))
                .await;
        }
        assert_eq!(world.add(&all, 1).await, "2");
        // A restart clears the drained flag.
        let [a, b, c] = members;
        stop(a).await;
        let a = world.start("a", &[1], None).await;
        world
            .until(&b, "the drained flag to clear", |_, catalog| {
                !catalog.is_drained(drained)
            })
            .await;
        for member in [a, b, c] {
            stop(member).await;
        }
    });
}

#[test]
fn learner_joins_without_vote_via_any_member() {
    simulate(async {
        let world = World::new();
        let [a, b, c] = world.three(1).await;
        for (name, member) in [("learner-d", &a), ("learner-e", &b), ("learner-f", &c)] {
            let learner = world.start(name, &[1], Some(&member.peer)).await;
            let node = learner.cluster.status().node;
            world.settled(&[&a, &b, &c, &learner]).await;
            let follows = |_: &machine::Status, catalog: &machine::Catalog| catalog.learners.contains(&node);
            world.until(&a, "the learner", follows).await;
            assert!(a.cluster.catalog().member_attributes(node).learner);
            stop(learner).await;
        }
        world.voters(&a, 3).await;
        for member in [a, b, c] {
            stop(member).await;
        }
    });
}

#[test]
fn listed_voters_survive_a_leader_crash() {
    simulate(async {
        let mut world = World::new();
        // Cancelling this group crashes the first node.
        let tasks = node::task_group(world.environment.clone());
        let environment = std::mem::replace(&mut world.environment, tasks.environment());
        let a = world.start("a", &[1], None).await;
        world.environment = environment;
        let b = world.start("b", &[1], Some(&a.peer)).await;
        let crash = async {
            let voters = || a.cluster.status().members.iter().filter(|member| member.voter).count();
            while voters() < 3 {
                world.environment.sleep(Duration::from_micros(100)).await;
            }
            tasks.cancel();
        };
        let (c, ()) = futures::join!(world.start("c", &[1], Some(&a.peer)), crash);
        let session = world.propose(&[&b, &c], Body::OpenSession).await;
        assert!(matches!(session, Decision::SessionOpened { .. }), "{session:?}");
    });
}

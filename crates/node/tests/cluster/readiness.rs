//! Readiness, drains and replacements never lead an operator to stop a node that the quorum needs.

use std::time::Duration;

use environment::timeout;
use machine::{Body, Catalog, Decision, Index, MemberUpdate, NotReady, Stage, Status, UpdateMember};

use crate::simulation::simulate;
use crate::world::{Member, WAIT_TIMEOUT, World, stop};

/// Waits until the member's readiness check gives the expected result: success, or a reason that contains the given text.
async fn await_readiness(world: &World, member: &Member, expected: Result<(), fn(&NotReady) -> bool>) {
    let mut last = None;
    let waited = timeout(&world.environment, WAIT_TIMEOUT, async {
        loop {
            match (last.insert(member.cluster.readiness().await), expected) {
                (Ok(()), Ok(())) => return,
                (Err(reason), Err(is_expected)) if is_expected(reason) => return,
                _ => world.environment.sleep(Duration::from_millis(10)).await,
            }
        }
    });
    assert!(waited.await.is_ok(), "unexpected readiness: {last:?}");
}

/// Returns whether the drain was accepted.
async fn drain(world: &World, members: &[&Member], member: &Member) -> bool {
    let note = UpdateMember {
        node: member.cluster.status().node,
        update: MemberUpdate::Drained { is: true },
    };
    match world.propose(members, Body::UpdateMember(note)).await {
        Decision::Done { .. } => true,
        Decision::Refused {
            code: "members_degrade",
            ..
        } => false,
        other => panic!("{other:?}"),
    }
}

/// Stops a member and deletes its data.
async fn lose(world: &World, name: &str, member: Member) {
    stop(member).await;
    world.environment.disk.remove_dir_all(&world.data(name)).unwrap();
}

async fn stop_all(members: impl IntoIterator<Item = Member>) {
    for member in members {
        stop(member).await;
    }
}

#[test]
fn replacement_is_unready_but_learner_is_ready() {
    simulate(async {
        let world = World::new();
        let [a, b, c] = world.three(1).await;
        let learner = world.start("learner", &[1], Some(&a.peer)).await;
        await_readiness(&world, &learner, Ok(())).await;
        lose(&world, "c", c).await;
        // At a different address, the replacement waits in case the old node returns.
        world.change_address("c");
        let c = world.start("c", &[1], Some(&a.peer)).await;
        await_readiness(&world, &c, Err(|reason| matches!(reason, NotReady::NotVoter(_)))).await;
        assert!(!drain(&world, &[&a, &b], &b).await);
        assert!(drain(&world, &[&a, &b], &learner).await);
        stop_all([a, b, c, learner]).await;
    });
}

#[test]
fn lost_node_with_default_name_is_replaced() {
    simulate(async {
        let world = World::new();
        let [a, b, c] = world.three(1).await;
        let lost = a.cluster.status().node;
        lose(&world, "a", a).await;
        // Without the application it parks at the first command, before it has applied its own registration.
        let a = world.start("a", &[], Some(&b.peer)).await;
        let new = a.cluster.status().node;
        let votes = |_: &Status, catalog: &Catalog| catalog.voters.contains(&new) && catalog.members_change().is_none();
        world.until(&b, "the replacement's vote", votes).await;
        let catalog = b.cluster.catalog();
        assert!(
            catalog.voters.len() == 3 && catalog.was_removed(lost),
            "{:?}",
            catalog.voters
        );
        assert!(a.cluster.readiness().await.is_err(), "it has not replayed the log");
        stop(a).await;
        let a = world.start("a", &[1], None).await;
        await_readiness(&world, &a, Ok(())).await;
        stop_all([a, b, c]).await;
    });
}

#[test]
fn only_one_concurrent_drain_succeeds() {
    simulate(async {
        let world = World::new();
        let members = world.three(1).await;
        let all: Vec<&Member> = members.iter().collect();
        let drains = futures::future::join_all(members.iter().map(|member| drain(&world, &all, member))).await;
        assert_eq!(drains.iter().filter(|accepted| **accepted).count(), 1, "{drains:?}");
        stop_all(members).await;
    });
}

#[test]
fn rebuilt_voter_does_not_count_until_it_votes() {
    simulate(async {
        let world = World::new();
        let [a, b, c] = world.three(1).await;
        let lifecycle = c.node.maintenance().lifecycle().clone();
        lifecycle
            .update_metadata(|metadata| metadata.votes_from = Some(Index(1_000_000)))
            .unwrap();
        let lost_entries = |reason: &NotReady| {
            matches!(
                reason,
                NotReady::LostEntries {
                    until: Index(1_000_000)
                }
            )
        };
        await_readiness(&world, &c, Err(lost_entries)).await;
        assert!(!drain(&world, &[&a, &b, &c], &b).await);
        lifecycle
            .update_metadata(|metadata| metadata.votes_from = Some(Index(1)))
            .unwrap();
        await_readiness(&world, &c, Ok(())).await;
        assert!(drain(&world, &[&a, &b, &c], &b).await);
        stop_all([a, b, c]).await;
    });
}

#[test]
fn readiness_requires_only_the_active_version() {
    simulate(async {
        let world = World::new();
        let a = world.start("a", &[1], None).await;
        world.switched(&a, world.plan(&[&a], 1).await).await;
        // The node lacks version 2, so the upgrade stays in preparation.
        let upgrade = world.plan(&[&a], 2).await;
        await_readiness(&world, &a, Ok(())).await;
        assert_eq!(a.cluster.catalog().changes[&upgrade].stage, Stage::Preparing);
        stop(a).await;
        // There is no command to replay, so the node does not park.
        let a = world.start("a", &[], None).await;
        let lacks_code =
            |reason: &NotReady| matches!(reason, NotReady::CodeMissing(text) if text.contains("version 1 of adder"));
        await_readiness(&world, &a, Err(lacks_code)).await;
        assert_eq!(a.cluster.status().parked, None);
        stop(a).await;
    });
}

#[test]
fn nodes_that_differ_are_not_ready() {
    simulate(async {
        let world = World::new();
        let a = world.start("a", &[1], None).await;
        let b = world.start_divergent("b", &a.peer).await;
        world.voters(&a, 2).await;
        world.switched(&a, world.plan(&[&a, &b], 1).await).await;
        await_readiness(&world, &b, Ok(())).await;
        world.add(&[&a, &b], 1).await;
        world.propose(&[&a, &b], Body::MarkDigest).await;
        for member in [&a, &b] {
            await_readiness(&world, member, Err(|reason| matches!(reason, NotReady::Diverged(_)))).await;
        }
        stop_all([a, b]).await;
    });
}

//! Safeguards that block or automatically revert a change.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use machine::{
    BlockerKind, Body, Catalog, ChangeId, ChangeStep, Code, Decision, Manifest, PlanApplication, PlanWithSafeguards,
    RehearsalPlan, Role, Safeguards, Shape, Stage, Step, TimeMs, Version, change,
};

use crate::simulation::simulate;
use crate::world::{Member, SkewedClock, World, manifest};

pub async fn planned(world: &World, members: &[&Member], manifest: Manifest, safeguards: Safeguards) -> ChangeId {
    let body = Body::PlanWithSafeguards(PlanWithSafeguards {
        plan: PlanApplication {
            manifest,
            code: Code::Native,
            finalize: false,
        },
        safeguards,
    });
    match world.propose(members, body).await {
        Decision::Planned(change) => change,
        other => panic!("not planned: {other:?}"),
    }
}

#[test]
fn unconfirmed_change_reverts_on_idle_cluster() {
    simulate(async {
        let world = World::new();
        let a = world.start("a", &[1, 2], None).await;
        let b = world.start("b", &[1, 2], Some(&a.peer)).await;
        let c = world.start("c", &[1, 2], Some(&a.peer)).await;
        world.voters(&a, 3).await;
        let all = [&a, &b, &c];
        let installed = world.plan(&all, 1).await;
        world.switched(&a, installed).await;
        let confirmed = Safeguards {
            confirm_within_ms: Some(300),
            ..Safeguards::default()
        };
        let change = planned(&world, &all, manifest(2), confirmed).await;
        for member in all {
            let reverted = |catalog: &Catalog| {
                catalog
                    .changes
                    .get(&change)
                    .is_some_and(|it| it.stage == Stage::Reverted)
            };
            world.until(member, "the revert", |_, catalog| reverted(catalog)).await;
            let in_force = member
                .cluster
                .catalog()
                .active_version("adder")
                .map(|it| it.manifest.version.0);
            assert_eq!(in_force, Some(1));
        }
        world.settled(&all).await;
        for member in [a, b, c] {
            member.node.shutdown().await;
        }
    });
}

/// Waits until the change has a blocker whose message contains `by`, and returns its kind.
async fn blocked(world: &World, member: &Member, change: ChangeId, by: &str) -> BlockerKind {
    let blocker = |catalog: &Catalog| {
        let blockers = change::report(catalog, change, TimeMs(0)).blockers.into_iter();
        blockers
            .map(|blocker| blocker.kind)
            .find(|kind| kind.to_string().contains(by))
    };
    world.until(member, by, |_, catalog| blocker(catalog).is_some()).await;
    blocker(&member.cluster.catalog()).expect("the change is still blocked")
}

#[test]
fn panicking_version_is_blocked_before_switch() {
    simulate(async {
        let world = World::new();
        let a = world.start_poisoned_later("a", None).await;
        let b = world.start_poisoned_later("b", Some(&a.peer)).await;
        let c = world.start_poisoned_later("c", Some(&a.peer)).await;
        world.voters(&a, 3).await;
        let all = [&a, &b, &c];
        let installed = world.plan(&all, 1).await;
        world.switched(&a, installed).await;
        let rehearsed = Safeguards {
            rehearse: Some(RehearsalPlan {
                commands: 1_000_000,
                for_ms: 0,
                one_in: 1,
                differences_max: 0,
                expected: Vec::new(),
            }),
            ..Safeguards::default()
        };
        let change = planned(&world, &all, manifest(2), rehearsed).await;
        world
            .until(&a, "a window", |_, catalog| {
                catalog.rehearsals.get(&change).is_some_and(|it| it.open.is_some())
            })
            .await;
        assert_eq!(world.add(&all, 666).await, "666");
        let blocker = blocked(&world, &a, change, "could not be rehearsed on this node: a panic: ").await;
        assert!(
            matches!(
                blocker,
                BlockerKind::NodeFailure {
                    version: Version(2),
                    ..
                }
            ),
            "{blocker:?}"
        );
        assert_eq!(world.add(&all, 1).await, "667");
        world.settled(&all).await;
        let abort = ChangeStep {
            change,
            step: Step::Abort,
            reason: String::new(),
        };
        world.propose(&all, Body::ChangeStep(abort)).await;

        // A panic during data verification also blocks the change.
        let mut reshaped = manifest(2);
        reshaped.tables[0].shape = Shape(2);
        reshaped.tables[0].converts = vec![Shape(1)];
        let examined = Safeguards {
            verify_data: true,
            // The row check would run the panicking native code in apply.
            skip_scan: true,
            ..Safeguards::default()
        };
        let change = planned(&world, &all, reshaped, examined).await;
        blocked(&world, &a, change, "rows could not be verified on this node: a panic: ").await;
        assert_eq!(world.add(&all, 1).await, "668");
        for member in [a, b, c] {
            member.node.shutdown().await;
        }
    });
}

#[test]
fn leader_clock_skew_does_not_expire_deadline() {
    simulate(async {
        let mut world = World::new();
        let clock = world.environment.clock.clone();
        let ahead = [(); 3].map(|()| Arc::new(AtomicU64::new(0)));
        let mut members = Vec::<Member>::new();
        for (name, ms) in ["a", "b", "c"].into_iter().zip(&ahead) {
            world.environment.clock = Arc::new(SkewedClock {
                clock: clock.clone(),
                ms: ms.clone(),
            });
            let first = members.first().map(|first| first.peer.clone());
            members.push(world.start(name, &[1, 2], first.as_deref()).await);
        }
        let all: Vec<&Member> = members.iter().collect();
        world.voters(all[0], 3).await;
        let installed = world.plan(&all, 1).await;
        world.switched(all[0], installed).await;

        for (member, ms) in all.iter().zip(&ahead) {
            if member.cluster.status().role == Role::Leader {
                ms.store(3_600_000, Ordering::Relaxed);
            }
        }
        let confirmed = Safeguards {
            confirm_within_ms: Some(600_000),
            ..Safeguards::default()
        };
        let change = planned(&world, &all, manifest(2), confirmed).await;
        world.switched(all[0], change).await;
        world.add(&all, 1).await;
        let known = all[0].cluster.catalog().changes[&change].clone();
        assert_eq!(known.stage, Stage::Switched);
        for event in known.history {
            assert!(event.time.0 < clock.wall_ms() + 600_000, "{event:?}");
        }
        for member in members {
            member.node.shutdown().await;
        }
    });
}

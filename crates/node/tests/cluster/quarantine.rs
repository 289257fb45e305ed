//! An entry that crashes the server itself must not crash-loop the node.

use machine::{
    Body, Consistency, Decision, FailureCode, IdempotencyKey, Index, Outcome, Request, Sequence, SkipEntry, SubmitError,
};
use node::ExitReason;
use node::replay::Proof;

use crate::replay::{open, proofs, run};
use crate::simulation::simulate;
use crate::world::{Member, WAIT_TIMEOUT, World, registry, stop, total};

async fn stopped(world: &World, member: Member) -> String {
    let ending = environment::timeout(&world.environment, WAIT_TIMEOUT, member.node.ended()).await;
    let reason = match ending.expect("the node exits") {
        ExitReason::Stop(reason) | ExitReason::Removed(reason) => reason,
        ExitReason::Restart(reason) => panic!("unexpected restart: {reason}"),
    };
    stop(member).await;
    reason
}

/// Waits until the node has applied its whole log, and returns its total.
async fn total_at_the_end(world: &World, member: &Member) -> String {
    world
        .until(member, "the end of the log", |status, _| {
            status.leader.is_some() && status.applied == status.last
        })
        .await;
    total(member, Consistency::Linearizable).await.1
}

fn poison(claim: Option<IdempotencyKey>) -> Request {
    Request {
        caller: None,
        request_key: None,
        idempotency_key: claim,
        application: "adder".into(),
        command: "add".into(),
        version: 1,
        payload: "666".into(),
    }
}

#[test]
fn entry_that_crashes_twice_parks_node() {
    simulate(async {
        let world = World::new();
        let a = world.start_poisoned("a", None).await;
        let change = world.plan(&[&a], 1).await;
        world.switched(&a, change).await;
        assert_eq!(world.add(&[&a], 1).await, "1");
        let reply = a.cluster.submit(poison(None)).await;
        assert!(matches!(reply, Err(SubmitError::OutcomeUnknown(_))), "{reply:?}");
        let first = stopped(&world, a).await;
        assert!(first.contains("666"), "{first}");

        let again = world.start_poisoned("a", None).await;
        stopped(&world, again).await;

        let parked = world.start_poisoned("a", None).await;
        world
            .until(&parked, "parking", |status, _| status.parked.is_some())
            .await;
        let status = parked.cluster.status();
        let reason = status.parked.unwrap_or_default();
        assert!(
            ["2 times", "file fault", "seachange entry skip"]
                .iter()
                .all(|value| reason.contains(value)),
            "{reason}"
        );
        assert!(status.committed > status.applied, "the node keeps replicating");
        assert_eq!(total(&parked, Consistency::Stale).await.1, "1");
        stop(parked).await;

        // After the fault file is removed and the code is fixed, the node continues and writes no new fault file.
        let note = world.data("a").join("fault");
        world
            .environment
            .disk
            .remove_file(&note)
            .expect("the fault file exists");
        let fixed = world.start("a", &[1], None).await;
        assert_eq!(total_at_the_end(&world, &fixed).await, "667");
        assert!(!world.exists(&note));
        stop(fixed).await;
    });
}

#[test]
fn transient_fault_is_cleared_after_apply() {
    simulate(async {
        let world = World::new();
        let a = world.start_poisoned("a", None).await;
        let change = world.plan(&[&a], 1).await;
        world.switched(&a, change).await;
        let reply = a.cluster.submit(poison(None)).await;
        assert!(matches!(reply, Err(SubmitError::OutcomeUnknown(_))), "{reply:?}");
        stopped(&world, a).await;
        let note = world.data("a").join("fault");
        assert!(world.exists(&note));
        let fixed = world.start("a", &[1], None).await;
        assert_eq!(total_at_the_end(&world, &fixed).await, "666");
        assert!(!world.exists(&note));
        stop(fixed).await;
    });
}

/// Restarts the node after each crash until it parks at the failing entry.
async fn until_parked(world: &World, name: &str, mut member: Member) -> Member {
    loop {
        let stopped = {
            let parked = world.until(&member, "parking", |status, _| status.parked.is_some());
            let ended = member.node.ended();
            futures::pin_mut!(ended, parked);
            matches!(
                futures::future::select(ended, parked).await,
                futures::future::Either::Left(_)
            )
        };
        if !stopped {
            return member;
        }
        stop(member).await;
        member = world.start_poisoned(name, None).await;
    }
}

/// Proposes to skip `entry` on whichever node is the leader, and returns the decision. A parked leader periodically
/// transfers leadership, so unanswered proposals are retried.
async fn skip(world: &World, members: &[&Member], entry: Index) -> Decision {
    let body = Body::SkipEntry(SkipEntry {
        entry,
        reason: "it panics".into(),
    });
    let decided = environment::timeout(&world.environment, WAIT_TIMEOUT, async {
        loop {
            for member in members {
                match member.cluster.propose(body.clone()).await {
                    Ok(decision) => return decision,
                    Err(SubmitError::NotLeader { .. } | SubmitError::OutcomeUnknown(_)) => {}
                    Err(error) => panic!("{error}"),
                }
            }
            world.environment.sleep(std::time::Duration::from_millis(20)).await;
        }
    });
    decided.await.expect("a leader accepts the proposal")
}

/// Submits the poison command (666) to the leader, and returns its idempotency key.
async fn submit_poison(world: &World, members: &[&Member]) -> IdempotencyKey {
    let Decision::SessionOpened { session, .. } = world.propose(members, Body::OpenSession).await else {
        panic!("no session");
    };
    let idempotency_key = IdempotencyKey {
        session,
        sequence: Sequence(1),
        settled: Sequence(1),
    };
    for member in members {
        match member.cluster.submit(poison(Some(idempotency_key))).await {
            Err(SubmitError::OutcomeUnknown(_)) => return idempotency_key,
            Err(SubmitError::NotLeader { .. }) => {}
            other => panic!("{other:?}"),
        }
    }
    panic!("no leader");
}

fn skipped_outcome(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Failed(failure) if failure.code() == FailureCode::EntrySkipped
        && failure.to_string().contains("it panics"))
}

#[test]
fn poison_entry_is_skipped_everywhere_and_in_replay() {
    simulate(async {
        let world = World::new();
        let a = world.start_poisoned("a", None).await;
        let b = world.start_poisoned("b", Some(&a.peer)).await;
        let c = world.start_poisoned("c", Some(&a.peer)).await;
        world.voters(&a, 3).await;
        let change = world.plan(&[&a, &b, &c], 1).await;
        world.switched(&a, change).await;
        assert_eq!(world.add(&[&a, &b, &c], 1).await, "1");
        let idempotency_key = submit_poison(&world, &[&a, &b, &c]).await;
        let (a, b, c) = futures::join!(
            until_parked(&world, "a", a),
            until_parked(&world, "b", b),
            until_parked(&world, "c", c)
        );
        let all = [&a, &b, &c];
        let entry = a.cluster.status().applied.next();

        let ahead = skip(&world, &all, entry.next()).await;
        assert!(
            matches!(&ahead, Decision::Refused { code: "skip_refused", reason } if [entry, entry.next()].iter().all(|index| reason.contains(&format!("entry {index}")))),
            "{ahead:?}"
        );
        let decided = skip(&world, &all, entry).await;
        assert!(matches!(decided, Decision::Done { .. }), "{decided:?}");
        assert_eq!(world.add(&all, 1).await, "2");
        world.settled(&all).await;
        let catalog = c.cluster.catalog();
        let skipped = &catalog.skipped[&entry];
        assert_eq!((skipped.commands, skipped.reason.as_str()), (Some(1), "it panics"));

        // A retry gets the same reply, and skipping the entry again succeeds without effect.
        let mut repeated = None;
        for member in all {
            if let Ok(reply) = member.cluster.submit(poison(Some(idempotency_key))).await {
                repeated = Some(reply);
            }
        }
        let repeated = repeated.expect("one of them leads");
        assert_eq!(repeated.index, entry);
        assert!(skipped_outcome(&repeated.outcome), "{repeated:?}");
        let again = skip(&world, &all, entry).await;
        assert_eq!(again, decided);

        a.cluster.settle_digest().await;
        let (applied, digest) = (a.cluster.status().applied, a.cluster.status().digest);
        futures::join!(stop(a), stop(b), stop(c));
        // Replay also skips the entry, although its code would not crash on it.
        let archive = open(&world, "a").expect("the data directory is unlocked");
        let (replay, steps) = run(archive
            .replay(&registry(&[1]), None, Some(applied))
            .expect("from entry 1"));
        let step = steps.iter().find(|step| step.index == entry).expect("it is there");
        assert!(skipped_outcome(&step.replies[0].outcome), "{step:?}");
        // More entries may have been appended since. They are verified against the digests that the nodes recorded.
        assert_eq!((replay.applied(), replay.digest()), (applied, digest));
        let (_, steps) = run(archive.replay(&registry(&[1]), None, None).expect("from entry 1"));
        let proofs = proofs(&steps);
        assert!(!proofs.is_empty() && proofs.iter().all(Proof::is_equal), "{proofs:#?}");
    });
}

#[test]
fn node_that_applied_skipped_entry_is_rebuilt() {
    simulate(async {
        let world = World::new();
        let c = world.start("c", &[1], None).await;
        let a = world.start_poisoned("a", Some(&c.peer)).await;
        let b = world.start_poisoned("b", Some(&c.peer)).await;
        world.voters(&c, 3).await;
        let change = world.plan(&[&a, &b, &c], 1).await;
        world.switched(&c, change).await;
        assert_eq!(world.add(&[&a, &b, &c], 1).await, "1");
        world
            .until(&c, "leading", |status, _| status.leader == Some(status.node))
            .await;
        assert_eq!(world.add(&[&c], 666).await, "667");
        let (a, b) = futures::join!(until_parked(&world, "a", a), until_parked(&world, "b", b));
        let entry = a.cluster.status().applied.next();
        // The leader has applied the entry, so it refuses to skip it.
        let refused = skip(&world, &[&c], entry).await;
        assert!(
            matches!(&refused, Decision::Refused { code: "skip_refused", reason } if reason.contains("the leader has applied")),
            "{refused:?}"
        );
        stop(c).await;

        let decided = skip(&world, &[&a, &b], entry).await;
        assert!(matches!(decided, Decision::Done { .. }), "{decided:?}");
        assert_eq!(world.add(&[&a, &b], 1).await, "2");
        let c = world.start("c", &[1], None).await;
        let (c, reason) = world.start_again("c", c).await;
        assert!(reason.contains("has already applied"), "{reason}");
        let c = world.catch_up("c", c, &[&a, &b]).await;
        assert_eq!(total(&c, Consistency::Stale).await.1, "2");
        futures::join!(stop(a), stop(b), stop(c));
    });
}

#[test]
fn second_poison_entry_is_also_skipped() {
    simulate(async {
        let world = World::new();
        let a = world.start_poisoned("a", None).await;
        let change = world.plan(&[&a], 1).await;
        world.switched(&a, change).await;
        assert_eq!(world.add(&[&a], 1).await, "1");
        submit_poison(&world, &[&a]).await;
        let a = until_parked(&world, "a", a).await;
        let first = a.cluster.status().applied.next();
        skip(&world, &[&a], first).await;
        submit_poison(&world, &[&a]).await;
        let a = until_parked(&world, "a", a).await;
        let second = a.cluster.status().applied.next();
        assert!(second > first, "{second}");
        let decided = skip(&world, &[&a], second).await;
        assert!(matches!(decided, Decision::Done { .. }), "{decided:?}");
        assert_eq!(world.add(&[&a], 1).await, "2");
        assert_eq!(a.cluster.catalog().skipped.len(), 2);
        // Skipping the first entry again succeeds without effect.
        let again = skip(&world, &[&a], first).await;
        assert!(matches!(again, Decision::Done { index } if index < second), "{again:?}");
        stop(a).await;
    });
}

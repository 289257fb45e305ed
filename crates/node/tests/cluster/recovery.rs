//! Recovery from a surviving member after a majority of the voters is permanently lost.

use std::collections::BTreeSet;

use environment::timeout;
use machine::{Body, Catalog, Index, Level, MemberUpdate, NodeId, Recover, UpdateMember};
use node::{ExitReason, PlannedLog, RecoveryError, StartError, Survivor};
use store::log::{Identity, Log};

use crate::simulation::simulate;
use crate::world::{WAIT_TIMEOUT, World, stop};

pub fn planned_log(survivor: &Survivor) -> PlannedLog {
    PlannedLog {
        is_damaged: survivor.is_damaged,
        cluster: survivor.cluster,
        last: survivor.last,
    }
}

pub async fn collect(world: &World, name: &str) -> Survivor {
    let reported = node::collect(&world.environment, world.backend(), &world.data(name)).await;
    reported.expect("the survivor's data can be read")
}

#[test]
fn recovery_from_two_of_five_excludes_lost_nodes() {
    simulate(async {
        let world = World::new();
        let [a, b, c] = world.three(3).await;
        let d = world.start("d", &[1], Some(&a.peer)).await;
        let e = world.start("e", &[1], Some(&a.peer)).await;
        world.voters(&a, 5).await;
        world.settled(&[&a, &b, &c, &d, &e]).await;
        let dead: BTreeSet<NodeId> = [&c, &d, &e].map(|member| member.cluster.status().node).into();
        let running = node::collect(&world.environment, world.backend(), &world.data("a")).await;
        assert!(running.unwrap_err().to_string().contains("in use"));
        // Node b misses a command that the others acknowledge.
        stop(b).await;
        // The status already lists five voters in the joint configuration, so b may lack the final one.
        let completed = timeout(&world.environment, WAIT_TIMEOUT, async {
            while collect(&world, "b").await.voters.len() > 1 {
                let b = world.start("b", &[1], None).await;
                world.settled(&[&a, &b]).await;
                stop(b).await;
            }
        });
        completed.await.expect("the membership change completes");
        assert_eq!(world.add(&[&a, &c, &d, &e], 4).await, "7");
        world.settled(&[&a, &c, &d, &e]).await;
        for member in [a, c, d, e] {
            stop(member).await;
        }
        let (a, b) = (collect(&world, "a").await, collect(&world, "b").await);
        assert!(
            a.last > b.last && a.voters == b.voters && a.voters[0].len() == 5,
            "{a:?} {b:?}"
        );
        let how = |survivor: &Survivor| Recover {
            survivor: survivor.node,
            dead: dead.clone(),
            held: survivor.last.0,
            committed: a.committed,
            reason: "a fire".into(),
        };
        let recover = |name: &'static str, survivor: &Survivor| {
            let (last, how) = (planned_log(survivor), how(survivor));
            let (environment, data) = (world.environment.clone(), world.data(name));
            let backend = world.backend();
            async move { node::recover(&environment, backend, &data, last, how).await }
        };
        let error = recover("b", &a).await.unwrap_err();
        assert!(matches!(error, RecoveryError::OtherNode(_)), "{error:?}");
        let elsewhere = Survivor {
            cluster: machine::ClusterId(7),
            ..a.clone()
        };
        let error = recover("a", &elsewhere).await.unwrap_err();
        assert!(
            matches!(&error, RecoveryError::OtherCluster(text) if text.contains("0000000000000007")),
            "{error:?}"
        );
        let at: Index = recover("a", &a).await.expect("it is the only voter").index;
        assert_eq!(recover("a", &a).await.expect("a repetition succeeds").index, at);
        let earlier = Survivor {
            last: (Index(a.last.0.0 - 1), a.last.1),
            ..a.clone()
        };
        let error = recover("a", &earlier).await.unwrap_err();
        assert!(matches!(error, RecoveryError::StalePlan(_)), "{error:?}");
        let a = world.start("a", &[1], None).await;
        assert_eq!(world.add(&[&a], 1).await, "8", "the command that b missed is preserved");
        assert!(a.cluster.status().applied > at);
        assert_eq!(a.cluster.catalog().epoch(), 2);
        let b = world.start("b", &[1], None).await;
        world.voters(&a, 2).await;
        // A lost node returns, and learns that it was removed.
        let c = world.start("c", &[1], None).await;
        let ended = timeout(&world.environment, WAIT_TIMEOUT, c.node.ended()).await;
        let ended = ended.expect("it ends");
        assert!(
            matches!(&ended, ExitReason::Removed(reason) if reason.contains("epoch 2")),
            "{ended:?}"
        );
        c.node.shutdown().await;
        let f = world.start("f", &[1], Some(&a.peer)).await;
        world.voters(&a, 3).await;
        assert_eq!(world.add(&[&a, &b, &f], 1).await, "9");
        world.settled(&[&a, &b, &f]).await;
        for member in [a, b, f] {
            stop(member).await;
        }
    });
}

/// Removes the last record from a stopped node's log, as a torn write does.
async fn drop_last_record(world: &World, name: &str, survivor: &Survivor) {
    let (cluster, node) = (survivor.cluster, survivor.node);
    let directory = world.data(name).join("log");
    let opened = Log::open(&world.environment, &directory, Identity { cluster, node }, world.log);
    let log = opened.unwrap().log;
    let (last, _) = log.last().unwrap();
    log.truncate_after(Some(Index(last.0 - 1)), Box::new(Result::unwrap));
    log.shutdown().await;
}

#[test]
fn interrupted_recovery_must_be_repeated() {
    simulate(async {
        let world = World::new();
        let a = world.start("a", &[1], None).await;
        let b = world.start("b", &[1], Some(&a.peer)).await;
        world.voters(&a, 2).await;
        let lost = b.cluster.status().node;
        stop(b).await;
        stop(a).await;
        let (survivor, data) = (collect(&world, "a").await, world.data("a"));
        let recover = || {
            let how = Recover {
                survivor: survivor.node,
                dead: [lost].into(),
                held: survivor.last.0,
                committed: survivor.committed,
                reason: "a fire".into(),
            };
            node::recover(&world.environment, world.backend(), &data, planned_log(&survivor), how)
        };
        let first = recover().await.unwrap();
        drop_last_record(&world, "a", &survivor).await;

        let refused = world.try_start("a", &[1], None).await.err();
        assert!(matches!(refused, Some(StartError::Store(_))), "{refused:?}");
        assert_eq!(collect(&world, "a").await, survivor);
        assert_eq!(recover().await.unwrap(), first);
        let a = world.start("a", &[1], None).await;
        world
            .until(&a, "the new epoch", |_, catalog| catalog.epoch() == 2)
            .await;
        assert_eq!(a.cluster.catalog().voters, [survivor.node].into());
        stop(a).await;
    });
}

/// Loses the only voter of a cluster with three learners, and recovers from the first with the voters at `named`.
async fn recover_learners(level: Level, are_standbys: bool, named: &[usize]) {
    const NAMES: [&str; 3] = ["learner1", "learner2", "learner3"];
    let mut world = World::new();
    world.configure = Box::new(move |config| config.level_max = level);
    let a = world.start("a", &[1], None).await;
    world.until(&a, "the level", |status, _| status.level == level).await;
    let mut learners = Vec::new();
    for name in NAMES {
        learners.push(world.start(name, &[1], Some(&a.peer)).await);
    }
    let ids = Vec::from_iter(learners.iter().map(|learner| learner.cluster.status().node));
    for node in ids.iter().copied().filter(|_| are_standbys) {
        let update = MemberUpdate::Standby { zone: "west".into() };
        world
            .propose(&[&a], Body::UpdateMember(UpdateMember { node, update }))
            .await;
    }
    world
        .until(&learners[0], "the members", |status, catalog| {
            catalog.learners.len() == 3 && status.applied == a.cluster.status().applied
        })
        .await;
    let lost = a.cluster.status().node;
    for member in learners.into_iter().rev().chain([a]) {
        stop(member).await;
    }
    let (survivor, data) = (collect(&world, NAMES[0]).await, world.data(NAMES[0]));
    assert!(survivor.learners.iter().eq(&ids));
    let recover = async |voters: &BTreeSet<NodeId>| {
        let how = Recover {
            survivor: survivor.node,
            dead: [lost].into(),
            held: survivor.last.0,
            committed: survivor.committed,
            reason: String::new(),
        };
        node::recover_with_voters(
            &world.environment,
            world.backend(),
            &data,
            planned_log(&survivor),
            how,
            voters,
        )
        .await
    };
    assert!(matches!(recover(&[lost].into()).await, Err(RecoveryError::Rejected(_))));
    let voters = BTreeSet::from_iter(named.iter().map(|position| ids[*position]));
    let first = recover(&voters).await.unwrap();
    drop_last_record(&world, NAMES[0], &survivor).await;
    assert_eq!(recover(&voters).await.unwrap(), first);

    let mut members = Vec::new();
    for name in NAMES {
        members.push(world.start(name, &[1], None).await);
    }
    let is_done = |catalog: &Catalog| catalog.voters == voters && catalog.members_change().is_none();
    world
        .until(&members[1], "the voters", |_, catalog| {
            catalog.epoch() == 2 && is_done(catalog)
        })
        .await;
    let catalog = members[1].cluster.catalog();
    assert!(
        ids.iter()
            .all(|node| catalog.member_attributes(*node).learner != voters.contains(node))
    );
    assert!(catalog.cluster.standby.nodes.is_empty());
    for member in members {
        stop(member).await;
    }
}

#[test]
fn named_learners_become_voters_at_released_levels() {
    simulate(recover_learners(Level(2), false, &[0, 1, 2]));
    simulate(recover_learners(Level(4), false, &[1]));
}

#[test]
fn named_standbys_become_voters() {
    simulate(recover_learners(machine::LEVEL_MAX, true, &[0, 1]));
}

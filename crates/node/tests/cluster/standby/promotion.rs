//! Promotions after the loss of the voters.

use futures::FutureExt;
use futures::future::{join, select};
use machine::{
    Body, ChangeId, ClusterId, Consistency, Decision, HandOver, HandoverStep, PlanMembers, PromotionError,
    PromotionRequest, Recover, Serving,
};
use node::ExitReason;

use super::{Regions, has_promised, ids, promote, request, set_bound};
use crate::recovery::{collect, planned_log};
use crate::simulation::simulate_hosts;
use crate::world::{stop, total};

fn is_refused<T>(result: &Result<T, PromotionError>) -> bool {
    matches!(result, Err(PromotionError::Refused { .. }))
}

#[test]
fn latest_log_wins_and_old_region_stops() {
    simulate_hosts(async |hosts| {
        let regions = Regions::new(hosts);
        let (east, west) = regions.start().await;
        let world = &regions.east;
        assert!(is_refused(&promote(&west[0]).await), "the leader has a quorum");
        assert!(is_refused(&promote(&east[1]).await), "a voter is no standby");
        (0..2).for_each(|standby| regions.link(standby, false));
        assert_eq!(world.add(&east.each_ref(), 2).await, "7");
        world.settled(&[&east[0], &west[2]]).await;
        assert!(is_refused(&promote(&west[0]).await), "another standby hears the leader");
        regions.link(2, false);
        let held = west[2].cluster.status().last;
        assert_eq!(world.add(&east.each_ref(), 100).await, "107");
        for destroyed in [&[][..], &["a", "b"], &["east", "west"]] {
            assert!(is_refused(&west[0].cluster.promote_standbys(request(destroyed)).await));
        }
        let dry_run = PromotionRequest {
            is_dry_run: true,
            ..request(&[])
        };
        let preview = west[0].cluster.promote_standbys(dry_run).await.unwrap();
        assert!(preview.missing_statement.is_some() && !(0..3).any(|standby| has_promised(&regions, standby)));

        let report = promote(&west[0]).await.unwrap();
        assert_eq!((report.epoch, &*report.source, report.held), (2, "f", held));
        assert_eq!((&report.voters, report.held), (&preview.voters, preview.held));
        assert_eq!(report.removed, ["a", "b", "c"]);
        assert_eq!(world.add(&west.each_ref(), 1).await, "8");
        assert!(is_refused(&promote(&west[1]).await), "it is done");

        regions.link_all(true);
        for member in &east {
            assert!(!matches!(regions.exit_of(member).await, ExitReason::Restart(_)));
        }
        assert_eq!(world.add(&west.each_ref(), 1).await, "9");
        world.settled(&west.each_ref()).await;
        assert_eq!(west[0].cluster.catalog().voters, ids(&west));
    });
}

#[test]
fn majority_suffices_and_absent_standby_follows() {
    simulate_hosts(async |hosts| {
        let regions = Regions::new(hosts);
        let (_east, [d, e, f]) = regions.start().await;
        regions.link_all(false);
        stop(e).await;
        stop(f).await;
        assert!(is_refused(&promote(&d).await));
        assert!(!has_promised(&regions, 0));
        let e = regions.west[1].start("e", &[1], None).await;
        assert_eq!(promote(&d).await.unwrap().voters, ["d", "e"]);
        regions.east.voters(&d, 2).await;
        assert_eq!(regions.east.add(&[&d, &e], 1).await, "6");
        let f = regions.west[2].start("f", &[1], None).await;
        regions.east.voters(&f, 3).await;
        assert_eq!(total(&f, Consistency::Linearizable).await.1, "6");
    });
}

#[test]
fn absent_standby_keeps_its_newer_entries() {
    simulate_hosts(async |hosts| {
        let regions = Regions::new(hosts);
        let (east, [d, e, f]) = regions.start().await;
        (0..2).for_each(|standby| regions.link(standby, false));
        assert_eq!(regions.east.add(&east.each_ref(), 2).await, "7");
        regions.east.settled(&[&east[0], &f]).await;
        regions.link(2, false);
        stop(f).await;
        promote(&d).await.unwrap();
        assert_eq!(regions.east.add(&[&d, &e], 1).await, "6");
        let f = regions.west[2].start("f", &[1], None).await;
        regions.exit_of(&f).await;
        assert_eq!(total(&f, Consistency::Stale).await.1, "7");
        assert_eq!(d.cluster.catalog().voters, ids([&d, &e]));
    });
}

#[test]
fn concurrent_promotions_give_one_epoch() {
    simulate_hosts(async |hosts| {
        let regions = Regions::new(hosts);
        let (_east, west) = regions.start().await;
        regions.link_all(false);
        let results = futures::future::join_all(west.iter().map(promote)).await;
        assert!(results.iter().any(Result::is_ok), "{results:?}");
        assert_eq!(regions.east.add(&west.each_ref(), 1).await, "6");
        regions.pass(5).await;
        regions.east.settled(&west.each_ref()).await;
        assert_eq!(west[0].cluster.catalog().epoch(), 2);
    });
}

#[test]
fn abandoned_promotion_leaves_old_region_serving() {
    simulate_hosts(async |hosts| {
        let regions = Regions::new(hosts);
        let (east, [d, e, f]) = regions.start().await;
        set_bound(&regions, &east, 50_000).await;
        regions.east.settled(&[&east[0], &d, &e, &f]).await;
        regions.link_all(false);
        let promised = regions
            .east
            .wait_for("the promises", || (0..3).all(|it| has_promised(&regions, it)));
        select(Box::pin(promote(&d)), Box::pin(promised)).await;
        regions.link_all(true);
        assert_eq!(regions.east.add(&east.each_ref(), 1).await, "6");
        regions.pass(5).await;
        assert_eq!(
            total(&e, Consistency::Stale).await.1,
            "5",
            "a promise excludes the old leader"
        );

        stop(d).await;
        let d = regions.west[0].start("d", &[1], None).await;
        regions.east.settled(&[&east[0], &d, &e, &f]).await;
        assert_eq!(total(&e, Consistency::Stale).await.1, "6");
        assert!(east.iter().all(|member| member.node.ended().now_or_never().is_none()));
        assert!(east[0].cluster.status().term.0 < 1000 && d.cluster.catalog().epoch() == 1);
    });
}

#[test]
fn promotion_waits_for_the_bound() {
    simulate_hosts(async |hosts| {
        let regions = Regions::new(hosts);
        let (east, west) = regions.start().await;
        set_bound(&regions, &east, 20_000).await;
        regions.east.settled(&[&east[0], &west[0], &west[1], &west[2]]).await;
        regions.link_all(false);
        let early = async {
            regions.pass(20).await;
            assert!((0..3).all(|standby| has_promised(&regions, standby)));
            west[0].cluster.catalog().epoch()
        };
        let (report, epoch) = join(promote(&west[0]), early).await;
        assert_eq!((report.unwrap().wait_ms, epoch), (20_000, 1));
        assert_eq!(regions.east.add(&west.each_ref(), 1).await, "6");
    });
}

#[test]
fn old_region_cannot_dismiss_promoted_nodes() {
    simulate_hosts(async |hosts| {
        let regions = Regions::new(hosts);
        let (east, [d, e, f]) = regions.start().await;
        regions.link_all(false);
        for node in ids([&d, &e, &f]) {
            let plan = PlanMembers::without(&east[0].cluster.catalog(), node, "unreachable");
            regions.east.propose(&east.each_ref(), Body::PlanMembers(plan)).await;
            regions
                .east
                .until(&east[0], "the removal", |_, it| it.was_removed(node))
                .await;
        }
        promote(&d).await.unwrap();
        regions.east.settled(&[&d, &e, &f]).await;
        // Alone, a node calls its join address.
        for member in [d, e, f] {
            stop(member).await;
        }
        regions.link_all(true);
        let d = regions.west[0].start("d", &[1], Some(&east[0].peer)).await;
        regions.pass(15).await;
        assert_eq!(d.node.ended().now_or_never(), None);

        let e = regions.west[1].start("e", &[1], None).await;
        for member in &east {
            regions.exit_of(member).await;
        }
        assert_eq!(regions.east.add(&[&d, &e], 1).await, "6");
    });
}

#[test]
fn offline_recovery_starts_above_a_promised_era() {
    simulate_hosts(async |hosts| {
        let regions = Regions::new(hosts);
        let (east, [d, e, f]) = regions.start().await;
        set_bound(&regions, &east, 50_000).await;
        regions.east.settled(&[&east[0], &d, &e, &f]).await;
        regions.link_all(false);
        let promised = regions.east.wait_for("the promise", || has_promised(&regions, 1));
        select(Box::pin(promote(&d)), Box::pin(promised)).await;
        let dead = ids(east.iter().chain([&d, &f]));
        for member in [e, d, f] {
            stop(member).await;
        }
        let world = &regions.west[1];
        let survivor = collect(world, "e").await;
        let how = Recover {
            survivor: survivor.node,
            dead,
            held: survivor.last.0,
            committed: survivor.committed,
            reason: String::new(),
        };
        let (data, planned) = (world.data("e"), planned_log(&survivor));
        let recovered = node::recover(&world.environment, world.backend(), &data, planned, how);
        recovered.await.unwrap();
        let e = world.start("e", &[1], None).await;
        assert_eq!(world.add(&[&e], 1).await, "6");
        assert_eq!(machine::standby::Era::of(e.cluster.status().term).number, 1);
    });
}

#[test]
fn handover_requires_standbys_that_know_the_successor() {
    simulate_hosts(async |hosts| {
        let regions = Regions::new(hosts);
        let (east, west) = regions.start().await;
        let step = async |to: u64, step: HandoverStep| {
            let (to, change) = (ClusterId(to), ChangeId(1));
            let body = Body::HandOver(HandOver { to, change, step });
            match regions.east.propose(&east.each_ref(), body).await {
                Decision::Done { index } => Some(index),
                _ => None,
            }
        };
        let addresses = vec![crate::simulation::HOST.address(9).to_string()];
        let fence = HandoverStep::Fence {
            addresses: addresses.clone(),
            hold_ms: 20_000,
        };
        regions.link_all(false);
        let unannounced = step(8, fence.clone()).await.unwrap();
        assert_eq!(step(8, HandoverStep::Commit { fence: unannounced }).await, None);
        step(8, HandoverStep::Lift { fence: None }).await.unwrap();
        step(9, HandoverStep::Announce { addresses }).await.unwrap();
        assert_eq!(step(9, fence.clone()).await, None);

        regions.link_all(true);
        regions.east.settled(&[east.each_ref(), west.each_ref()].concat()).await;
        regions.pass(1).await;
        regions.link_all(false);
        let fence = step(9, fence).await.unwrap();
        step(9, HandoverStep::Commit { fence }).await.unwrap();
        promote(&west[0]).await.unwrap();
        let promoted = west
            .iter()
            .map(|it| it.cluster.catalog())
            .find(|it| it.epoch() == 2)
            .unwrap();
        assert!(matches!(promoted.cluster.service.serving, Serving::Unresolved { .. }));
    });
}

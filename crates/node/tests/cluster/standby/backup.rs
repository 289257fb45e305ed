//! Promotions that add entries from the continuous backup.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::FutureExt;
use futures::future::join;
use machine::{
    Body, Catalog, CertificateId, ChangeRevocation, Code, Decision, Digest, NodeId, PlanApplication, PlanMembers,
    PlanSecurity, PlanWithSafeguards, ProblemKind, ProceedWithout, PromotionError, PromotionRequest, ReportCertificate,
    Safeguards, Security,
};
use sim_world::{Rng, SimBucket};

use super::{Regions, WEST, has_promised, ids, promote, request, set_bound};
use crate::simulation::{Hosts, simulate_hosts};
use crate::world::{Member, World, manifest, stop};

fn with_backup(hosts: Hosts) -> Regions {
    let bucket = SimBucket::new(Rng::new(1, "bucket"));
    Regions::with(hosts, move |host, world, config| {
        config.backup = Some(node::backup::Options {
            store: bucket.client(host, &world.environment),
            destination: "sim://bucket".to_owned(),
            is_encrypted: false,
            retention: Duration::from_secs(3600),
            snapshot_interval: Duration::from_secs(3600),
            snapshot_log_bytes_min: 1 << 30,
            scrub_bytes: 1 << 30,
            copies_offloaded: false,
        });
    })
}

#[test]
fn backup_supplies_newer_entries_and_deadline_is_lifted() {
    simulate_hosts(async |hosts| {
        let regions = with_backup(hosts);
        let (east, west) = regions.start().await;
        let world = &regions.east;
        regions.link_all(false);
        let plan = PlanWithSafeguards {
            plan: PlanApplication {
                manifest: manifest(2),
                code: Code::Native,
                finalize: false,
            },
            safeguards: Safeguards {
                confirm_within_ms: Some(30_000),
                ..Safeguards::default()
            },
        };
        world.propose(&east.each_ref(), Body::PlanWithSafeguards(plan)).await;
        world
            .until(&east[0], "the upgrade", |_, it| it.deadline().is_some())
            .await;
        assert_eq!(world.add(&east.each_ref(), 1).await, "7");
        regions.pass(5).await;
        for member in east {
            stop(member).await;
        }
        regions.pass(60).await;
        let report = promote(&west[1]).await.unwrap();
        assert!(report.backup_entries > 0 && report.warnings.is_empty(), "{report:?}");
        assert_eq!(report.lifted_deadlines.len(), 1);
        assert_eq!(world.add(&west.each_ref(), 1).await, "9", "version 2 is still active");
    });
}

/// Cuts off the standbys. The voters remove `removed` one at a time, add 50 to the total, back that up, and stop.
async fn lose_voters_after_removing(regions: &Regions, east: [Member; 3], removed: impl IntoIterator<Item = NodeId>) {
    regions.link_all(false);
    let world = &regions.east;
    for node in removed {
        let plan = PlanMembers::without(&east[0].cluster.catalog(), node, "unreachable");
        world.propose(&east.each_ref(), Body::PlanMembers(plan)).await;
        world.until(&east[0], "the removal", |_, it| it.was_removed(node)).await;
    }
    for _ in 0..50 {
        world.add(&east.each_ref(), 1).await;
    }
    regions.pass(5).await;
    for member in east {
        stop(member).await;
    }
    regions.pass(60).await;
}

#[test]
fn removal_of_reachable_standbys_is_undone() {
    simulate_hosts(async |hosts| {
        let regions = with_backup(hosts);
        let (east, west) = regions.start().await;
        lose_voters_after_removing(&regions, east, ids(&west)).await;
        let dry_run = PromotionRequest {
            is_dry_run: true,
            ..request(&["east"])
        };
        let preview = west[1].cluster.promote_standbys(dry_run).await.unwrap();
        let report = promote(&west[1]).await.unwrap();
        assert_eq!(report.voters, ["d", "e", "f"]);
        assert_eq!((&preview.voters, preview.held), (&report.voters, report.held));
        assert_eq!(regions.east.add(&west.each_ref(), 1).await, "56");
        regions.pass(10).await;
        regions.east.settled(&west.each_ref()).await;
        assert!(west.iter().all(|member| member.node.ended().now_or_never().is_none()));
        let catalog = west[0].cluster.catalog();
        assert!(catalog.cluster.nodes.keys().eq(&ids(&west)));
        assert_eq!(catalog.zones_of(&catalog.voters), ["west".to_owned()].into());
        assert_eq!(catalog.cluster.backup_configurations.len(), 3);
    });
}

#[test]
fn removal_of_an_absent_standby_remains() {
    simulate_hosts(async |hosts| {
        let regions = with_backup(hosts);
        let (east, [d, e, f]) = regions.start().await;
        let absent = f.cluster.status().node;
        stop(f).await;
        lose_voters_after_removing(&regions, east, [absent]).await;
        let report = promote(&d).await.unwrap();
        assert_eq!(report.voters, ["d", "e"]);
        assert!(report.warnings.iter().any(|it| it.contains("removed f")), "{report:?}");
        assert_eq!(regions.east.add(&[&d, &e], 1).await, "56");
        assert!(d.cluster.catalog().was_removed(absent));
    });
}

#[test]
fn absent_standby_follows_a_leader_that_it_saw_removed() {
    simulate_hosts(async |hosts| {
        let regions = with_backup(hosts);
        let (east, [d, e, f]) = regions.start().await;
        (0..2).for_each(|standby| regions.link(standby, false));
        let node = d.cluster.status().node;
        let plan = PlanMembers::without(&east[0].cluster.catalog(), node, "unreachable");
        regions.east.propose(&east.each_ref(), Body::PlanMembers(plan)).await;
        regions
            .east
            .until(&f, "the removal", |_, it| it.was_removed(node))
            .await;
        stop(f).await;
        lose_voters_after_removing(&regions, east, []).await;
        assert_eq!(promote(&d).await.unwrap().source, "d");
        let f = regions.west[2].start("f", &[1], None).await;
        regions.east.voters(&f, 3).await;
        assert_eq!(regions.east.add(&[&d, &e, &f], 1).await, "56");
        regions.east.settled(&[&d, &e, &f]).await;
    });
}

#[test]
fn several_removed_standbys_still_count() {
    simulate_hosts(async |hosts| {
        let regions = with_backup(hosts);
        let (east, [d, e, f]) = regions.start().await;
        let start = |name| regions.west[2].start(name, &[1], Some(&east[0].peer));
        let absent = [start("g").await, start("h").await];
        let counts_all = |_: &_, catalog: &Catalog| catalog.cluster.standby.counted.len() == 5;
        for member in [&d, &e, &f] {
            regions.east.until(member, "five standbys", counts_all).await;
        }
        let removed = ids(&absent);
        for member in absent {
            stop(member).await;
        }
        lose_voters_after_removing(&regions, east, removed.clone()).await;
        promote(&d).await.unwrap();
        assert_eq!(regions.east.add(&[&d, &e, &f], 1).await, "56");
        assert!(removed.iter().all(|node| !d.cluster.catalog().was_removed(*node)));
    });
}

#[test]
fn entries_that_lock_standbys_out_are_omitted() {
    for is_revocation in [false, true] {
        simulate_hosts(async move |hosts| {
            let regions = with_backup(hosts);
            let (east, west) = regions.start().await;
            let (world, voters) = (&regions.east, east.each_ref());
            let node = west[0].cluster.status().node;
            let certificate = CertificateId {
                name: "d".to_owned(),
                fingerprint: Digest([1; 32]),
                key: Digest([2; 32]),
                expires: machine::TimeMs(u64::MAX),
            };
            let reported = ReportCertificate {
                node,
                certificate: certificate.clone(),
            };
            world.propose(&voters, Body::ReportCertificate(reported)).await;
            world.settled(&[voters, west.each_ref()].concat()).await;
            regions.link_all(false);
            assert_eq!(world.add(&voters, 1).await, "6");
            if is_revocation {
                let plan = PlanMembers::without(&east[0].cluster.catalog(), node, "");
                world.propose(&voters, Body::PlanMembers(plan)).await;
                world.until(&east[0], "the removal", |_, it| it.was_removed(node)).await;
                let reason = String::new();
                let revoke = ChangeRevocation::Revoke { certificate, reason };
                world.propose(&voters, Body::ChangeRevocation(revoke)).await;
            } else {
                trust_without(world, &east, ids(&west)).await;
            }
            lose_voters_after_removing(&regions, east, []).await;
            let report = promote(&west[0]).await.unwrap();
            assert!(report.warnings.iter().any(|it| it.contains("TLS")), "{report:?}");
            assert_eq!(world.add(&west.each_ref(), 1).await, "7");
            assert_eq!(west[0].cluster.catalog().revoked_certificates().count(), 0);
        });
    }
}

/// Trusts another CA without waiting for `nodes`.
async fn trust_without(world: &World, voters: &[Member; 3], nodes: BTreeSet<NodeId>) {
    let security = Security {
        trusted: [(Digest([1; 32]), "a certificate".into())].into(),
        ..Security::default()
    };
    let plan = Body::PlanSecurity(PlanSecurity {
        security,
        finalize: false,
    });
    let Decision::Planned(change) = world.propose(&voters.each_ref(), plan).await else {
        panic!("the plan was rejected");
    };
    let without = Body::ProceedWithout(ProceedWithout { change, nodes });
    world.propose(&voters.each_ref(), without).await;
    world.switched(&voters[0], change).await;
}

#[test]
fn interrupted_promotion_keeps_removed_standbys() {
    simulate_hosts(async |hosts| {
        let regions = with_backup(hosts);
        let (east, [d, e, f]) = regions.start().await;
        set_bound(&regions, &east, 20_000).await;
        regions.east.settled(&[&east[0], &d, &e, &f]).await;
        // The standbys still have the bound, so the candidate waits after their promises.
        regions.link_all(false);
        let unset = machine::ChangeSetting {
            setting: machine::Setting::StandbyLagMaxMs,
            value: None,
        };
        regions.east.propose(&east.each_ref(), Body::ChangeSetting(unset)).await;
        lose_voters_after_removing(&regions, east, ids([&d, &e, &f])).await;
        let isolate_d = |is_cut: bool| {
            for (from, to) in [(0, 1), (0, 2), (1, 0), (2, 0)] {
                regions
                    .hosts
                    .network
                    .set_link(WEST[from], WEST[to], |link| link.cut = is_cut);
            }
        };
        let interrupt = async {
            let have_promised = || (0..3).all(|standby| has_promised(&regions, standby));
            regions.east.wait_for("the promises", have_promised).await;
            regions.pass(1).await;
            isolate_d(true);
        };
        let (result, ()) = join(promote(&d), interrupt).await;
        assert!(matches!(result, Err(PromotionError::Interrupted { .. })), "{result:?}");
        let problems = d.cluster.status().problems;
        assert!(
            problems.iter().any(|it| it.kind == ProblemKind::ReplicationStalled),
            "{problems:?}"
        );

        stop(d).await;
        let d = regions.west[0].start("d", &[1], None).await;
        assert!(promote(&d).await.is_err(), "one of three standbys is no majority");
        isolate_d(false);
        assert_eq!(regions.east.add(&[&d, &e, &f], 1).await, "56");
        regions.east.settled(&[&d, &e, &f]).await;
        assert_eq!(e.cluster.catalog().voters, ids([&d, &e, &f]));
    });
}

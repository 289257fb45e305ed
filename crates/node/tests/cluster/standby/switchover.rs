//! The standby role, and its planned exchange with the voters.

use machine::{Body, ChangeStep, Consistency, Decision, PlanMembers, Stage, Step};
use node::StartError;

use super::{Regions, ids};
use crate::simulation::simulate_hosts;
use crate::world::{stop, total};

#[test]
fn role_is_replicated_and_follows_the_zone() {
    simulate_hosts(async |hosts| {
        let mut regions = Regions::new(hosts);
        let (east, [d, e, f]) = regions.start().await;
        assert_eq!(total(&d, Consistency::Linearizable).await.1, "5");
        stop(d).await;
        regions.west[0].configure = Box::new(|config| config.zone = "west".to_owned());
        let d = regions.west[0].start("d", &[1], None).await;
        let g = regions.west[0].start("g", &[1], Some(&e.peer)).await;
        let standbys = ids([&d, &e, &f, &g]);
        let world = &regions.east;
        world
            .until(&g, "four standbys", |_, it| it.cluster.standby.counted == standbys)
            .await;
        regions.pass(10).await;
        assert_eq!(g.cluster.catalog().voters, ids(&east));
        assert_eq!(g.cluster.readiness().await, Ok(()));
        for zone in ["east", "north", ""] {
            regions.west[1].configure = Box::new(move |config| (config.zone, config.standby) = (zone.to_owned(), true));
            let joined = regions.west[1].try_start("h", &[1], Some(&east[0].peer)).await;
            assert!(matches!(joined.err(), Some(StartError::Join { .. })), "{zone}");
        }
        assert_eq!(g.cluster.catalog().cluster.nodes.len(), 7);
    });
}

#[test]
fn switchover_and_back_keep_an_upgrade_revertible() {
    simulate_hosts(async |hosts| {
        let regions = Regions::new(hosts);
        let (east, west) = regions.start().await;
        let (world, all) = (&regions.east, [east.each_ref(), west.each_ref()].concat());
        let change = world.plan(&all, 2).await;
        world.switched(&east[0], change).await;
        let mut expected = 5;
        for (voters, standbys) in [(&west, &east), (&east, &west)] {
            let plan = PlanMembers::switchover(&all[0].cluster.catalog(), "a drill");
            let planned = world.propose(&all, Body::PlanMembers(plan)).await;
            assert!(matches!(planned, Decision::Planned(_)), "{planned:?}");
            // `add` fails the test on any error other than a redirection.
            while all
                .iter()
                .any(|member| member.cluster.catalog().cluster.standby.nodes != ids(standbys))
            {
                expected += 2;
                assert_eq!(world.add(&all, 1).await, expected.to_string());
            }
            regions.pass(5).await;
            world.settled(&all).await;
            let catalog = voters[0].cluster.catalog();
            assert_eq!((&catalog.voters, &catalog.learners), (&ids(voters), &ids(standbys)));
            assert_eq!(catalog.cluster.standby.counted, ids(standbys));
        }
        let (step, reason) = (Step::Revert, String::new());
        world
            .propose(&all, Body::ChangeStep(ChangeStep { change, step, reason }))
            .await;
        world.settled(&all).await;
        assert_eq!(west[0].cluster.catalog().changes[&change].stage, Stage::Reverted);
    });
}

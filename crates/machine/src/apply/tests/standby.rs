//! Tests of the standby role, and of the entries of switchovers and promotions.

use std::collections::BTreeSet;

use super::*;
use crate::standby::{Era, Promotion};
use crate::{MemberUpdate, Recover, Term, UpdateMember};

fn ids(nodes: &[u64]) -> BTreeSet<NodeId> {
    nodes.iter().copied().map(NodeId).collect()
}

fn configure(run: &mut Run, voters: &[u64], learners: &[u64]) {
    let index = run.machine.applied().next();
    run.machine.apply_members(index, ids(voters), ids(learners));
}

fn update(run: &mut Run, node: u64, update: MemberUpdate) -> bool {
    let node = NodeId(node);
    matches!(
        run.control(Body::UpdateMember(UpdateMember { node, update })),
        Decision::Done { .. }
    )
}

fn join(run: &mut Run, node: u64, zone: &str) -> bool {
    update(run, node, MemberUpdate::Standby { zone: zone.into() })
}

/// Returns a cluster with the voters 1 and 2 in the zones x and y, and the learners 3 to 5.
fn five_nodes(level: Level) -> Run {
    let mut run = Run::at(level);
    for (nonce, name) in [(12, "b"), (13, "c"), (14, "d"), (15, "e")] {
        let level_max = crate::LEVEL_MAX;
        run.control(Body::RegisterNode(RegisterNode {
            level_max,
            ..register(nonce, name)
        }));
    }
    configure(&mut run, &[1, 2], &[3, 4, 5]);
    for (node, zone) in [(1, "x"), (2, "y")] {
        assert!(update(&mut run, node, MemberUpdate::Zone { name: zone.into() }));
    }
    run
}

/// Like [`five_nodes`], but 3 and 4 are counted standbys.
pub(super) fn with_standbys() -> Run {
    let mut run = five_nodes(Level(5));
    for node in [3, 4] {
        assert!(join(&mut run, node, "west") && update(&mut run, node, MemberUpdate::CountStandby));
    }
    run
}

#[test]
fn standbys_require_level_5_and_one_zone() {
    assert!(!join(&mut five_nodes(Level(4)), 3, "west"));
    let mut run = with_standbys();
    for (node, zone) in [(5, "north"), (5, "x"), (5, ""), (1, "west")] {
        assert!(!join(&mut run, node, zone), "{node} {zone}");
    }
    assert!(!update(&mut run, 5, MemberUpdate::CountStandby));
    assert!(join(&mut run, 5, "west"));
    let standby = &run.machine.catalog().cluster.standby;
    assert_eq!((&standby.nodes, &standby.counted), (&ids(&[3, 4, 5]), &ids(&[3, 4])));
}

#[test]
fn switchover_exchanges_roles_unless_aborted() {
    let mut run = with_standbys();
    let plan = |run: &mut Run| match run.control(Body::PlanMembers(PlanMembers::switchover(run.machine.catalog(), "")))
    {
        Decision::Planned(change) => change,
        other => panic!("{other:?}"),
    };
    let before = run.machine.catalog().cluster.standby.clone();
    let change = plan(&mut run);
    assert!(!join(&mut run, 5, "west"), "the roles are about to change");
    run.step(change, Step::Abort);
    assert_eq!(run.machine.catalog().cluster.standby, before);

    let change = plan(&mut run);
    run.step(change, Step::Switch);
    configure(&mut run, &[1, 2, 3, 4], &[5]);
    configure(&mut run, &[3, 4], &[1, 2, 5]);
    let catalog = run.machine.catalog();
    assert_eq!(catalog.cluster.standby.counted, ids(&[1, 2]));
    assert!(catalog.is_standby_zone("x") && catalog.is_standby_zone("y") && !catalog.is_standby_zone("west"));
    assert!(!catalog.member_attributes(NodeId(1)).learner);
}

#[test]
fn voter_in_the_standby_zone_is_a_caution() {
    let run = with_standbys();
    let catalog = run.machine.catalog();
    let warns = |plan: &PlanMembers| {
        let cautions = crate::FaultTolerance::of(catalog, Some(plan), |_| true).cautions;
        cautions.iter().any(|caution| caution.name() == "standby_zone")
    };
    let adding = |node: u64| PlanMembers {
        before: ids(&[1, 2]),
        voters: ids(&[1, 2, node]),
        ..PlanMembers::default()
    };
    assert!(warns(&adding(3)));
    assert!(!warns(&adding(5)) && !warns(&PlanMembers::switchover(catalog, "")));
}

#[test]
fn bound_requires_a_remaining_standby() {
    let mut run = with_standbys();
    run.control(Body::ChangeSetting(crate::ChangeSetting {
        setting: crate::Setting::StandbyLagMaxMs,
        value: Some(5000),
    }));
    let catalog = run.machine.catalog();
    let is_refused = |voters: &[u64], dropped: &[u64]| {
        let mut plan = PlanMembers {
            before: ids(&[1, 2]),
            voters: ids(voters),
            ..PlanMembers::default()
        };
        plan.options.dropped = ids(dropped);
        crate::members::check_members(catalog, &plan).is_some()
    };
    assert!(!is_refused(&[1, 2], &[3]));
    assert!(is_refused(&[1, 2], &[3, 4]) && is_refused(&[1, 2, 3], &[4]));
    let switchover = PlanMembers::switchover(catalog, "");
    assert_eq!(crate::members::check_members(catalog, &switchover), None);
}

#[test]
fn removing_the_last_standby_frees_the_zone() {
    let mut run = with_standbys();
    for (node, learners) in [(3, &[4, 5][..]), (4, &[5])] {
        run.control(Body::PlanMembers(PlanMembers::without(
            run.machine.catalog(),
            NodeId(node),
            "",
        )));
        configure(&mut run, &[1, 2], learners);
    }
    assert!(join(&mut run, 5, "north"));
    assert_eq!(run.machine.catalog().cluster.standby.counted, ids(&[]));
}

#[test]
fn promotion_starts_an_epoch_and_supersedes_the_rest() {
    let mut run = with_standbys();
    let (held, history) = (run.machine.applied(), run.machine.catalog().history());
    let joined_in_lost_entries = run.machine.catalog().cluster.node_next;
    run.control(Body::PromoteStandbys(Promotion {
        recovery: Recover {
            survivor: NodeId(3),
            dead: ids(&[1, 2, 5]),
            held,
            committed: held,
            reason: "a flood".into(),
        },
        held_term: Term(7),
        era: Era { number: 1 },
        voters: ids(&[3, 4]),
        counted: ids(&[3, 4]),
        reinstated: Default::default(),
    }));
    let catalog = run.machine.catalog();
    assert_eq!((catalog.epoch(), &catalog.voters), (2, &ids(&[3, 4])));
    assert_ne!(catalog.history(), history);
    assert!(catalog.is_standby_zone("x") && !catalog.is_standby(NodeId(3)));
    assert_eq!(catalog.supersession(NodeId(3)), None);
    assert!(catalog.supersession(joined_in_lost_entries).is_some());
    assert_eq!(catalog.supersession(catalog.cluster.node_next), None);
    let notice = catalog
        .supersession(NodeId(5))
        .expect("a learner of the old region is superseded too");
    assert_eq!((notice.held, notice.held_term, notice.voters.len()), (held, Term(7), 2));
}

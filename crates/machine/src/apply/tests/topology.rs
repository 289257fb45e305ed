//! Tests of the desired topology.

use super::*;
use crate::limits::{LEADER_ZONES_MAX, ZONE_BYTES_MAX};
use crate::topology::SetLeaderZones;

fn ids<const N: usize>(nodes: [u64; N]) -> std::collections::BTreeSet<NodeId> {
    nodes.map(NodeId).into()
}

/// Returns a cluster with the voters 1 to 3, the learner 4, and the permanent learner 5.
fn cluster(level: Level) -> Run {
    let mut run = Run::at(level);
    for (nonce, name) in [(12, "b"), (13, "c"), (14, "d"), (15, "e")] {
        run.control(Body::RegisterNode(RegisterNode {
            level_max: level,
            ..register(nonce, name)
        }));
    }
    run.voters([1, 2, 3], [4, 5]);
    update(&mut run, 5, MemberUpdate::Learner { stays: true });
    run
}

fn with_three_desired() -> Run {
    let mut run = cluster(Feature::Topology.level());
    desire(&mut run, Some(3));
    run
}

fn desire(run: &mut Run, value: Option<u64>) {
    let setting = Setting::Voters;
    run.control(Body::ChangeSetting(ChangeSetting { setting, value }));
}

fn update(run: &mut Run, node: u64, update: MemberUpdate) {
    let node = NodeId(node);
    let decision = run.control(Body::UpdateMember(UpdateMember { node, update }));
    assert!(matches!(decision, Decision::Done { .. }), "{decision:?}");
}

/// Plans to demote a member with an entry of the given kind, and returns whether the plan is accepted.
fn demotes(run: &mut Run, kind: fn(PlanMembers) -> Body, node: u64, voters: [u64; 3]) -> bool {
    let plan = PlanMembers {
        before: run.machine.catalog().voters.clone(),
        voters: ids(voters),
        options: MembershipOptions {
            demoted: ids([node]),
            ..MembershipOptions::default()
        },
        ..PlanMembers::default()
    };
    matches!(run.control(kind(plan)), Decision::Planned(_))
}

fn spares(run: &Run) -> Vec<u64> {
    (1..=5)
        .filter(|node| run.machine.catalog().is_spare(NodeId(*node)))
        .collect()
}

#[test]
fn only_an_operator_demotes_permanently() {
    let mut run = with_three_desired();
    assert_eq!(spares(&run), [4, 5]);
    assert!(demotes(&mut run, Body::ReconcileMembers, 3, [1, 2, 5]));
    run.voters([1, 2, 5], [3, 4]);
    assert_eq!(spares(&run), [3, 4]);
    assert!(demotes(&mut run, Body::PlanMembers, 5, [1, 2, 3]));
    run.voters([1, 2, 3], [4, 5]);
    assert_eq!(spares(&run), [4]);
    assert!(!demotes(&mut run, Body::ReconcileMembers, 3, [1, 2, 5]));
    assert_eq!(run.machine.catalog().cluster.topology.pinned, ids([3]));
    desire(&mut run, Some(3));
    assert_eq!(run.machine.catalog().cluster.topology.pinned, ids([]));
}

#[test]
fn outdated_reconciliation_is_refused() {
    let changes: [fn(&mut Run); 4] = [
        |run| desire(run, None),
        |run| update(run, 3, MemberUpdate::Drained { is: true }),
        |run| update(run, 4, MemberUpdate::Drained { is: true }),
        |run| update(run, 4, MemberUpdate::Standby { zone: "west".into() }),
    ];
    for change in changes {
        let mut run = with_three_desired();
        change(&mut run);
        assert!(!demotes(&mut run, Body::ReconcileMembers, 3, [1, 2, 4]));
    }
}

#[test]
fn demoted_spare_is_no_longer_one() {
    let mut run = with_three_desired();
    for node in [4, 5] {
        assert!(demotes(&mut run, Body::PlanMembers, node, [1, 2, 3]));
        assert!(run.machine.catalog().members_change().is_none());
    }
    assert_eq!(spares(&run), [0; 0]);
}

#[test]
fn released_levels_record_no_spares() {
    let mut run = cluster(Level(4));
    assert_eq!(run.machine.catalog().cluster.topology, Default::default());
    assert!(!demotes(&mut run, Body::PlanMembers, 4, [1, 2, 3]));
}

#[test]
fn leader_zones_are_validated() {
    let mut run = with_three_desired();
    let mut set = |zones: Vec<String>| {
        let decision = run.control(Body::SetLeaderZones(SetLeaderZones { zones }));
        matches!(decision, Decision::Done { .. })
    };
    let numbered = |count: usize| (0..count).map(|zone| zone.to_string()).collect();
    assert!(set(numbered(LEADER_ZONES_MAX)) && !set(numbered(LEADER_ZONES_MAX + 1)));
    assert!(set(vec!["z".repeat(ZONE_BYTES_MAX)]) && !set(vec!["z".repeat(ZONE_BYTES_MAX + 1)]));
    assert!(!set(vec![String::new()]) && !set(vec!["x".into(), "x".into()]));
    assert!(set(vec!["west".into(), "east".into()]));
    update(&mut run, 4, MemberUpdate::Standby { zone: "west".into() });
    assert_eq!(Vec::from_iter(run.machine.catalog().leader_zones()), ["east"]);
}

#[test]
fn spares_follow_the_voters_in_a_switchover() {
    let mut run = with_three_desired();
    update(&mut run, 4, MemberUpdate::Zone { name: "east-4".into() });
    update(&mut run, 5, MemberUpdate::Standby { zone: "west".into() });
    let mut switch = |voters: &[u64], learners: &[u64]| {
        let plan = PlanMembers::switchover(run.machine.catalog(), "");
        assert!(matches!(run.control(Body::PlanMembers(plan)), Decision::Planned(_)));
        run.voters(voters.iter().copied(), learners.iter().copied());
        spares(&run)
    };
    assert_eq!(switch(&[5], &[1, 2, 3, 4]), [0; 0]);
    assert_eq!(switch(&[1, 2, 3], &[4, 5]), [4]);
}

//! Tests of the recorded addresses of another cluster.

use super::*;
use crate::migration::model::lineage::LineageStep;

fn list(addresses: &[&str]) -> Vec<String> {
    addresses.iter().map(|address| (*address).to_owned()).collect()
}

fn record_members(run: &mut Run, cluster: ClusterId, addresses: &[&str]) {
    let addresses = list(addresses);
    done(run.control(Body::StepLineage(LineageStep::RecordMembers { cluster, addresses }))).unwrap();
}

fn announce(run: &mut Run, addresses: &[&str]) {
    let addresses = list(addresses);
    run.hand_over(ChangeId(0), HandoverStep::Announce { addresses })
        .unwrap();
}

#[test]
fn both_clusters_follow_replaced_members() {
    let (mut blue, mut green) = (Run::of(BLUE, LEVEL_MAX), Run::of(GREEN, LEVEL_MAX));
    let change = green.takes_over(BLUE);
    let fence = blue.fence(change);
    green.takeover_step(change, TakeoverStep::Fenced { fence }).unwrap();
    green.carry_from(&blue, change).unwrap();
    blue.hand_over(change, HandoverStep::Commit { fence }).unwrap();
    green.opens(change, fence);

    record_members(&mut blue, GREEN, &["127.0.0.1:1"]);
    record_members(&mut blue, GREEN, &["green:1"]);
    let service = &blue.machine.catalog().cluster.service;
    assert_eq!(service.successor().unwrap().addresses, ["green:1"]);
    assert_eq!(service.successors[&GREEN], ["green:1"]);

    record_members(&mut green, BLUE, &["127.0.0.1:2"]);
    record_members(&mut green, BLUE, &["blue:1"]);
    let catalog = green.machine.catalog();
    assert_eq!(catalog.takeover_by_id(change).unwrap().1.plan.from, ["blue:1"]);
    assert_eq!(catalog.related_clusters()[&BLUE], ["blue:1"]);
}

#[test]
fn load_balancer_is_not_bypassed() {
    for (given, expected) in [
        (&["balancer:1"][..], &["balancer:1"][..]),
        (&["balancer:1", "a:1"][..], &["balancer:1", "b:1"][..]),
    ] {
        let mut blue = Run::of(BLUE, LEVEL_MAX);
        announce(&mut blue, given);
        record_members(&mut blue, GREEN, &["a:1"]);
        record_members(&mut blue, GREEN, &["b:1"]);
        assert_eq!(
            blue.machine.catalog().cluster.service.successors[&GREEN],
            list(expected)
        );
    }
}

#[test]
fn recording_members_requires_level_5() {
    for (level, is_recorded) in [(Level(4), false), (Level(5), true)] {
        let mut blue = Run::of(BLUE, level);
        announce(&mut blue, &["a:1"]);
        let catalog = blue.machine.catalog();
        assert_eq!(catalog.has_new_members(GREEN, &list(&["a:1"])), is_recorded);
        assert!(!catalog.has_new_members(GREEN, &[]));
        assert!(!catalog.has_new_members(ClusterId(1234), &list(&["a:1"])));
    }
}

#[test]
fn running_migration_accepts_new_source() {
    let (_, mut green) = both_clusters();
    let decision = green.control(Body::PlanMigration(events_of(BLUE)));
    assert!(matches!(decision, Decision::Planned(_)), "{decision:?}");
    let set = |addresses| {
        let cluster = BLUE;
        Body::StepLineage(LineageStep::SetSource { cluster, addresses })
    };
    let addresses = list(&["new:1"]);
    assert!(green.machine.catalog().has_new_source(BLUE, &addresses));
    assert_eq!(done(green.control(set(Vec::new()))), Err("migration_invalid"));
    done(green.control(set(addresses.clone()))).unwrap();
    assert!(!green.machine.catalog().has_new_source(BLUE, &addresses));
}

#[test]
fn response_replaces_no_address() {
    let mut blue = Run::of(BLUE, LEVEL_MAX);
    announce(&mut blue, &["green:1"]);
    for address in ["green:1", "other:1"] {
        let (cluster, addresses) = (GREEN, list(&[address]));
        done(blue.control(Body::StepLineage(LineageStep::RecordFirstMembers {
            cluster,
            addresses,
        })))
        .unwrap();
    }
    assert_eq!(blue.machine.catalog().cluster.service.successors[&GREEN], ["green:1"]);
    record_members(&mut blue, GREEN, &["green:2"]);
    assert_eq!(blue.machine.catalog().cluster.service.successors[&GREEN], ["green:2"]);
}

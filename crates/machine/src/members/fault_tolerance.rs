//! Fault tolerance: the number of additional members that can fail without losing the quorum, before, during and after
//! a membership change.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use crate::{Catalog, Caution, FaultTolerance, FaultTolerancePhase, NodeId, PlanDirection, PlanMembers, When};

/// Returns how many more voters can fail while every group retains a quorum, or `None` if some group has no quorum now.
#[must_use]
pub fn may_fail<'g>(
    groups: impl IntoIterator<Item = &'g BTreeSet<NodeId>>,
    is_alive: impl Fn(NodeId) -> bool,
) -> Option<u64> {
    let spare = |group: &BTreeSet<NodeId>| {
        let alive = group.iter().filter(|node| is_alive(**node)).count() as u64;
        alive.checked_sub(majority(group.len()))
    };
    groups.into_iter().map(spare).min().flatten()
}

fn majority(voters: usize) -> u64 {
    voters as u64 / 2 + 1
}

impl FaultTolerance {
    /// Computes the fault tolerance of a plan, given which nodes are alive. New voters count as alive because the
    /// change waits for them to catch up, unless the plan makes them voters before they have the data.
    #[must_use]
    pub fn of(catalog: &Catalog, plan: Option<&PlanMembers>, is_alive: impl Fn(NodeId) -> bool) -> FaultTolerance {
        let before = &catalog.voters;
        let mut steps = vec![FaultTolerancePhase {
            when: When::Before,
            voters: vec![before.clone()],
            may_fail: may_fail([before], &is_alive),
        }];
        let Some(plan) = plan else {
            return FaultTolerance {
                steps,
                cautions: cautions(catalog, before),
            };
        };
        let after = &plan.after(catalog);
        // Add the placeholder members, so that the warnings can name them.
        let mut catalog = Cow::Borrowed(catalog);
        if !plan.options.expected.is_empty() {
            catalog.to_mut().expect(&plan.options.expected);
        }
        let counts = |node: NodeId| {
            if before.contains(&node) {
                is_alive(node)
            } else {
                plan.options.direction != PlanDirection::BeforeData
            }
        };
        if after != before && plan.options.direction != PlanDirection::OneStep {
            steps.push(FaultTolerancePhase {
                when: When::During,
                voters: vec![before.clone(), after.clone()],
                may_fail: may_fail([before, after], counts),
            });
        }
        steps.push(FaultTolerancePhase {
            when: When::After,
            voters: vec![after.clone()],
            may_fail: may_fail([after], counts),
        });
        FaultTolerance {
            steps,
            cautions: cautions(&catalog, after),
        }
    }
}

fn cautions(catalog: &Catalog, voters: &BTreeSet<NodeId>) -> Vec<Caution> {
    let mut zones: BTreeMap<&str, Vec<NodeId>> = BTreeMap::new();
    for voter in voters {
        let notes = catalog.cluster.members.attributes.get(voter);
        zones
            .entry(notes.map_or("", |notes| &notes.zone))
            .or_default()
            .push(*voter);
    }
    let is_needed = |nodes: &Vec<NodeId>| ((voters.len() - nodes.len()) as u64) < majority(voters.len());
    let needed = zones
        .iter()
        .filter(|(zone, nodes)| !zone.is_empty() && voters.len() > nodes.len() && is_needed(nodes));
    let needed = needed.map(|(zone, _)| Caution::Zone {
        zone: (*zone).to_owned(),
    });
    // After a switchover, the other zone has the standbys.
    let (distant, near): (Vec<NodeId>, Vec<NodeId>) = voters.iter().partition(|node| catalog.is_with_standbys(**node));
    let distant = distant.into_iter().filter(|_| !near.is_empty());
    let distant = distant.map(|node| Caution::WithStandbys {
        node: catalog.named(node),
    });
    let halves = halves(catalog, voters, &zones);
    halves.into_iter().chain(needed).chain(distant).collect()
}

/// Returns a partition of an even number of voters that leaves neither half with a quorum. Prefers a partition along
/// zone boundaries.
fn halves(catalog: &Catalog, voters: &BTreeSet<NodeId>, zones: &BTreeMap<&str, Vec<NodeId>>) -> Option<Caution> {
    let half = voters.len() / 2;
    if voters.is_empty() || voters.len() % 2 == 1 {
        return None;
    }
    // Limit the search to 16 zones. With more, there is about one voter per zone anyway.
    let groups: Vec<&Vec<NodeId>> = zones.values().take(16).collect();
    let choices = 1_u32 << groups.len();
    let chosen = |choice: u32| -> BTreeSet<NodeId> {
        let taken = groups
            .iter()
            .enumerate()
            .filter(|(position, _)| choice >> position & 1 == 1);
        taken.flat_map(|(_, nodes)| nodes.iter().copied()).collect()
    };
    let between_zones = (1..choices).map(chosen).find(|side| side.len() == half);
    let one = between_zones.unwrap_or_else(|| voters.iter().take(half).copied().collect());
    debug_assert!(one.len() == half && one.is_subset(voters));
    let names = |nodes: BTreeSet<NodeId>| nodes.into_iter().map(|node| catalog.named(node)).collect();
    let other = names(voters - &one);
    Some(Caution::Halves { one: names(one), other })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::codec::Codec;
    use crate::{ClusterCatalog, MemberAttributes, MembershipOptions};

    /// Returns every subset of the first `count` nodes.
    fn subsets(count: u64) -> impl Iterator<Item = BTreeSet<NodeId>> {
        (0..1_u64 << count).map(move |bits| {
            (1..=count)
                .filter(|node| bits >> (node - 1) & 1 == 1)
                .map(NodeId)
                .collect()
        })
    }

    fn has_majority(group: &BTreeSet<NodeId>, alive: &BTreeSet<NodeId>) -> bool {
        (group & alive).len() * 2 > group.len()
    }

    /// Checks exhaustively, for all plans with up to five voters and all sets of live nodes, that the reported
    /// tolerance is exact.
    #[test]
    fn reported_fault_tolerance_is_exact() {
        const NODES: u64 = 5;
        let all: Vec<BTreeSet<NodeId>> = subsets(NODES).collect();
        let mut plans = 0;
        for before in all.iter().filter(|voters| !voters.is_empty()) {
            for after in all.iter().filter(|voters| !voters.is_empty()) {
                let groups = [before, after];
                for alive in &all {
                    let message = may_fail(groups, |node| alive.contains(&node));
                    let survives = |alive: &BTreeSet<NodeId>| groups.iter().all(|group| has_majority(group, alive));
                    let worst = |failures: usize| {
                        let left = all.iter().filter(|left| left.is_subset(alive));
                        left.filter(|left| left.len() + failures == alive.len()).all(survives)
                    };
                    match message {
                        None => assert!(!survives(alive), "{before:?} {after:?} {alive:?}"),
                        Some(message) => {
                            let message = message as usize;
                            assert!(worst(message), "{before:?} {after:?} {alive:?}: {message} is too high");
                            assert!(
                                message >= alive.len() || !worst(message + 1),
                                "{before:?} {after:?} {alive:?}: {message} is too low"
                            );
                        }
                    }
                    plans += 1;
                }
            }
        }
        assert_eq!(plans, 31 * 31 * 32);
    }

    fn catalog(voters: u64, zones: &[&str]) -> Catalog {
        let mut cluster = ClusterCatalog::default();
        for (node, zone) in (1..).zip(zones) {
            let notes = MemberAttributes {
                zone: (*zone).to_owned(),
                ..MemberAttributes::default()
            };
            cluster.members.attributes.insert(NodeId(node), notes);
        }
        Catalog {
            cluster,
            voters: (1..=voters).map(NodeId).collect(),
            ..Catalog::default()
        }
    }

    #[test]
    fn voters_in_many_zones_are_halved() {
        let zones: Vec<String> = (0..34).map(|zone| format!("z{zone:02}")).collect();
        let zones: Vec<&str> = zones.iter().map(String::as_str).collect();
        let cautions = FaultTolerance::of(&catalog(34, &zones), None, |_| true).cautions;
        assert!(matches!(&cautions[..], [Caution::Halves { one, other }] if one.len() == 17 && other.len() == 17));
    }

    #[test]
    fn even_voters_and_two_zones_cause_warnings() {
        let cautions = |voters, zones: &[&str]| {
            let tolerance = FaultTolerance::of(&catalog(voters, zones), None, |_| true);
            assert_eq!(
                FaultTolerance::from_bytes(&tolerance.to_bytes()).as_ref(),
                Ok(&tolerance)
            );
            tolerance.cautions
        };
        assert_eq!(cautions(3, &[]), []);
        assert_eq!(cautions(3, &["x", "y", "z"]), []);
        assert_eq!(cautions(3, &["x", "y", "x"]), [Caution::Zone { zone: "x".into() }]);
        assert!(matches!(cautions(4, &[])[..], [Caution::Halves { .. }]));
        let halves = cautions(4, &["x", "y", "x", "y"]);
        let Caution::Halves { one, other } = &halves[0] else {
            panic!("{halves:?}")
        };
        let ids = [one, other].map(|side| side.iter().map(|named| named.node.0).collect::<Vec<_>>());
        assert_eq!(ids, [[1, 3], [2, 4]]);
        assert_eq!(halves.len(), 3);
    }

    #[test]
    fn tolerance_is_reported_for_each_phase() {
        let plan = |voters: &[u64], way| {
            let plan = PlanMembers {
                voters: voters.iter().copied().map(NodeId).collect(),
                ..PlanMembers::default()
            };
            let plan = PlanMembers {
                options: MembershipOptions {
                    direction: way,
                    ..plan.options
                },
                ..plan
            };
            let tolerance = FaultTolerance::of(&catalog(3, &[]), Some(&plan), |node| node != NodeId(3));
            (
                tolerance.steps.iter().map(|step| step.may_fail).collect::<Vec<_>>(),
                tolerance.least(),
            )
        };
        assert_eq!(
            plan(&[1, 2, 4], PlanDirection::Joint),
            (vec![Some(0), Some(0), Some(1)], Some(0))
        );
        assert_eq!(plan(&[1, 2], PlanDirection::OneStep), (vec![Some(0), Some(0)], Some(0)));
        assert_eq!(
            plan(&[1, 4, 5], PlanDirection::BeforeData),
            (vec![Some(0), None, None], None)
        );
    }
}

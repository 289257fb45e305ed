//! Switches to the new voters once they have caught up. A node that joins under the name of a failed voter replaces
//! that voter.

use std::collections::BTreeSet;
use std::time::Duration;

use client::health::Zones;
use machine::{
    Body, Catalog, ChangeStep, Feature, LeaderWait, LeaderWaitKind, MembershipOptions, NodeId, PlanDirection,
    PlanMembers, Setting, Stage, Step, may_fail,
};

use super::absence_duty::Absent;
use crate::background::{Due, Duty, LeaderView};
use crate::limits::REPLACE_AFTER;

#[derive(Default)]
pub(crate) struct Members {
    absent: Absent,
    dead: Absent,
}

impl Duty for Members {
    fn next(&mut self, view: &LeaderView<'_>) -> Option<Due> {
        let gone = self.absent.observe(view.members, view.node, view.now, REPLACE_AFTER);
        let catalog = view.catalog();
        if !catalog.has(Feature::Members) {
            return None;
        }
        let removed_after = removed_after(catalog);
        let dead = self.dead.observe(view.members, view.node, view.now, removed_after);
        let lives = |node: &NodeId| crate::raft::is_alive(view.members, view.node, *node);
        let may_vote = |node: &NodeId| catalog.voters.contains(node) || view.summary.tiering.may_vote(*node);
        let is_current = |node: &NodeId| lives(node) && view.caught_up.contains(node);
        let is_ready = |node: &NodeId| *node == view.node || is_current(node) && may_vote(node);
        let Some((change, record, roster)) = catalog.members_change() else {
            let autopilot = || without_dead(catalog, &dead).filter(|_| !removed_after.is_zero());
            return replacement(view, &gone, is_ready).or_else(autopilot);
        };
        let mut new = roster.after.difference(&catalog.voters);
        // Once the Raft configuration starts to change, writes also require a majority of the new voters.
        let present = roster.after.iter().filter(|node| is_ready(node)).count();
        let can = new.all(is_ready) && present * 2 > roster.after.len();
        let is_due = record.stage != Stage::Switched
            && (can || catalog.cluster.members.options.direction == PlanDirection::BeforeData);
        is_due.then(|| {
            let (step, reason) = (Step::Switch, String::new());
            let body = Body::ChangeStep(ChangeStep { change, step, reason });
            Due::new(body, "changing the set of voters")
        })
    }

    fn waits(&self, view: &LeaderView<'_>) -> Vec<LeaderWait> {
        let catalog = view.catalog();
        if !catalog.has(Feature::Members) || catalog.members_change().is_some() {
            return Vec::new();
        }
        let replacements = catalog
            .learners
            .iter()
            .filter_map(|new| self.replacement_wait(view, *new));
        let kind = LeaderWaitKind::Membership;
        let messages = replacements.chain(self.removal_wait(view));
        messages.map(|message| LeaderWait { kind, message }).collect()
    }
}

impl Members {
    fn replacement_wait(&self, view: &LeaderView<'_>, new: NodeId) -> Option<String> {
        // A learner that is older than the voter is an abandoned attempt to rejoin.
        let old = view.catalog().namesake(new).filter(|old| *old < new)?;
        let when = match self.absent.countdowns(view.now, REPLACE_AFTER).get(&old) {
            None => format!("once node {old} has not responded for {} s", REPLACE_AFTER.as_secs()),
            Some(left) if left.is_zero() => format!("once node {new} is running and has caught up"),
            Some(left) => format!("in {} s, unless node {old} responds again", left.as_secs()),
        };
        let name = view.catalog().node_name(old);
        Some(format!(
            "node {new} joined under the name {name}, and replaces the voter with that name {when}"
        ))
    }

    fn removal_wait(&self, view: &LeaderView<'_>) -> Option<String> {
        let catalog = view.catalog();
        let threshold = Some(removed_after(catalog)).filter(|threshold| !threshold.is_zero())?;
        let mut silent = self.dead.countdowns(view.now, threshold);
        silent.retain(|node, _| catalog.voters.contains(node));
        let due = without_dead(catalog, &silent.keys().copied().collect())?;
        let left = silent.values().max()?.as_secs();
        Some(format!(
            "{} within {left} s, unless they respond again (remove-dead-seconds)",
            due.description
        ))
    }
}

/// Returns the time after which unresponsive voters are removed, or zero if they never are.
fn removed_after(catalog: &Catalog) -> Duration {
    Duration::from_secs(catalog.setting(Setting::RemoveDeadSeconds).unwrap_or(0))
}

/// Plans the removal of dead voters if that increases the number of further failures that the cluster tolerates. With
/// a desired topology, they are demoted instead.
fn without_dead(catalog: &Catalog, dead: &BTreeSet<NodeId>) -> Option<Due> {
    let left: BTreeSet<NodeId> = catalog.voters.difference(dead).copied().collect();
    // A removal is permanent, but a zone usually returns.
    let survives_a_zone = |voters: &BTreeSet<NodeId>| {
        Zones::from_iter(voters.iter().map(|node| (catalog.zone_of(*node), true))).may_fail() > 0
    };
    if catalog.desired_voters().is_some() || survives_a_zone(&catalog.voters) && !survives_a_zone(&left) {
        return None;
    }
    let spare = |voters| may_fail([voters], |node| left.contains(&node));
    let (now, then) = (spare(&catalog.voters)?, spare(&left)?);
    (then > now).then(|| {
        let plan = PlanMembers {
            before: catalog.voters.clone(),
            voters: left.clone(),
            reason: "they have been unresponsive for too long".to_owned(),
            ..PlanMembers::default()
        };
        let removed = catalog.voters.intersection(dead);
        let names: Vec<String> = removed.map(|node| catalog.node_name(*node)).collect();
        Due::new(Body::PlanMembers(plan), format!("removing {}", names.join(" and ")))
    })
}

/// Plans the replacement of a failed member by a node that joined under the same name. A replacement that failed before
/// it was promoted is removed in favor of the next one.
fn replacement(view: &LeaderView<'_>, gone: &BTreeSet<NodeId>, is_ready: impl Fn(&NodeId) -> bool) -> Option<Due> {
    let catalog = view.catalog();
    let address = |node: &NodeId| catalog.cluster.nodes.get(node).map(|node| &node.peer_address);
    // If the new node responds at the old node's address, the old node is not merely restarting: there is no reason to wait.
    let is_displaced = |old: &NodeId, new: &NodeId| {
        address(old) == address(new) && !crate::raft::is_alive(view.members, view.node, *old)
    };
    let lost = |new: &NodeId| {
        let old = catalog.namesake(*new)?;
        (gone.contains(&old) || is_displaced(&old, new)).then_some(old)
    };
    let mut new = catalog.learners.iter().filter(|new| is_ready(new));
    let replaced = new.find_map(|new| Some((*new, lost(new)?)));
    let members = catalog.voters.union(&catalog.learners);
    let members = members.copied().filter(|node| is_ready(node));
    let followed = members.flat_map(|new| catalog.members_with_same_name(new).filter(move |old| *old < new));
    let dropped = followed.filter(|old| gone.contains(old) && catalog.learners.contains(old));
    let dropped: BTreeSet<NodeId> = dropped.collect();
    let what = match replaced {
        Some((new, lost)) => format!(
            "promoting node {new} to replace {}, node {lost}",
            catalog.node_name(lost)
        ),
        None if dropped.is_empty() => return None,
        None => "removing members that have been replaced".to_owned(),
    };
    let mut voters = catalog.voters.clone();
    if let Some((new, lost)) = replaced {
        voters.remove(&lost);
        voters.insert(new);
    }
    let plan = PlanMembers {
        before: catalog.voters.clone(),
        voters,
        reason: "a new node joined under the same name".to_owned(),
        options: MembershipOptions {
            dropped,
            ..MembershipOptions::default()
        },
        ..PlanMembers::default()
    };
    Some(Due::new(Body::PlanMembers(plan), what))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::time::Duration;

    use environment::Instant;
    use machine::{Catalog, ClusterCatalog, Index, Level, Node, TimeMs};

    use super::*;
    use crate::raft::MemberView;
    use crate::state::applied_state::AppliedSummary;

    fn catalog() -> Catalog {
        let node = |id: u64, name: &str| Node {
            nonce: 1,
            name: name.into(),
            peer_address: format!("host-{id}:7071"),
            http_address: String::new(),
            level_max: Level(2),
            binary: String::new(),
        };
        let names = [(1, "a"), (2, "b"), (3, "c"), (4, "c")];
        Catalog {
            cluster: ClusterCatalog {
                level: Level(2),
                nodes: names.map(|(id, name)| (NodeId(id), node(id, name))).into(),
                ..ClusterCatalog::default()
            },
            voters: [1, 2, 3].map(NodeId).into(),
            learners: [NodeId(4)].into(),
            ..Catalog::default()
        }
    }

    #[test]
    fn same_name_replaces_voter_after_delay() {
        let summary = AppliedSummary {
            applied: Index(1000),
            catalog: catalog().into(),
            ..AppliedSummary::default()
        };
        let mut duty = Members::default();
        let mut due = |third_lives: bool, is_near: bool, after: Duration| {
            let near = is_near.then_some(NodeId(4)).into_iter().collect();
            let members = [1, 2, 3, 4].map(|node| MemberView {
                node: NodeId(node),
                voter: node < 4,
                matched: Some(Index(1000)),
                alive: node != 3 || third_lives,
            });
            let view = LeaderView {
                level_warning: None,
                summary: &summary,
                members: &members,
                caught_up: &near,
                levels: &BTreeMap::new(),
                node: NodeId(1),
                now: Instant::default() + after,
                log_time: TimeMs(0),
            };
            duty.next(&view).map(|due| match due.body {
                Body::PlanMembers(plan) => plan.voters,
                other => panic!("{other:?}"),
            })
        };
        let second = Duration::from_secs(1);
        assert_eq!(due(false, true, second), None, "node 3 may still return");
        assert_eq!(due(true, true, second + REPLACE_AFTER), None, "node 3 has returned");
        assert_eq!(due(false, true, second * 2 + REPLACE_AFTER), None);
        let long = second * 3 + REPLACE_AFTER * 2;
        assert_eq!(due(false, false, long), None, "node 4 has not caught up");
        let after = due(false, true, long);
        assert_eq!(after, Some([1, 2, 4].map(NodeId).into()));
    }

    #[test]
    fn pending_replacement_shows_countdown() {
        let summary = AppliedSummary {
            catalog: catalog().into(),
            ..AppliedSummary::default()
        };
        let mut duty = Members::default();
        let mut wait = |third_lives: bool, seconds: u64| {
            let members = [1, 2, 3, 4].map(|node| MemberView {
                node: NodeId(node),
                voter: node < 4,
                matched: None,
                alive: node != 3 || third_lives,
            });
            let view = LeaderView {
                level_warning: None,
                summary: &summary,
                members: &members,
                caught_up: &BTreeSet::new(),
                levels: &BTreeMap::new(),
                node: NodeId(1),
                now: Instant::default() + Duration::from_secs(seconds),
                log_time: TimeMs(0),
            };
            assert!(duty.next(&view).is_none());
            duty.waits(&view).remove(0).message
        };
        assert!(wait(true, 0).contains("once node 3"));
        assert!(wait(false, 10).contains("in 30 s"));
        assert!(wait(false, 22).contains("in 18 s"));
        assert!(wait(false, 40).contains("once node 4"));
    }

    #[test]
    fn same_address_replaces_without_waiting() {
        let mut catalog = catalog();
        catalog.cluster.nodes.get_mut(&NodeId(4)).unwrap().peer_address = "host-3:7071".into();
        let summary = AppliedSummary {
            catalog: catalog.into(),
            ..AppliedSummary::default()
        };
        for old_is_alive in [true, false] {
            let members = [1, 2, 3, 4].map(|node| MemberView {
                node: NodeId(node),
                voter: node < 4,
                matched: None,
                alive: node != 3 || old_is_alive,
            });
            let view = LeaderView {
                level_warning: None,
                summary: &summary,
                members: &members,
                caught_up: &[NodeId(4)].into(),
                levels: &BTreeMap::new(),
                node: NodeId(1),
                now: Instant::default(),
                log_time: TimeMs(0),
            };
            assert_eq!(Members::default().next(&view).is_none(), old_is_alive);
        }
    }

    #[test]
    fn removal_keeps_the_tolerance_of_a_zone() {
        let removes = |zones: &str, desired: Option<u64>| {
            let mut catalog = Catalog::default();
            for (node, zone) in (1..).map(NodeId).zip(zones.chars()) {
                catalog.voters.insert(node);
                catalog.cluster.members.attributes.entry(node).or_default().zone = zone.into();
            }
            catalog
                .cluster
                .settings
                .extend(desired.map(|voters| (Setting::Voters, voters)));
            without_dead(&catalog, &[NodeId(1), NodeId(2)].into()).is_some()
        };
        assert!(!removes("xxyyz", None));
        assert!(removes("xyxyz", None), "the remaining voters are in three zones");
        assert!(removes("xxyyy", None), "there was no tolerance to lose");
        assert!(!removes("xyxyz", Some(5)));
    }

    #[test]
    fn dead_voters_are_removed_if_tolerance_improves() {
        let of = |voters: u64| Catalog {
            voters: (1..=voters).map(NodeId).collect(),
            ..catalog()
        };
        let left = |voters: u64, dead: &[u64]| {
            let dead = dead.iter().copied().map(NodeId).collect();
            without_dead(&of(voters), &dead).map(|due| match due.body {
                Body::PlanMembers(plan) => plan.voters.len(),
                other => panic!("{other:?}"),
            })
        };
        assert_eq!(
            left(3, &[3]),
            None,
            "two voters tolerate no more failures than two of three"
        );
        assert_eq!(left(5, &[4]), None);
        assert_eq!(left(5, &[4, 5]), Some(3));
        assert_eq!(left(5, &[3, 4, 5]), None, "there is no majority");
    }
}

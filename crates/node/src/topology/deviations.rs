//! Describes how the cluster differs from its desired topology.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use client::health::Zones;
use machine::{Catalog, LeaderWait, LeaderWaitKind, NodeId, Setting};

use crate::background::LeaderView;

/// Reports a wrong number of voters, or voters that depend on one zone although the members are in three.
pub(super) fn of_voters(catalog: &Catalog) -> Option<LeaderWait> {
    let (count, desired) = (catalog.voters.len(), catalog.desired_voters()?);
    let spares = || catalog.learners.iter().filter(|node| catalog.is_spare(**node));
    let is_maintained =
        catalog.setting(Setting::RollingSince).is_some() || catalog.voters.iter().any(|node| catalog.is_drained(*node));
    let advice = |otherwise| {
        if is_maintained {
            "the leader waits for the end of the drain or the rolling restart"
        } else {
            otherwise
        }
    };
    let wrong_count = |otherwise| {
        format!(
            "the number of voters is {count}, but should be {desired}: {}",
            advice(otherwise)
        )
    };
    let message = match count.cmp(&desired) {
        Ordering::Less if spares().next().is_none() => wrong_count("add a node, because there is no spare"),
        Ordering::Less => wrong_count(
            "the leader promotes spares once they have caught up, unless that would lower the tolerance of zone failures",
        ),
        Ordering::Greater => wrong_count(
            "the leader neither lowers the fault tolerance nor reverses a promotion, so run `seachange members demote`",
        ),
        Ordering::Equal => {
            let zones = catalog.voters.iter().chain(spares()).map(|node| catalog.zone_of(*node));
            let can_spread = count >= 3 && count != 4 && BTreeSet::from_iter(zones).len() >= 3;
            let voters = Zones::from_iter(catalog.voters.iter().map(|node| (catalog.zone_of(*node), true)));
            let zone = voters.critical().next().filter(|_| can_spread)?;
            let advice = advice("start or add nodes in the other zones");
            format!("the voters are not spread, so the loss of zone {zone:?} would stop the cluster: {advice}")
        }
    };
    let kind = LeaderWaitKind::Topology;
    Some(LeaderWait { kind, message })
}

/// Reports a leader that is in none of the preferred zones.
pub(super) fn of_leader(view: &LeaderView<'_>) -> Option<LeaderWait> {
    let catalog = view.catalog();
    if catalog.leader_zones().next().is_none() || catalog.leader_rank(view.node).is_some() {
        return None;
    }
    let preferred = || {
        catalog
            .voters
            .iter()
            .filter(|node| catalog.leader_rank(**node).is_some())
    };
    let is_requested = |node: NodeId| {
        catalog
            .cluster
            .members
            .leadership_request
            .is_some_and(|(_, to)| to == node)
    };
    let (displaced, deviates) = (LeaderWaitKind::LeaderDisplaced, LeaderWaitKind::Topology);
    let (kind, reason) = match () {
        () if preferred().next().is_none() => (
            deviates,
            ", which have no voter: add a node there, or change leader-zones",
        ),
        () if is_requested(view.node) => (displaced, ", because an operator transferred the leadership to it"),
        () if catalog.setting(Setting::RollingSince).is_some() => (displaced, " during a rolling restart"),
        () if preferred().all(|node| catalog.is_drained(*node)) => (displaced, ", whose voters are drained"),
        () => (deviates, ": it hands over when a voter there is fit to lead"),
    };
    let name = catalog.node_name(view.node);
    let message = format!("the leader {name} is outside the preferred zones{reason}");
    Some(LeaderWait { kind, message })
}

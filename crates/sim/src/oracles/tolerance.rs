//! Checks that a change towards the desired topology never lowers the tolerance of node or zone failures.
//!
//! The leader acts on heartbeats, which lag behind the truth. A member therefore counts as alive or as dead only if it has
//! been so for some time, and a plan is a violation only if it lowers the tolerance whatever the state of the others is.

use std::collections::{BTreeMap, BTreeSet};

use machine::{Catalog, ChangeId, ClusterId, NodeId, Subject};

use super::watch::Finding;
use crate::fleet::{Number, name};
use crate::world::{Nanos, SECOND};

const NEVER_LOWERS: &str = "reconciliation never lowers the tolerance";
/// The time after a fault for which a member may still appear dead. A hung connection fails after 20 seconds.
const SOUND_AFTER: Nanos = 25 * SECOND;
/// The time after its exit for which a member may still appear alive.
const DOWN_AFTER: Nanos = 10 * SECOND;

/// The true state of a node at one time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    /// It serves, and it has no fault and no faulty link.
    Sound,
    /// It has no process, and its cluster has a sound leader.
    Down,
    Unknown,
}

#[derive(Debug, Default)]
pub struct Tolerance {
    /// The condition of each node by name, and the time from which a leader must have noticed it.
    conditions: BTreeMap<String, (Condition, Nanos)>,
    checked: BTreeSet<(ClusterId, ChangeId)>,
}

impl Tolerance {
    /// Records a node's condition.
    pub fn observe(&mut self, number: Number, condition: Condition, now: Nanos) {
        let known = self.conditions.entry(name(number)).or_insert((condition, now));
        if known.0 != condition {
            let delay = if condition == Condition::Down {
                DOWN_AFTER
            } else {
                SOUND_AFTER
            };
            *known = (condition, now + delay);
        }
    }

    /// Checks the latest plan of a cluster's leader, when the first node has applied it.
    ///
    /// # Errors
    /// Reports a plan that lowers either tolerance.
    pub fn check(&mut self, catalog: &Catalog, now: Nanos) -> Result<(), Finding> {
        let change = catalog.cluster.topology.change;
        let change = change.filter(|change| self.checked.insert((catalog.cluster.id, *change)));
        let Some(Subject::Members(roster)) = change.and_then(|change| Some(&catalog.changes.get(&change)?.subject))
        else {
            return Ok(());
        };
        let condition = |node: NodeId| match self.conditions.get(&catalog.node_name(node)) {
            // A wiped node has joined again under its name.
            _ if catalog.members_with_same_name(node).count() > 1 || catalog.is_drained(node) => Condition::Unknown,
            Some((condition, from)) if *from <= now => *condition,
            Some(_) | None => Condition::Unknown,
        };
        let mut possible = vec![BTreeSet::new()];
        for node in roster.before.union(&roster.after).copied() {
            let with_node = Vec::from_iter(possible.iter().map(|alive| alive | &BTreeSet::from([node])));
            match condition(node) {
                Condition::Sound => possible = with_node,
                Condition::Unknown => possible.extend(with_node),
                Condition::Down => {}
            }
        }
        let is_safe = |alive: &BTreeSet<NodeId>| {
            let [before, after] = [&roster.before, &roster.after].map(|voters| tolerance(catalog, voters, alive));
            after.0 >= before.0 && after.1 >= before.1
        };
        if possible.iter().any(is_safe) {
            return Ok(());
        }
        let [before, after] = [&roster.before, &roster.after].map(|voters| {
            let describe = |node: &NodeId| format!("{} in {}", catalog.node_name(*node), catalog.zone_of(*node));
            Vec::from_iter(voters.iter().map(describe)).join(", ")
        });
        Err((
            NEVER_LOWERS,
            format!("the leader changes the voters from {before} to {after}"),
        ))
    }
}

/// Returns the lowest numbers of nodes and of zones whose loss leaves no quorum.
fn tolerance(catalog: &Catalog, voters: &BTreeSet<NodeId>, alive: &BTreeSet<NodeId>) -> (usize, Option<u32>) {
    let zones = Vec::from_iter(catalog.zones_of(voters));
    let left = |lost: u32| {
        let remains = |node: &&NodeId| {
            let position = zones.iter().position(|zone| zone == catalog.zone_of(**node));
            position.is_some_and(|position| lost >> position & 1 == 0)
        };
        voters.intersection(alive).filter(remains).count()
    };
    let fatal = (0..1 << zones.len()).filter(|lost| left(*lost) * 2 <= voters.len());
    (
        left(0).saturating_sub(voters.len() / 2),
        fatal.map(u32::count_ones).min(),
    )
}

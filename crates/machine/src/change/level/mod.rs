//! The cluster's level: the set of features that all nodes use, from the entry that enables it.
//!
//! Nodes of earlier releases park at any entry that they do not know. A level raise therefore has no planning entry.
//! Its readiness is computed from the node registrations, which every release writes, and the entry that enables the
//! level is its only entry.
//!
//! A member *holds the level*, which prevents a raise, by registering the current level as its maximum although its
//! binary supports a higher one. Nodes of every release then treat it as a member that is not ready.

pub(crate) mod features;
mod variant_fields;

use std::collections::BTreeSet;

use crate::change::lifecycle;
use crate::state::machine::Machine;
use crate::{
    Blocker, BlockerKind, Catalog, ChangeEventKind, Decision, Feature, Index, Level, Node, NodeId, Raise, RaiseWithout,
    RegisterNode, Stage, StateError, StateRead, Subject, TimeMs, refused,
};

/// The separator between a binary's version and its real maximum level, in the registration of a member that holds the
/// level.
const HOLDS: &str = ", holds the level; knows ";

/// The next level, and the blockers of raising to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NextLevel {
    pub level: Level,
    /// Members that do not support the level or that hold it. If empty, the level can be raised.
    pub blockers: Vec<Blocker>,
}

/// Returns the next level and its blockers, or `None` if no member supports a higher level.
#[must_use]
pub fn next_level(catalog: &Catalog, without: &BTreeSet<NodeId>, now: TimeMs) -> Option<NextLevel> {
    let level = Level(catalog.cluster.level.0 + 1);
    let members = || catalog.voters.union(&catalog.learners);
    let known = |id: &NodeId| catalog.cluster.nodes.get(id);
    let knows = |node: &Node| node.holds().unwrap_or(node.level_max) >= level;
    if catalog.cluster.level == Level(0) || !members().filter_map(known).any(knows) {
        return None;
    }
    let blocker = |id: &NodeId| {
        let node = known(id).filter(|node| node.level_max < level && !without.contains(id))?;
        let (level_max, named) = (node.level_max, catalog.named(*id));
        let kind = match node.holds() {
            Some(_) => BlockerKind::Release { node: named },
            None => BlockerKind::Binary { node: named, level_max },
        };
        let (node, since) = (Some(*id), now);
        Some(Blocker { node, since, kind })
    };
    let mut blockers: Vec<Blocker> = members().filter_map(blocker).collect();
    // A hold is recorded for each member, but one request releases it for all of them, so it is reported once.
    let mut is_reported = false;
    blockers.retain(|blocker| {
        !matches!(blocker.kind, BlockerKind::Release { .. }) || !std::mem::replace(&mut is_reported, true)
    });
    if !leaves_majority(catalog, without) {
        blockers.push(Blocker {
            node: None,
            since: now,
            kind: BlockerKind::Majority,
        });
    }
    Some(NextLevel { level, blockers })
}

fn leaves_majority(catalog: &Catalog, without: &BTreeSet<NodeId>) -> bool {
    without.is_empty() || catalog.is_majority(catalog.voters.difference(without).count())
}

impl Machine {
    /// Raises the level, or rejects the request. The members in `without` will need a newer binary before they can
    /// continue to apply entries.
    pub(crate) fn raise_level(
        &mut self,
        index: Index,
        request: RaiseWithout,
        state: &dyn StateRead,
    ) -> Result<Decision, StateError> {
        let (time, level) = (self.position.time, request.level);
        let decision = raise(self.catalog_mut(), index, time, request);
        if matches!(decision, Decision::Done { .. }) && level == Feature::VariantFields.level() {
            self.mark_variant_fields(state)?;
        }
        if matches!(decision, Decision::Done { .. }) && level == Feature::StreamFormats.level() {
            self.record_earlier_formats();
        }
        Ok(decision)
    }
}

fn raise(catalog: &mut Catalog, index: Index, time: TimeMs, request: RaiseWithout) -> Decision {
    let RaiseWithout { level, without } = request;
    if level.0 != catalog.cluster.level.0 + 1 {
        let reason = format!(
            "the cluster is at level {}: the level can only be raised one step at a time, and cannot be lowered",
            catalog.cluster.level
        );
        return refused("level_out_of_order", reason);
    }
    let members = catalog.voters.union(&catalog.learners);
    let behind = members
        .filter(|id| !without.contains(id))
        .filter_map(|id| catalog.cluster.nodes.get(id))
        .find(|node| node.level_max < level);
    if let Some(node) = behind {
        let reason = format!(
            "node {} supports levels up to {}: upgrade its binary first",
            node.name, node.level_max
        );
        return refused("level_unknown_to_member", reason);
    }
    if !leaves_majority(catalog, &without) {
        return refused("level_unknown_to_member", BlockerKind::Majority.to_string());
    }
    let from = catalog.cluster.level;
    let had_fingerprints = catalog.has(Feature::UniqueValues);
    catalog.cluster.level = level;
    if level == Feature::RequestKeys.level() {
        catalog.pause_keys_after_raise(time);
    }
    if !had_fingerprints && catalog.has(Feature::UniqueValues) {
        crate::tables::indexes::rescan_incomplete(catalog, time);
    }
    crate::levels_1_to_3::derive_records(catalog, from);
    // Opening the stores of a change twice would replace some of them, so later raises must not repeat it.
    if level == Feature::Remainders.level() {
        for name in catalog.applications.keys().cloned().collect::<Vec<_>>() {
            crate::tables::remainders::stores::open_shapes(catalog, &name);
            crate::tables::checks::begin_missing(catalog, &name);
        }
    }
    if level == Feature::RepeatedFields.level() {
        crate::tables::moves::rescan_picked_fields(catalog);
    }
    if level == Feature::StackedReleases.level() {
        crate::apps::releases::migrations::record_open(catalog);
    }
    catalog.assign_incarnations(index);
    let what = ChangeEventKind::LevelRaised {
        level,
        from_index: index.next(),
        without: without.iter().map(|node| catalog.named(*node)).collect(),
    };
    let subject = Subject::Level(Raise { from, to: level });
    let id = lifecycle::begin(catalog, (index, time), subject, what, "");
    if let Some(change) = catalog.changes.get_mut(&id) {
        change.stage = Stage::Finalized;
        change.switch_index = Some(index);
    }
    Decision::Done { index }
}

impl Node {
    /// If this node holds the level, returns the highest level that its binary really supports.
    #[must_use]
    pub fn holds(&self) -> Option<Level> {
        let (_, knows) = self.binary.split_once(HOLDS)?;
        knows.parse().ok().map(Level)
    }

    /// Returns the binary's version, without any hold suffix.
    #[must_use]
    pub fn version(&self) -> &str {
        self.binary.split(HOLDS).next().unwrap_or_default()
    }

    /// Returns a registration request with the node's current values.
    fn registration(&self) -> RegisterNode {
        RegisterNode {
            nonce: self.nonce,
            name: self.name.clone(),
            peer_address: self.peer_address.clone(),
            http_address: self.http_address.clone(),
            level_max: self.level_max,
            binary: self.binary.clone(),
        }
    }
}

impl Catalog {
    /// Returns the registrations that hold the cluster at its current level. There is one for every member that
    /// supports a higher level, so the hold remains in effect if any one of those members is downgraded.
    #[must_use]
    pub fn hold_level(&self) -> Vec<RegisterNode> {
        let members = self.voters.union(&self.learners);
        let members = members.filter_map(|id| self.cluster.nodes.get(id));
        let free = members.filter(|node| node.holds().is_none() && node.level_max > self.cluster.level);
        free.map(|node| node.registration().holding(self.cluster.level))
            .collect()
    }

    /// Returns whether any node holds the level.
    #[must_use]
    pub fn is_level_held(&self) -> bool {
        self.cluster.nodes.values().any(|node| node.holds().is_some())
    }

    /// Returns the registrations that release the hold.
    #[must_use]
    pub fn release_level(&self) -> Vec<RegisterNode> {
        let nodes = self.cluster.nodes.values();
        let held = nodes.filter_map(|node| Some((node, node.holds()?)));
        let released = held.map(|(node, level_max)| RegisterNode {
            level_max,
            binary: node.version().to_owned(),
            ..node.registration()
        });
        released.collect()
    }
}

impl RegisterNode {
    /// Converts this registration to one that holds the cluster at `level`.
    #[must_use]
    pub fn holding(self, level: Level) -> RegisterNode {
        RegisterNode {
            binary: format!("{}{HOLDS}{}", self.binary, self.level_max),
            level_max: level.min(self.level_max),
            ..self
        }
    }
}

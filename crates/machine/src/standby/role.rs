//! Becoming a standby, and ceasing to be one.

use std::collections::BTreeSet;

use crate::{Catalog, Decision, Feature, Index, NodeId, PlanMembers, Setting, limits, refused};

/// Makes a learner a standby in `zone`, or rejects the request.
pub(crate) fn join(catalog: &mut Catalog, index: Index, node: NodeId, zone: String) -> Decision {
    if catalog.is_standby(node) {
        return Decision::Done { index };
    }
    let is_planned = catalog
        .members_change()
        .is_some_and(|(.., roster)| roster.after.contains(&node));
    if catalog.voters.contains(&node) || is_planned {
        let name = catalog.node_name(node);
        return refused(
            "members_invalid",
            format!("{name} is a voter, so it cannot be a standby"),
        );
    }
    if let Some(reason) = catalog.standby_refusal(&zone) {
        return refused("members_invalid", reason);
    }
    let standby = &mut catalog.cluster.standby;
    if !standby.zones.contains(&zone) {
        standby.zones = BTreeSet::from([zone.clone()]);
    }
    standby.nodes.insert(node);
    if !zone.is_empty() {
        catalog.cluster.members.attributes.entry(node).or_default().zone = zone;
    }
    Decision::Done { index }
}

/// Lets a standby count towards the majority of the standbys.
pub(crate) fn count(catalog: &mut Catalog, index: Index, node: NodeId) -> Decision {
    if !catalog.is_standby(node) {
        return refused(
            "members_invalid",
            format!("{} is not a standby", catalog.node_name(node)),
        );
    }
    let standby = &mut catalog.cluster.standby;
    if standby.counted.insert(node) {
        standby.counted_at = index;
    }
    Decision::Done { index }
}

/// Ends the role of the standbys among `nodes`, because they have become voters or were removed.
pub(crate) fn leave(catalog: &mut Catalog, index: Index, nodes: &BTreeSet<NodeId>) {
    let standby = &mut catalog.cluster.standby;
    if standby.nodes.is_disjoint(nodes) {
        return;
    }
    if !standby.counted.is_disjoint(nodes) {
        standby.counted = &standby.counted - nodes;
        standby.counted_at = index;
    }
    standby.nodes = &standby.nodes - nodes;
    if standby.nodes.is_empty() {
        standby.zones.clear();
    }
}

/// Returns whether a plan leaves the bound on the loss without any standby to enforce it.
pub(crate) fn lifts_bound(catalog: &Catalog, plan: &PlanMembers) -> bool {
    let standbys = &catalog.cluster.standby.nodes;
    catalog.setting(Setting::StandbyLagMaxMs).is_some()
        && !standbys.is_empty()
        && standbys.is_subset(&(&plan.voters | &plan.options.dropped))
        && !plan.is_switchover(catalog)
}

impl Catalog {
    #[must_use]
    pub fn is_standby(&self, node: NodeId) -> bool {
        self.cluster.standby.nodes.contains(&node)
    }

    /// Returns whether a node that joins in `zone` becomes a standby without asking for it.
    #[must_use]
    pub fn is_standby_zone(&self, zone: &str) -> bool {
        !zone.is_empty() && self.cluster.standby.zones.contains(zone)
    }

    /// Returns whether a learner is a standby, or shares their zone. The leader never makes such a node a voter on its own
    /// initiative.
    #[must_use]
    pub fn is_with_standbys(&self, node: NodeId) -> bool {
        let attributes = self.cluster.members.attributes.get(&node);
        self.is_standby(node) || attributes.is_some_and(|attributes| self.is_standby_zone(&attributes.zone))
    }

    /// Returns whether `has` holds for a majority of the counted standbys, or whether there are none.
    #[must_use]
    pub fn is_standby_majority(&self, has: impl Fn(NodeId) -> bool) -> bool {
        let counted = &self.cluster.standby.counted;
        counted.is_empty() || counted.iter().filter(|node| has(**node)).count() * 2 > counted.len()
    }

    /// Returns the zones of `nodes`. A node without a zone contributes the empty string.
    #[must_use]
    pub fn zones_of<'n>(&self, nodes: impl IntoIterator<Item = &'n NodeId>) -> BTreeSet<String> {
        let nodes = nodes.into_iter();
        nodes.map(|node| self.member_attributes(*node).zone).collect()
    }

    /// Returns the reason why a node in `zone` cannot join as a standby, if it cannot.
    #[must_use]
    pub fn standby_refusal(&self, zone: &str) -> Option<String> {
        let standby = &self.cluster.standby;
        if !self.has(Feature::Standbys) {
            let level = Feature::Standbys.level();
            return Some(format!(
                "standbys require cluster level {level}: run `seachange level raise`"
            ));
        }
        if standby.is_switching {
            return Some("a switchover is in progress: wait for it to complete".to_owned());
        }
        if standby.zones.contains(zone) {
            return None;
        }
        if zone.is_empty() || zone.len() > limits::ZONE_BYTES_MAX {
            let limit = limits::ZONE_BYTES_MAX;
            return Some(format!("a standby requires a zone of 1 to {limit} bytes: pass --zone"));
        }
        if self.zones_of(&self.voters).contains(zone) {
            return Some(format!(
                "zone {zone:?} has voters, so it cannot have standbys: choose another zone, or omit --standby"
            ));
        }
        (!standby.nodes.is_empty()).then(|| {
            let zones = Vec::from_iter(standby.zones.iter().map(|zone| format!("{zone:?}"))).join(", ");
            format!("a cluster has one standby zone, and its standbys are in {zones}: join there, or remove them first")
        })
    }
}

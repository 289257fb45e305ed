//! The desired topology: the number of voters, and the zones that are preferred for the leader.
//!
//! Only the leader knows which members respond, so it chooses the changes. Apply checks that they promote only spares.

pub(crate) mod model;

use std::collections::BTreeSet;

use crate::{Catalog, ChangeId, Decision, Feature, Index, NodeId, PlanMembers, Setting, limits, refused};
pub use model::{SetLeaderZones, TopologyCatalog};

/// The name of the setting that [`SetLeaderZones`] changes. It is not a [`Setting`], because its value is not a number.
pub const LEADER_ZONES: &str = "leader-zones";

impl SetLeaderZones {
    /// Returns the reason why apply would reject the list, if it would.
    #[must_use]
    pub fn refusal(&self) -> Option<String> {
        let (count_max, bytes_max) = (limits::LEADER_ZONES_MAX, limits::ZONE_BYTES_MAX);
        let is_valid = self.zones.len() <= count_max
            && self.zones.iter().all(|zone| (1..=bytes_max).contains(&zone.len()))
            && BTreeSet::from_iter(&self.zones).len() == self.zones.len();
        (!is_valid).then(|| {
            format!(
                "invalid value for {LEADER_ZONES}: list at most {count_max} different zones of 1 to {bytes_max} bytes"
            )
        })
    }
}

pub(crate) fn set_leader_zones(catalog: &mut Catalog, index: Index, request: SetLeaderZones) -> Decision {
    if let Some(reason) = request.refusal() {
        return refused("setting_out_of_range", reason);
    }
    catalog.cluster.topology.leader_zones = request.zones;
    // An operator's choice of a leader overrides only an earlier preference.
    catalog.cluster.members.leadership_request = None;
    Decision::Done { index }
}

/// Checks a plan of the leader again, because an operator may have intervened since the leader made it.
pub(crate) fn refusal(catalog: &Catalog, plan: &PlanMembers) -> Option<Decision> {
    let (added, demoted) = (&plan.voters - &catalog.voters, &catalog.voters - &plan.voters);
    let is_valid = catalog.desired_voters().is_some()
        && added.iter().all(|node| catalog.is_spare(*node))
        && plan.options.demoted == demoted
        && !(&added | &demoted).iter().any(|node| catalog.is_drained(*node));
    let reason = "the members or the desired topology have changed since the plan was made";
    (!is_valid).then(|| refused("members_invalid", reason))
}

/// Records that a member has joined as a permanent learner, or is no longer one.
pub(crate) fn record_learner(catalog: &mut Catalog, node: NodeId, stays: bool) {
    if stays && catalog.has(Feature::Topology) {
        catalog.cluster.topology.spare_learners.insert(node);
    } else {
        catalog.cluster.topology.spare_learners.remove(&node);
    }
}

/// Records a completed membership change.
pub(crate) fn settle(catalog: &mut Catalog, change: ChangeId, added: &BTreeSet<NodeId>, demoted: &BTreeSet<NodeId>) {
    let pins = catalog.desired_voters().is_some() && !catalog.cluster.standby.is_switching;
    let (topology, nodes) = (&mut catalog.cluster.topology, &catalog.cluster.nodes);
    let stays = |node: &NodeId| nodes.contains_key(node) && !demoted.contains(node);
    topology
        .spare_learners
        .retain(|node| stays(node) && !added.contains(node));
    topology.pinned.retain(stays);
    if pins && topology.change != Some(change) && !added.is_empty() {
        topology.pinned.clone_from(added);
    }
}

impl Catalog {
    /// Returns the value of the setting `voters`.
    #[must_use]
    pub fn desired_voters(&self) -> Option<usize> {
        usize::try_from(self.setting(Setting::Voters)?).ok()
    }

    /// Returns whether the leader may promote a learner in order to reach the desired topology. A learner with the name
    /// of a voter replaces that voter instead.
    #[must_use]
    pub fn is_spare(&self, node: NodeId) -> bool {
        self.learners.contains(&node)
            && !self.is_with_standbys(node)
            && self.namesake(node).is_none()
            && (!self.member_attributes(node).learner || self.cluster.topology.spare_learners.contains(&node))
    }

    /// Returns the zones that are preferred for the leader, best first. The zones of standbys are omitted.
    pub fn leader_zones(&self) -> impl Iterator<Item = &str> {
        let zones = self.cluster.topology.leader_zones.iter().map(String::as_str);
        zones.filter(|zone| !self.is_standby_zone(zone))
    }

    /// Returns the position of a member's zone in [`Catalog::leader_zones`], if it is listed.
    #[must_use]
    pub fn leader_rank(&self, node: NodeId) -> Option<usize> {
        self.leader_zones().position(|zone| zone == self.zone_of(node))
    }

    /// Returns a member's zone, which is empty if it has declared none.
    #[must_use]
    pub fn zone_of(&self, node: NodeId) -> &str {
        let attributes = self.cluster.members.attributes.get(&node);
        attributes.map_or("", |attributes| &attributes.zone)
    }
}

//! The effects of a promotion.

use std::collections::BTreeSet;

use super::{Era, Promoted, Promotion, Reinstated, Supersession};
use crate::{Catalog, ChangeId, Index, NodeId, TimeMs, limits};

/// Replaces the voters by the standbys. The caller then applies the promotion's recovery, which removes the old members.
///
/// The entry cannot be refused, because Raft has already used the membership that follows it.
pub(crate) fn promote(catalog: &mut Catalog, index: Index, time: TimeMs, promotion: &Promotion) {
    for (node, standby) in &promotion.reinstated {
        reinstate(catalog, *node, standby);
    }
    let dead = &promotion.recovery.dead;
    let address = |node: &NodeId| Some((*node, catalog.cluster.nodes.get(node)?.peer_address.clone()));
    let promoted = Promoted {
        index,
        time,
        held_term: promotion.held_term,
        epoch: catalog.epoch() + 1,
        era: promotion.era,
        superseded: dead.iter().filter_map(address).collect(),
        first_skipped: catalog.cluster.node_next,
        zones: catalog.zones_of(&promotion.voters),
    };
    let zones = &catalog.zones_of(dead) - &promoted.zones;
    let members = &(&catalog.voters | &catalog.learners) - dead;
    catalog.learners = &members - &promotion.voters;
    catalog.voters = promotion.voters.clone();
    let standby = &mut catalog.cluster.standby;
    standby.nodes = BTreeSet::new();
    standby.counted = BTreeSet::new();
    standby.counted_at = index;
    standby.zones = zones;
    standby.is_switching = false;
    standby.promotions.push(promoted);
    // The outage must not revert an upgrade that the operator had no chance to confirm.
    for state in catalog.safeguard_states.values_mut() {
        state.deadline = None;
    }
}

/// Undoes the removal of a standby. The node reports its certificate and its backup configuration again.
fn reinstate(catalog: &mut Catalog, node: NodeId, standby: &Reinstated) {
    catalog.learners.insert(node);
    let cluster = &mut catalog.cluster;
    if cluster.nodes.contains_key(&node) {
        return;
    }
    cluster.nodes.insert(node, standby.registration.clone());
    cluster.members.attributes.insert(node, standby.attributes.clone());
    cluster.certificates.removed.retain(|removed| removed.node != node);
    if cluster.admission.restricted {
        cluster.admission.names.insert(standby.registration.name.clone());
    }
}

impl Promoted {
    fn supersedes(&self, node: NodeId) -> bool {
        let skipped = node.0.checked_sub(self.first_skipped.0);
        self.superseded.contains_key(&node) || skipped.is_some_and(|offset| offset < limits::NODES_MAX as u64)
    }
}

impl Catalog {
    /// Returns the era of the latest promotion, or the first era.
    #[must_use]
    pub fn era(&self) -> Era {
        let latest = self.cluster.standby.promotions.last();
        latest.map(|promoted| promoted.era).unwrap_or_default()
    }

    /// Returns the changes whose deadlines a promotion would lift.
    #[must_use]
    pub fn changes_with_deadlines(&self) -> Vec<ChangeId> {
        let states = self.safeguard_states.iter();
        states
            .filter_map(|(change, state)| state.deadline.map(|_| *change))
            .collect()
    }

    /// Returns the notice for `node`, if a promotion has removed it.
    #[must_use]
    pub fn supersession(&self, node: NodeId) -> Option<Supersession> {
        let promotions = &self.cluster.standby.promotions;
        let mut candidates = promotions.iter();
        let promoted = candidates.find(|promoted| promoted.supersedes(node))?;
        let voters = self.voters.iter().filter_map(|voter| self.cluster.nodes.get(voter));
        Some(Supersession {
            node,
            epoch: promoted.epoch,
            era: promoted.era,
            held: Index(promoted.index.0 - 1),
            held_term: promoted.held_term,
            voters: voters.map(|voter| voter.peer_address.clone()).collect(),
        })
    }
}

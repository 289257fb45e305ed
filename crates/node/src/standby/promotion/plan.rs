//! Decides a promotion from the winning log and the responses of the other standbys.

use std::collections::{BTreeMap, BTreeSet};

use machine::standby::Reinstated;
use machine::{Catalog, NodeId, PromotionError};

use super::log_view::LogView;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    pub voters: BTreeSet<NodeId>,
    /// The standbys of which a majority must store the promotion.
    pub counted: BTreeSet<NodeId>,
    /// The members that are removed.
    pub dead: BTreeSet<NodeId>,
    /// The standbys whose removal is undone.
    pub reinstated: BTreeMap<NodeId, Reinstated>,
}

impl Plan {
    /// Plans a promotion in which `present` take part, or continues the one in the log.
    pub fn of(view: &LogView, candidate: NodeId, present: &BTreeSet<NodeId>) -> Result<Plan, PromotionError> {
        let catalog = &view.catalog;
        let plan = match &view.unapplied {
            Some(promotion) => Plan {
                voters: promotion.voters.clone(),
                counted: promotion.counted.clone(),
                dead: promotion.recovery.dead.clone(),
                reinstated: promotion.reinstated.clone(),
            },
            None => {
                let reinstated = reinstated(view, present);
                let is_member =
                    |node: &NodeId| view.tail.members.nodes.contains_key(node) || reinstated.contains_key(node);
                let standbys: BTreeSet<NodeId> = view.standbys().iter().copied().filter(is_member).collect();
                let members = catalog.cluster.nodes.keys().copied();
                let is_lost = |node: &NodeId| catalog.voters.contains(node) || !catalog.is_with_standbys(*node);
                Plan {
                    voters: &standbys & present,
                    counted: &standbys & &catalog.cluster.standby.counted,
                    dead: members
                        .filter(|node| !standbys.contains(node) && is_lost(node))
                        .collect(),
                    reinstated,
                }
            }
        };
        if !plan.voters.contains(&candidate) && !plan.counted.contains(&candidate) {
            let name = catalog.node_name(candidate);
            return Err(PromotionError::refused(format!(
                "{name} has the latest log, but is not a standby in it: use `seachange recover`"
            )));
        }
        if plan.counted.is_empty() {
            return Err(PromotionError::refused(
                "no standby had caught up when the voters were lost: use `seachange recover`",
            ));
        }
        for required in [&plan.counted, &plan.voters] {
            if (required & present).len() * 2 <= required.len() {
                return Err(PromotionError::refused(format!(
                    "a promotion requires a majority of {}, but {} cannot take part: start them, or use `seachange \
                     recover` if they are lost",
                    names(catalog, required).join(", "),
                    names(catalog, &(required - present)).join(", ")
                )));
            }
        }
        Ok(plan)
    }

    /// Returns the Raft configuration. It is joint if the new voters alone are not the counted standbys, because two
    /// promotions could otherwise commit with disjoint quorums.
    pub fn voter_sets(&self) -> Vec<BTreeSet<NodeId>> {
        let mut sets = vec![self.counted.clone(), self.voters.clone()];
        sets.dedup();
        sets
    }

    /// Returns a message unless `destroyed` names every old voter by its zone, name or id, and nothing else.
    pub fn missing_statement(&self, view: &LogView, destroyed: &[String]) -> Option<String> {
        let catalog = &view.catalog;
        let is_named = |node: &NodeId, word: &String| {
            let zone = catalog.member_attributes(*node).zone;
            !word.is_empty() && [zone, catalog.node_name(*node), node.to_string()].contains(word)
        };
        let in_log = view.tail.members.voters.iter().flatten();
        let old: BTreeSet<NodeId> = in_log.chain(&catalog.voters).copied().collect();
        let old = &old & &self.dead;
        let zones = catalog.zones_of(&old);
        let words = if zones.contains("") {
            names(catalog, &old)
        } else {
            zones.into_iter().collect()
        };
        let remedy = format!("pass --destroyed {}", words.join(","));
        if let Some(word) = destroyed
            .iter()
            .find(|word| !self.dead.iter().any(|node| is_named(node, word)))
        {
            return Some(format!(
                "{word:?} is not a zone or a member that the promotion removes: {remedy}"
            ));
        }
        let unnamed = old
            .iter()
            .filter(|node| !destroyed.iter().any(|word| is_named(node, word)));
        let unnamed = names(catalog, &unnamed.copied().collect());
        (!unnamed.is_empty()).then(|| {
            format!(
                "a promotion requires a statement that the voters {} are lost, because it discards their newer commands: \
                 {remedy}",
                unnamed.join(", ")
            )
        })
    }
}

/// Returns whether a promotion in which `present` take part undoes the unapplied removal of `removed`.
///
/// Another candidate may not know of the removal. Its majority is certain to intersect this one's only if a single standby differs.
pub fn reinstates(removed: &BTreeSet<NodeId>, present: &BTreeSet<NodeId>) -> bool {
    removed.len() > 1 || !removed.is_disjoint(present)
}

fn reinstated(view: &LogView, present: &BTreeSet<NodeId>) -> BTreeMap<NodeId, Reinstated> {
    let removed = view.removed_from(&view.tail.members);
    if !reinstates(&removed, present) {
        return BTreeMap::new();
    }
    let records = |node: NodeId| {
        let standby = Reinstated {
            registration: view.catalog.cluster.nodes.get(&node)?.clone(),
            attributes: view.catalog.member_attributes(node),
        };
        Some((node, standby))
    };
    removed.into_iter().filter_map(records).collect()
}

pub fn names(catalog: &Catalog, nodes: &BTreeSet<NodeId>) -> Vec<String> {
    let mut names = Vec::from_iter(nodes.iter().map(|node| catalog.node_name(*node)));
    names.sort();
    names
}

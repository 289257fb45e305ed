//! The entries with which a recovery names the new voters.
//!
//! They follow the recovery's own entry, and are those that an operator's commands would propose, so every release that has
//! the level can apply them. The survivor serves alone until the other voters have caught up.

use std::collections::BTreeSet;

use machine::{
    Body, Catalog, Feature, Level, MemberUpdate, MembershipOptions, NodeId, PlanMembers, Recover, UpdateMember,
};

use super::RecoveryError;

/// Returns the entries that make `voters` the voters, and all other survivors learners. An empty set needs none.
pub(super) fn entries(
    catalog: &Catalog,
    level: Level,
    how: &Recover,
    voters: &BTreeSet<NodeId>,
) -> Result<Vec<Body>, RecoveryError> {
    let survivors = &BTreeSet::from_iter(catalog.cluster.nodes.keys().copied()) - &how.dead;
    if let Some(node) = voters.difference(&survivors).next() {
        let reason = format!("node {node} cannot become a voter, because it is not a surviving member");
        return Err(RecoveryError::Rejected(reason));
    }
    let has_learners = level >= Feature::Members.level();
    if voters.is_empty() || (!has_learners && *voters == survivors) {
        return Ok(Vec::new());
    }
    if !has_learners {
        let reason = format!("every survivor votes at level {level}: create the plan again without --voter");
        return Err(RecoveryError::Rejected(reason));
    }
    let before = BTreeSet::from([how.survivor]);
    let update = |node: NodeId, stays| {
        let update = MemberUpdate::Learner { stays };
        Body::UpdateMember(UpdateMember { node, update })
    };
    let mut entries = vec![update(how.survivor, false)];
    entries.extend(
        (&survivors - voters)
            .difference(&before)
            .map(|node| update(*node, true)),
    );
    entries.extend((*voters != before).then(|| {
        Body::PlanMembers(PlanMembers {
            voters: voters.clone(),
            reason: "the recovery has named these voters".to_owned(),
            options: MembershipOptions {
                demoted: &before - voters,
                ..MembershipOptions::default()
            },
            before,
            ..PlanMembers::default()
        })
    }));
    Ok(entries)
}

/// Returns whether [`entries`] can return an entry of this kind.
pub(super) fn may_follow_recovery(body: &Body) -> bool {
    matches!(body, Body::UpdateMember(_) | Body::PlanMembers(_))
}

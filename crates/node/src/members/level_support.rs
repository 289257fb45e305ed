//! Decides whether a member is known to support a level.

use std::collections::BTreeMap;

use machine::{Catalog, Level, NodeId};

use crate::raft::MemberView;

/// Returns whether a member is running and reports `level`, because it may have been downgraded since it registered.
///
/// An absent standby passes. Apply still checks the binary that it has registered, and no quorum depends on it.
pub fn confirms_level(
    catalog: &Catalog,
    member: &MemberView,
    reported: &BTreeMap<NodeId, Level>,
    level: Level,
) -> bool {
    if member.alive {
        reported.get(&member.node) >= Some(&level)
    } else {
        catalog.is_standby(member.node)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use machine::{Node, TimeMs, next_level};

    use super::*;

    const STANDBY: NodeId = NodeId(2);

    /// Returns whether a cluster at level 5 may rise, given the levels that its second member has registered and reports.
    fn may_raise(is_standby: bool, registered: u16, reported: Option<u16>) -> bool {
        let node = |level| Node {
            nonce: 1,
            name: String::new(),
            peer_address: String::new(),
            http_address: String::new(),
            level_max: Level(level),
            binary: String::new(),
        };
        let mut catalog = Catalog::default();
        catalog.cluster.level = Level(5);
        catalog.cluster.nodes = [(NodeId(1), node(6)), (STANDBY, node(registered))].into();
        catalog.cluster.standby.nodes.extend(is_standby.then_some(STANDBY));
        (catalog.voters, catalog.learners) = ([NodeId(1)].into(), [STANDBY].into());
        let member = MemberView {
            node: STANDBY,
            voter: false,
            matched: None,
            alive: reported.is_some(),
        };
        let reported = BTreeMap::from_iter(reported.map(|level| (STANDBY, Level(level))));
        next_level(&catalog, &BTreeSet::new(), TimeMs(0)).is_some_and(|next| next.blockers.is_empty())
            && confirms_level(&catalog, &member, &reported, Level(6))
    }

    #[test]
    fn recorded_binary_of_absent_standby_decides() {
        assert!(may_raise(true, 6, None));
        assert!(!may_raise(true, 5, None));
        assert!(!may_raise(true, 6, Some(5)), "it was downgraded");
        assert!(!may_raise(false, 6, None), "other learners must be running");
    }
}

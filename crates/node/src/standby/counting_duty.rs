//! Lets new standbys count towards the majority of the standbys, one at a time.

use std::collections::BTreeMap;

use machine::{Body, Index, MemberUpdate, NodeId, UpdateMember};

use crate::background::{Due, Duty, LeaderView};

#[derive(Default)]
pub(crate) struct Counting {
    /// The entry that each uncounted standby must reach. It was the last applied one when this leader first saw the standby.
    goals: BTreeMap<NodeId, Index>,
}

impl Duty for Counting {
    fn next(&mut self, view: &LeaderView<'_>) -> Option<Due> {
        let catalog = view.catalog();
        let standby = &catalog.cluster.standby;
        let goal = |node: &NodeId| (*node, self.goals.get(node).copied().unwrap_or(view.summary.applied));
        self.goals = standby.nodes.difference(&standby.counted).map(goal).collect();
        let has = |node: NodeId, index: Index| {
            let mut members = view.members.iter();
            members.any(|member| member.node == node && member.alive && member.matched >= Some(index))
        };
        // Two logs whose sets differ by more than one standby could have disjoint majorities.
        if standby.is_switching || !catalog.is_standby_majority(|node| has(node, standby.counted_at)) {
            return None;
        }
        let mut goals = self.goals.iter();
        let (node, _) = goals.find(|(node, goal)| has(**node, standby.counted_at.max(**goal)))?;
        let update = UpdateMember {
            node: *node,
            update: MemberUpdate::CountStandby,
        };
        let description = format!("counting the standby {}", catalog.node_name(*node));
        Some(Due::new(Body::UpdateMember(update), description))
    }
}

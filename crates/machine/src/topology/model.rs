//! The stored types of the desired topology.

use std::collections::BTreeSet;

use crate::{ChangeId, NodeId, record};

/// The state of the desired topology, other than the setting `voters`. Available from level 5.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TopologyCatalog {
    /// The zones that are preferred for the leader, best first.
    pub leader_zones: Vec<String>,
    /// The members that joined as permanent learners, and that no operator has demoted since. Other permanent learners
    /// are not spares.
    pub spare_learners: BTreeSet<NodeId>,
    /// The voters that the last change by an operator has added since `voters` was set. The leader demotes them only if
    /// they are unreachable.
    pub pinned: BTreeSet<NodeId>,
    /// The latest membership change that the leader planned in order to reach the desired topology.
    pub change: Option<ChangeId>,
}
record!(TopologyCatalog {
    leader_zones,
    spare_learners,
    pinned,
    change
});

/// Sets the zones that are preferred for the leader, best first. An empty list removes the preference.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetLeaderZones {
    pub zones: Vec<String>,
}
record!(SetLeaderZones { zones });

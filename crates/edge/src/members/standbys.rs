//! Conversion of this node's view of the standbys to its wire form.

use client::wire::{NodeStandbyStatus, StandbyLag, StandbyObstacle};
use machine::{Catalog, Cluster, NodeId, Obstacle, Setting};

/// Returns `None` if the cluster has neither standbys nor a bound on their lag. `node` is this node.
pub(crate) fn show(cluster: &dyn Cluster, node: NodeId, catalog: &Catalog) -> Option<NodeStandbyStatus> {
    let (standby, lag_max_ms) = (&catalog.cluster.standby, catalog.setting(Setting::StandbyLagMaxMs));
    if standby.nodes.is_empty() && lag_max_ms.is_none() {
        return None;
    }
    let view = cluster.standbys();
    let lag = |node: &NodeId| StandbyLag::new(node.0, standby.counted.contains(node), view.lags_ms.get(node).copied());
    let mut shown = NodeStandbyStatus::default();
    shown.standbys = standby.nodes.iter().map(lag).collect();
    shown.lag_ms = view.majority_lag_ms;
    shown.lag_max_ms = lag_max_ms;
    shown.suspended = view.is_suspended;
    shown.applied_time_ms = view.applied_time.0;
    shown.silence_ms = view.silence_ms;
    if catalog.is_standby(node) {
        let convert = |obstacle: Obstacle| StandbyObstacle::new(obstacle.kind.name().to_owned(), obstacle.message);
        shown.obstacles = cluster.standby_obstacles().into_iter().map(convert).collect();
    }
    Some(shown)
}

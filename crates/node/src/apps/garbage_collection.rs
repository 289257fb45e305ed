//! Garbage collection. The leader retires versions that can no longer be called, and deletes unused modules: those of
//! retired versions and aborted changes, and those that were uploaded but never used in a plan.

use std::sync::Arc;

use environment::Instant;
use machine::{Body, Catalog, DropModule, NodeId, TimeMs};

use crate::background::{Due, Duty, LeaderView};
use crate::limits::COLLECTION_INTERVAL;

#[derive(Default)]
pub(crate) struct GarbageCollection {
    due: Instant,
    /// The last catalog that had no version to retire, to avoid checking it again.
    settled: Option<Arc<Catalog>>,
}

impl Duty for GarbageCollection {
    fn next(&mut self, view: &LeaderView<'_>) -> Option<Due> {
        if view.now < self.due {
            return None;
        }
        self.due = view.now + COLLECTION_INTERVAL;
        let catalog = view.catalog();
        all_run_leader_version(catalog, view.node).then(|| next(catalog, view.log_time, &mut self.settled))?
    }
}

/// Returns whether every member runs the same binary version as the leader. Garbage collection entries are proposed
/// automatically, and an older binary would park when it reached one. Every binary that can be a standby knows them.
fn all_run_leader_version(catalog: &Catalog, leader: NodeId) -> bool {
    let binary = |node: &NodeId| catalog.cluster.nodes.get(node).map(|node| node.version());
    let members = catalog.voters.union(&catalog.learners);
    let mut members = members.filter(|member| !catalog.is_standby(**member));
    members.all(|member| binary(member) == binary(&leader))
}

fn next(catalog: &Arc<Catalog>, time: TimeMs, settled: &mut Option<Arc<Catalog>>) -> Option<Due> {
    if settled.as_ref().is_none_or(|settled| !Arc::ptr_eq(settled, catalog)) {
        if let Some(request) = catalog.next_to_retire() {
            let what = format!("retiring version {} of {}", request.version, request.application);
            return Some(Due::new(Body::RetireVersion(request), what));
        }
        *settled = Some(catalog.clone());
    }
    let module = catalog.module_to_drop(time)?;
    let what = format!("deleting unused module {module}");
    Some(Due::new(Body::DropModule(DropModule { module }), what))
}

#[cfg(test)]
mod tests {
    use machine::{Level, Node};

    use super::*;

    #[test]
    fn mixed_binary_versions_block_collection() {
        let node = |nonce: u64, binary: &str| Node {
            nonce,
            name: String::new(),
            peer_address: String::new(),
            http_address: String::new(),
            level_max: Level(1),
            binary: binary.to_owned(),
        };
        let mut catalog = Catalog {
            cluster: machine::ClusterCatalog {
                nodes: [(NodeId(1), node(1, "0.2.0")), (NodeId(2), node(2, "0.1.0"))].into(),
                ..machine::ClusterCatalog::default()
            },
            voters: [NodeId(1)].into(),
            ..Catalog::default()
        };
        assert!(all_run_leader_version(&catalog, NodeId(1)), "node 2 is not a member");
        catalog.learners = [NodeId(2)].into();
        assert!(!all_run_leader_version(&catalog, NodeId(1)));
        catalog.cluster.standby.nodes = [NodeId(2)].into();
        assert!(all_run_leader_version(&catalog, NodeId(1)), "node 2 is a standby");
        catalog.cluster.standby.nodes.clear();
        catalog.cluster.nodes.insert(NodeId(2), node(2, "0.2.0"));
        assert!(all_run_leader_version(&catalog, NodeId(1)));
        catalog.voters.insert(NodeId(3));
        assert!(
            !all_run_leader_version(&catalog, NodeId(1)),
            "the version of node 3 is unknown"
        );
    }
}

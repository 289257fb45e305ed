//! Garbage collection. The leader retires versions that can no longer be called, and deletes unused modules: those of
//! retired versions and aborted changes, and those that were uploaded but never used in a plan.

use std::sync::Arc;

use environment::Moment;
use machine::{Body, Catalog, DropModule, NodeId, TimeMs};

use super::{Due, Duty, Look};
use crate::limits::COLLECTION_INTERVAL;

#[derive(Default)]
pub(super) struct Collection {
    due: Moment,
    /// The last catalog that had no version to retire, to avoid checking it again.
    settled: Option<Arc<Catalog>>,
}

impl Duty for Collection {
    fn next(&mut self, look: &Look<'_>) -> Option<Due> {
        if look.now < self.due {
            return None;
        }
        self.due = look.now + COLLECTION_INTERVAL;
        let catalog = look.catalog();
        is_known_to_all(catalog, look.node).then(|| next(catalog, look.log_time, &mut self.settled))?
    }
}

/// Returns whether every member runs the same binary version as the leader. These entries are proposed automatically,
/// and an older binary would park at them.
fn is_known_to_all(catalog: &Catalog, leader: NodeId) -> bool {
    let binary = |node: &NodeId| catalog.cluster.nodes.get(node).map(|node| node.version());
    let members = catalog.voters.union(&catalog.learners);
    members.into_iter().all(|member| binary(member) == binary(&leader))
}

fn next(catalog: &Arc<Catalog>, time: TimeMs, settled: &mut Option<Arc<Catalog>>) -> Option<Due> {
    if settled.as_ref().is_none_or(|settled| !Arc::ptr_eq(settled, catalog)) {
        if let Some(asked) = catalog.to_let_go() {
            let what = format!("retiring version {} of {}", asked.version, asked.application);
            return Some(Due::new(Body::LetGo(asked), what));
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
        assert!(is_known_to_all(&catalog, NodeId(1)), "node 2 is not a member");
        catalog.learners = [NodeId(2)].into();
        assert!(!is_known_to_all(&catalog, NodeId(1)));
        catalog.cluster.nodes.insert(NodeId(2), node(2, "0.2.0"));
        assert!(is_known_to_all(&catalog, NodeId(1)));
        catalog.voters.insert(NodeId(3));
        assert!(
            !is_known_to_all(&catalog, NodeId(1)),
            "the version of node 3 is unknown"
        );
    }
}

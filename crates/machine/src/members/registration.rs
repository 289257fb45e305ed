//! Node registration: nodes report their names and addresses, and receive their ids.

use super::{admission, newcomers, recovery};
use crate::state::system::TABLE_FIRST;
use crate::{Body, Catalog, Decision, Genesis, Index, Level, NodeId, RegisterNode, TimeMs, limits, refused};

/// Initializes the cluster and registers its founding node.
pub(crate) fn found(catalog: &mut Catalog, genesis: Genesis) {
    catalog.cluster.id = genesis.cluster;
    catalog.cluster.level = genesis.level;
    catalog.table_next = TABLE_FIRST;
    // Raft already knows the founder as node 1, so no other node may ever receive that id.
    catalog.cluster.node_next = NodeId(1);
    register(catalog, genesis.founder);
}

pub(super) fn register(catalog: &mut Catalog, register: RegisterNode) -> Decision {
    let mut nodes = catalog.cluster.nodes.iter();
    let known = nodes.find_map(|(id, node)| (node.nonce == register.nonce).then_some(*id));
    let texts = [
        &register.name,
        &register.peer_address,
        &register.http_address,
        &register.binary,
    ];
    if texts.iter().any(|text| text.len() > limits::ADDRESS_BYTES_MAX) {
        let reason = format!(
            "a node's name, addresses and version are each limited to {} bytes",
            limits::ADDRESS_BYTES_MAX
        );
        return refused("node_invalid", reason);
    }
    let level = catalog.cluster.level;
    if known.is_none() && register.level_max < level && level > Level(1) {
        let reason = format!(
            "the cluster is at level {level}, but {} runs a binary that supports levels up to {}: upgrade its binary",
            register.name, register.level_max
        );
        return refused("level_unknown_to_member", reason);
    }
    let known = known.or_else(|| catalog.expected(&register.name));
    if known.is_none() && catalog.cluster.nodes.len() >= limits::NODES_MAX {
        return refused(
            "too_many_nodes",
            format!("the cluster is limited to {} registered nodes", limits::NODES_MAX),
        );
    }
    let id = known.unwrap_or(catalog.cluster.node_next);
    if known.is_none() {
        catalog.cluster.node_next.0 += 1;
    }
    catalog.cluster.nodes.insert(id, register.into());
    Decision::Registered(id)
}

impl Catalog {
    /// Applies only the membership information of an entry. This is for callers that cannot apply the log.
    pub fn apply_membership_only(&mut self, index: Index, body: Body) {
        match body {
            Body::Genesis(genesis) if self.cluster.level == Level(0) => found(self, genesis),
            Body::RegisterNode(node) => drop(admission::register_uncertified(self, node)),
            Body::JoinNode(request) => drop(admission::join(self, request)),
            Body::ChangeAdmission(request) => drop(admission::change(self, index, request)),
            Body::PlanMembers(plan) if newcomers::check(self, &plan.options).is_ok() => {
                self.expect(&plan.options.expected);
            }
            Body::Recover(how) => drop(recovery::recover(self, index, TimeMs(0), how)),
            Body::PromoteStandbys(how) => drop(recovery::promote_standbys(self, index, TimeMs(0), how)),
            Body::UpdateMember(request) => drop(super::update_member(self, index, request)),
            _ => {}
        }
    }
}

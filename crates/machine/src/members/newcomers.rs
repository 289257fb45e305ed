//! Voters that are added before their nodes exist. The first node to register under such a voter's name becomes that
//! member.

use std::collections::BTreeSet;

use super::UNNAMED;
use crate::{Catalog, MembershipOptions, Newcomer, Node, NodeId, PlanDirection, PlanMembers, limits};

/// The placeholder nonce of a member whose node has not registered yet.
const UNREGISTERED_NONCE: u64 = 0;

/// Validates the members that a plan adds before their nodes exist.
pub(super) fn check(catalog: &Catalog, options: &MembershipOptions) -> Result<(), String> {
    if options.expected.is_empty() {
        return Ok(());
    }
    if options.direction != PlanDirection::BeforeData {
        return Err(
            "adding a member whose node has not started yet requires --join-first, which makes it a voter before it \
             has the data"
                .to_owned(),
        );
    }
    let (members, limit) = (&catalog.cluster.nodes, limits::ADDRESS_BYTES_MAX);
    if members.len() + options.expected.len() > limits::NODES_MAX {
        return Err(format!(
            "the cluster is limited to {} registered nodes",
            limits::NODES_MAX
        ));
    }
    let mut names: BTreeSet<&str> = members.values().map(|node| node.name.as_str()).collect();
    for Newcomer { name, peer_address } in &options.expected {
        let is_given = |text: &str| (1..=limit).contains(&text.len());
        if name == UNNAMED || !is_given(name) || !is_given(peer_address) {
            return Err(format!(
                "a member whose node has not started yet requires a unique name and a peer address, each of at most \
                 {limit} bytes"
            ));
        }
        if !names.insert(name) {
            return Err(format!("a member named {name:?} already exists"));
        }
        if let Some(reason) = catalog.admission_refusal(name) {
            return Err(reason);
        }
    }
    Ok(())
}

impl PlanMembers {
    /// Returns all future voters, including the ids that will be assigned to those whose nodes do not exist yet.
    #[must_use]
    pub fn after(&self, catalog: &Catalog) -> BTreeSet<NodeId> {
        let new = (catalog.cluster.node_next.0..).zip(&self.options.expected);
        self.voters
            .iter()
            .copied()
            .chain(new.map(|(id, _)| NodeId(id)))
            .collect()
    }
}

impl Catalog {
    /// Adds placeholder members whose nodes do not exist yet.
    pub fn expect(&mut self, expected: &[Newcomer]) {
        for Newcomer { name, peer_address } in expected {
            let node = Node {
                nonce: UNREGISTERED_NONCE,
                name: name.clone(),
                peer_address: peer_address.clone(),
                http_address: String::new(),
                // The node reports its real maximum level when it registers.
                level_max: self.cluster.level,
                binary: String::new(),
            };
            self.cluster.nodes.insert(self.cluster.node_next, node);
            self.cluster.node_next.0 += 1;
        }
    }

    /// Returns the placeholder member that a node becomes when it first registers under `name`.
    pub(super) fn expected(&self, name: &str) -> Option<NodeId> {
        let mut nodes = self.cluster.nodes.iter();
        let (id, _) = nodes.find(|(_, node)| node.nonce == UNREGISTERED_NONCE && node.name == name)?;
        Some(*id)
    }

    /// Removes the placeholder members of an aborted plan.
    pub(super) fn remove_placeholders(&mut self) {
        let voters = &self.voters;
        let nodes = &mut self.cluster.nodes;
        nodes.retain(|id, node| node.nonce != UNREGISTERED_NONCE || voters.contains(id));
    }
}

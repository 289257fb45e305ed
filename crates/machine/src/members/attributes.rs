//! Member attributes other than the registration. Some are reported by the members, and others are set by operators.

use crate::{Catalog, Decision, Index, MemberAttributes, MemberUpdate, NodeId, UpdateMember, limits, refused};

/// Updates a member's attribute, or rejects the request.
pub(crate) fn update_member(catalog: &mut Catalog, index: Index, request: UpdateMember) -> Decision {
    let UpdateMember { node, update: what } = request;
    if !catalog.cluster.nodes.contains_key(&node) {
        return refused("unknown_node", format!("node {node} is not registered"));
    }
    let (name, is_voter) = (catalog.node_name(node), catalog.voters.contains(&node));
    let members = &mut catalog.cluster.members;
    let mut notes = members.attributes.get(&node).cloned().unwrap_or_default();
    let mut stays_learner = None;
    match what {
        MemberUpdate::Zone { name } if name.len() > limits::ZONE_BYTES_MAX => {
            let detail = format!("the zone name exceeds the limit of {} bytes", limits::ZONE_BYTES_MAX);
            return refused("members_invalid", detail);
        }
        MemberUpdate::Learner { stays: true } if is_voter => {
            let detail = format!("{name} is a voter: demote it with `seachange members demote`");
            return refused("members_invalid", detail);
        }
        MemberUpdate::Lead if !is_voter => {
            let detail = format!("{name} is not a voter, so it cannot become the leader");
            return refused("members_invalid", detail);
        }
        MemberUpdate::Standby { zone } => return crate::standby::join(catalog, index, node, zone),
        MemberUpdate::CountStandby => return crate::standby::count(catalog, index, node),
        MemberUpdate::Zone { name } => notes.zone = name,
        MemberUpdate::Learner { stays } => {
            notes.learner = stays;
            stays_learner = Some(stays);
        }
        MemberUpdate::Drained { is } => notes.drained = is,
        MemberUpdate::Kafka { address } => notes.kafka = address,
        MemberUpdate::Named => notes.named = true,
        MemberUpdate::Lead => members.leadership_request = Some((index, node)),
    }
    members.attributes.insert(node, notes);
    members
        .attributes
        .retain(|_, notes| *notes != MemberAttributes::default());
    if let Some(stays) = stays_learner {
        crate::topology::record_learner(catalog, node, stays);
    }
    Decision::Done { index }
}

impl Catalog {
    /// Returns a member's attributes.
    #[must_use]
    pub fn member_attributes(&self, node: NodeId) -> MemberAttributes {
        self.cluster.members.attributes.get(&node).cloned().unwrap_or_default()
    }

    /// Returns whether a member is about to be stopped.
    #[must_use]
    pub fn is_drained(&self, node: NodeId) -> bool {
        let attributes = self.cluster.members.attributes.get(&node);
        attributes.is_some_and(|attributes| attributes.drained)
    }
}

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
    let notes = members.attributes.entry(node).or_default();
    let refusal = match what {
        MemberUpdate::Zone { name } if name.len() > limits::ZONE_BYTES_MAX => {
            let detail = format!("the zone name exceeds the limit of {} bytes", limits::ZONE_BYTES_MAX);
            Some(refused("members_invalid", detail))
        }
        MemberUpdate::Zone { name } => {
            notes.zone = name;
            None
        }
        MemberUpdate::Learner { stays: true } if is_voter => {
            let detail = format!("{name} is a voter: demote it with `seachange members demote`");
            Some(refused("members_invalid", detail))
        }
        MemberUpdate::Learner { stays } => {
            notes.learner = stays;
            None
        }
        MemberUpdate::Drained { is } => {
            notes.drained = is;
            None
        }
        MemberUpdate::Kafka { address } => {
            notes.kafka = address;
            None
        }
        MemberUpdate::Named => {
            notes.named = true;
            None
        }
        MemberUpdate::Lead if !is_voter => {
            let detail = format!("{name} is not a voter, so it cannot become the leader");
            Some(refused("members_invalid", detail))
        }
        MemberUpdate::Lead => {
            members.leadership_request = Some((index, node));
            None
        }
    };
    members
        .attributes
        .retain(|_, notes| *notes != MemberAttributes::default());
    refusal.unwrap_or(Decision::Done { index })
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
        self.cluster
            .members
            .attributes
            .get(&node)
            .is_some_and(|notes| notes.drained)
    }
}

//! Member attributes other than the registration. Some are reported by the members, and others are set by operators.

use std::collections::BTreeMap;

use super::MembershipOptions;
use super::recovery::Recovered;
use crate::apply::refusal::refused;
use crate::{Catalog, Decision, Index, NodeId, limits, record, variants};

/// Membership metadata, available from level 2.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MemberCatalog {
    /// The attributes of each member. Members with only default values are omitted.
    pub attributes: BTreeMap<NodeId, MemberAttributes>,
    /// The latest leadership transfer request: its entry, and the member that should lead.
    pub leadership_request: Option<(Index, NodeId)>,
    /// The options of the running membership change.
    pub options: MembershipOptions,
    /// Every recovery from a lost quorum.
    pub recoveries: Vec<Recovered>,
}
record!(MemberCatalog {
    attributes,
    leadership_request,
    options,
    recoveries
});

/// The attributes of one member.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MemberAttributes {
    /// The member's zone, a failure domain. Empty if the member has not reported one.
    pub zone: String,
    /// Whether the member is a learner that must not be promoted automatically.
    pub learner: bool,
    /// Whether the member is about to be stopped. It then does not lead, and clients are directed to other nodes.
    pub drained: bool,
    /// Whether the node's name was set explicitly although it equals the default name. Only then can a node with the
    /// default name replace the member with the same name.
    pub named: bool,
    /// The `HOST:PORT` of the member's Kafka listener, or an empty string if it has none.
    pub kafka: String,
}
record!(MemberAttributes {
    zone,
    learner,
    drained,
    named,
    kafka
});

/// An entry that updates one attribute of a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateMember {
    /// The member.
    pub node: NodeId,
    /// The update.
    pub update: MemberUpdate,
}
record!(UpdateMember { node, update });

/// An update of a member's attributes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MemberUpdate {
    /// Sets the member's zone.
    Zone {
        /// The zone's name.
        name: String,
    },
    /// Sets whether the member remains a learner.
    Learner { stays: bool },
    /// Sets whether the member is about to be stopped.
    Drained { is: bool },
    /// Requests one leadership transfer to the member.
    Lead,
    /// Records that the member's name was given explicitly.
    Named,
    /// Sets the address of the member's Kafka listener.
    Kafka {
        /// See [`MemberAttributes::kafka`].
        address: String,
    },
}
variants!(MemberUpdate {
    1 Zone { name },
    2 Learner { stays },
    3 Drained { is },
    4 Lead {},
    5 Named {},
    6 Kafka { address },
});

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

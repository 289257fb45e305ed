//! What the cluster knows of its members beside how they registered: what they say of themselves, and what operators want of them.

use std::collections::BTreeMap;

use super::Beside;
use super::recovery::Recovered;
use crate::refusal::refused;
use crate::{Catalog, Decision, Index, NodeId, limits, record, variants};

/// What belongs to the members, from level 2 on.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MemberCatalog {
    /// By member; none of one of which there is nothing to know.
    pub notes: BTreeMap<NodeId, MemberNotes>,
    /// The member that was last asked to lead, and by which entry.
    pub asked_to_lead: Option<(Index, NodeId)>,
    /// What the change that is under way does beside changing the voters.
    pub beside: Beside,
    /// Every time that the cluster went on without a majority of its members.
    pub recoveries: Vec<Recovered>,
}
record!(MemberCatalog {
    notes,
    asked_to_lead,
    beside,
    recoveries
});

/// What is known of one member.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MemberNotes {
    /// Where it stands: what is in one zone may fail together. Empty where it has not said.
    pub zone: String,
    /// It has no vote, and is to have none.
    pub learner: bool,
    /// It is about to be stopped: it does not lead, and clients go elsewhere.
    pub drained: bool,
    /// It was given its name, although that is the one that nodes have without: it means the member of that name.
    pub named: bool,
    /// `HOST:PORT` where it speaks Kafka's protocol; empty: it does not.
    pub kafka: String,
}
record!(MemberNotes {
    zone,
    learner,
    drained,
    named,
    kafka
});

/// Says something of a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NoteMember {
    /// Which.
    pub node: NodeId,
    /// What.
    pub what: MemberNote,
}
record!(NoteMember { node, what });

/// What can be said of a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MemberNote {
    /// Where it stands.
    Zone {
        /// The zone's name.
        name: String,
    },
    /// Whether it stays without a vote.
    Learner {
        /// Whether.
        stays: bool,
    },
    /// Whether it is about to be stopped.
    Drained {
        /// Whether.
        is: bool,
    },
    /// It is to lead, once.
    Lead,
    /// It was given its name.
    Named,
    /// Where it speaks Kafka's protocol.
    Kafka {
        /// See [`MemberNotes::kafka`].
        address: String,
    },
}
variants!(MemberNote {
    1 Zone { name },
    2 Learner { stays },
    3 Drained { is },
    4 Lead {},
    5 Named {},
    6 Kafka { address },
});

/// Notes it, or says why not.
pub(crate) fn note(catalog: &mut Catalog, index: Index, asked: NoteMember) -> Decision {
    let NoteMember { node, what } = asked;
    if !catalog.cluster.nodes.contains_key(&node) {
        return refused("unknown_node", format!("there is no node {node}"));
    }
    let is_voter = catalog.voters.contains(&node);
    let members = &mut catalog.cluster.members;
    let notes = members.notes.entry(node).or_default();
    let refusal = match what {
        MemberNote::Zone { name } if name.len() > limits::ZONE_BYTES_MAX => {
            let detail = format!("a zone's name has {} bytes at most", limits::ZONE_BYTES_MAX);
            Some(refused("members_invalid", detail))
        }
        MemberNote::Zone { name } => {
            notes.zone = name;
            None
        }
        MemberNote::Learner { stays: true } if is_voter => {
            let detail = format!("node {node} votes: take its vote with `members demote`");
            Some(refused("members_invalid", detail))
        }
        MemberNote::Learner { stays } => {
            notes.learner = stays;
            None
        }
        MemberNote::Drained { is } => {
            notes.drained = is;
            None
        }
        MemberNote::Kafka { address } => {
            notes.kafka = address;
            None
        }
        MemberNote::Named => {
            notes.named = true;
            None
        }
        MemberNote::Lead if !is_voter => {
            let detail = format!("node {node} has no vote, so it cannot lead");
            Some(refused("members_invalid", detail))
        }
        MemberNote::Lead => {
            members.asked_to_lead = Some((index, node));
            None
        }
    };
    members.notes.retain(|_, notes| *notes != MemberNotes::default());
    refusal.unwrap_or(Decision::Done { index })
}

impl Catalog {
    /// What is known of that member.
    #[must_use]
    pub fn member_notes(&self, node: NodeId) -> MemberNotes {
        self.cluster.members.notes.get(&node).cloned().unwrap_or_default()
    }

    /// Whether that member is about to be stopped.
    #[must_use]
    pub fn is_drained(&self, node: NodeId) -> bool {
        self.cluster.members.notes.get(&node).is_some_and(|notes| notes.drained)
    }
}

//! The stored types of membership, as they appear in entries and in the catalog.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::log::codec::{Codec, Error, Reader};
use crate::{Feature, Index, Level, NodeId, TimeMs, numbered, record, variants};

/// A node, with the name that it had at the time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedNode {
    pub node: NodeId,
    pub name: String,
}
record!(NamedNode { node, name });

impl fmt::Display for NamedNode {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.name)
    }
}

/// Joins node names with "and", for use in a sentence.
pub(crate) fn join_names(nodes: &[NamedNode]) -> String {
    let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
    names.join(" and ")
}

/// The plan of a membership change.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PlanMembers {
    /// The current voters, as the planner saw them. This prevents the accidental removal of a voter that has joined
    /// since.
    pub before: BTreeSet<NodeId>,
    /// The complete set of future voters.
    pub voters: BTreeSet<NodeId>,
    /// Whether to proceed even if the cluster will tolerate fewer failures.
    pub degrade: bool,
    /// The operator's reason.
    pub reason: String,
    /// Further options of the change.
    pub options: MembershipOptions,
}

impl Codec for PlanMembers {
    fn encode(&self, out: &mut Vec<u8>) {
        self.before.encode(out);
        self.voters.encode(out);
        self.degrade.encode(out);
        self.reason.encode(out);
        if self.options != MembershipOptions::default() {
            self.options.encode(out);
        }
    }
    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        Ok(PlanMembers {
            before: Codec::decode(reader)?,
            voters: Codec::decode(reader)?,
            degrade: Codec::decode(reader)?,
            reason: Codec::decode(reader)?,
            options: match reader.left() {
                0 => MembershipOptions::default(),
                _ => Codec::decode(reader)?,
            },
        })
    }
}

/// The options of a membership change, in addition to its set of voters.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MembershipOptions {
    /// Voters that become learners. All other former voters are removed from the cluster.
    pub demoted: BTreeSet<NodeId>,
    /// Learners that are removed from the cluster.
    pub dropped: BTreeSet<NodeId>,
    /// The method of changing the voters.
    pub direction: PlanDirection,
    /// New voters whose nodes do not exist yet.
    pub expected: Vec<Newcomer>,
}
record!(MembershipOptions {
    demoted,
    dropped,
    direction,
    expected
});

/// A method of changing the voters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum PlanDirection {
    /// Joint consensus, once the new voters have caught up.
    #[default]
    Joint,
    /// A single step without joint consensus. Exactly one voter may differ.
    OneStep,
    /// Joint consensus, immediately. The new voters receive the data while they already count towards the quorum.
    BeforeData,
}
numbered!(PlanDirection { Joint = 1, OneStep = 2, BeforeData = 3 });

/// The voters before and after a membership change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Roster {
    /// The voters when the change was planned.
    pub before: BTreeSet<NodeId>,
    /// The future voters.
    pub after: BTreeSet<NodeId>,
}
record!(Roster { before, after });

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

/// A node as registered in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// A random number generated when the node's data directory was created.
    pub nonce: u64,
    /// The name that the operator chose.
    pub name: String,
    /// `HOST:PORT` of the peer protocol.
    pub peer_address: String,
    /// `HOST:PORT` of HTTP and the client protocol.
    pub http_address: String,
    /// The highest level that the node's binary supports.
    pub level_max: Level,
    /// The binary's version string. Informational only.
    pub binary: String,
}
record!(Node {
    nonce,
    name,
    peer_address,
    http_address,
    level_max,
    binary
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
    /// Makes a learner a standby.
    Standby {
        /// The member's zone.
        zone: String,
    },
    /// Lets a standby count towards the majority of the standbys.
    CountStandby,
}
variants!(MemberUpdate {
    1 Zone { name },
    2 Learner { stays },
    3 Drained { is },
    4 Lead {},
    5 Named {},
    6 Kafka { address },
    7 Standby { zone },
    8 CountStandby {},
});

impl MemberUpdate {
    /// Returns the feature that introduced the update, if earlier releases cannot decode it.
    pub(crate) fn needs(&self) -> Option<Feature> {
        matches!(self, MemberUpdate::Standby { .. } | MemberUpdate::CountStandby).then_some(Feature::Standbys)
    }
}

/// The cluster's fault tolerance in each phase of a plan. Without a plan, it covers only the current voters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FaultTolerance {
    /// The phases, in chronological order.
    pub steps: Vec<FaultTolerancePhase>,
    /// Warnings about the voters of the last phase.
    pub cautions: Vec<Caution>,
}
record!(FaultTolerance { steps, cautions });

/// A phase during which the Raft configuration does not change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FaultTolerancePhase {
    pub when: When,
    /// The sets of voters. A quorum of each set must agree.
    pub voters: Vec<BTreeSet<NodeId>>,
    /// The number of additional members that can fail, or `None` if there is no quorum.
    pub may_fail: Option<u64>,
}
record!(FaultTolerancePhase { when, voters, may_fail });

/// A phase of a membership change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum When {
    /// The current configuration.
    Before,
    /// Joint consensus, which requires quorums of both the old and the new voters.
    During,
    /// The final configuration.
    After,
}
numbered!(When { Before = 1, During = 2, After = 3 });

impl When {
    /// Returns the stable name used in the public API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            When::Before => "before",
            When::During => "during",
            When::After => "after",
        }
    }
}

/// A weakness of a set of voters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Caution {
    /// A network partition into these two halves would leave neither with a quorum.
    Halves {
        /// One side.
        one: Vec<NamedNode>,
        /// The other side.
        other: Vec<NamedNode>,
    },
    /// Losing this zone would lose the quorum.
    Zone {
        /// The zone's name.
        zone: String,
    },
    /// This voter is in the standbys' zone.
    WithStandbys { node: NamedNode },
}
variants!(Caution {
    1 Halves { one, other },
    2 Zone { zone },
    3 WithStandbys { node },
});

impl Caution {
    /// Returns the stable name used in the public API.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Caution::Halves { .. } => "halves",
            Caution::Zone { .. } => "zone",
            Caution::WithStandbys { .. } => "standby_zone",
        }
    }
}

impl fmt::Display for Caution {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Caution::Halves { one, other } => write!(
                formatter,
                "the number of voters is even: if a network partition separates {} from {}, neither side has a quorum; \
                 a cluster with one voter fewer tolerates the same number of failures",
                join_names(one),
                join_names(other)
            ),
            Caution::Zone { zone } => write!(
                formatter,
                "if zone {zone} is lost, the remaining voters have no quorum: spread the voters over three zones"
            ),
            Caution::WithStandbys { node } => write!(
                formatter,
                "{node} is in the standbys' zone: as a voter it can delay writes, and a promotion of the standbys removes \
                 it; to move the service to that zone, use `seachange standby switch`"
            ),
        }
    }
}

impl FaultTolerance {
    /// Returns the reason to reject the plan, if one of its phases would have no quorum or tolerate fewer failures than
    /// the cluster does now.
    #[must_use]
    pub fn degrades(&self, plan: &PlanMembers) -> Option<String> {
        let now = self.now().unwrap_or(0);
        match self.least() {
            None if plan.degrade && plan.options.direction == PlanDirection::BeforeData => None,
            None => Some(
                "the plan would leave no reachable quorum, so commands would block: start those members, or choose \
                 others"
                    .to_owned(),
            ),
            Some(least) if least < now && !plan.degrade => Some(format!(
                "the plan reduces the number of tolerated failures from {now} to {least}: add a member first, or pass \
                 --allow-degraded"
            )),
            Some(_) => None,
        }
    }

    /// Returns the number of failures that the cluster currently tolerates.
    #[must_use]
    pub fn now(&self) -> Option<u64> {
        self.steps.first()?.may_fail
    }

    /// Returns the lowest number of tolerated failures in any future phase.
    #[must_use]
    pub fn least(&self) -> Option<u64> {
        self.steps.iter().skip(1).map(|step| step.may_fail).min().flatten()
    }
}

/// A member whose node does not exist yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Newcomer {
    /// The name under which the node will register.
    pub name: String,
    /// The address at which peers will reach the node.
    pub peer_address: String,
}
record!(Newcomer { name, peer_address });

/// The recovery entry. It is written to the survivor's log while the node is stopped, after the entry that makes the
/// survivor the only voter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recover {
    /// The member whose log the cluster continues from.
    pub survivor: NodeId,
    /// The permanently lost members. They are removed, and their ids are never reused.
    pub dead: BTreeSet<NodeId>,
    /// The last entry in the survivor's log. Commands acknowledged after it are lost.
    pub held: Index,
    /// The last entry that a survivor knew to be committed. Entries between this one and `held` are retained, although
    /// they may never have been acknowledged.
    pub committed: Index,
    /// The operator's reason.
    pub reason: String,
}
record!(Recover {
    survivor,
    dead,
    held,
    committed,
    reason
});

impl Recover {
    /// Appends a random number to `reason`, so that two recoveries from copies of the same data directory start
    /// different histories.
    ///
    /// The nonce is not a separate field because the entry must stay readable at level 2. A cluster that is recovered
    /// at that level then also gets a distinct history as soon as its level is raised.
    #[must_use]
    pub fn with_nonce(self, nonce: u64) -> Recover {
        let reason = format!("{} (recovery {nonce:016x})", self.reason);
        Recover { reason, ..self }
    }
}

/// The record of a completed recovery. The first recovery starts the cluster's second epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recovered {
    /// The index of the recovery entry.
    pub index: Index,
    /// The log time of the recovery.
    pub time: TimeMs,
    /// The content of the recovery entry.
    pub request: Recover,
}
record!(Recovered { index, time, request });

//! The members of a group that uses the consumer protocol (KIP-848), in which the coordinator assigns the partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::group::Identity;
use crate::log::codec::{Codec, Error, Reader};
use crate::{SharedMap, numbered, record};

/// A topic's id and a partition number.
pub type PartitionId = (u128, u32);

/// The membership of a group that uses the consumer protocol. The [`Group`](super::group::Group) of the same name has the
/// metadata of its offsets, and no members.
///
/// Invariant: a partition is in `assigned` or `revoking` of at most one member.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct ConsumerGroup {
    /// A counter that increases with every rebalance. No member has a higher epoch.
    pub epoch: u32,
    /// The assignor that computed the members' targets.
    pub assignor: Assignor,
    /// The subscribed topics that exist, by name.
    pub topics: BTreeMap<String, SubscribedTopic>,
    /// The members, by id.
    pub members: SharedMap<String, Arc<ConsumerMember>>,
}

impl ConsumerGroup {
    /// Returns whether every member owns exactly its target.
    #[must_use]
    pub fn is_stable(&self) -> bool {
        self.members.values().all(|member| member.is_reconciled())
    }
}

impl Codec for ConsumerGroup {
    fn encode(&self, out: &mut Vec<u8>) {
        self.epoch.encode(out);
        self.assignor.encode(out);
        self.topics.encode(out);
        (self.members.size() as u64).encode(out);
        for (id, member) in self.members.iter() {
            id.encode(out);
            ConsumerMember::encode(member, out);
        }
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        let mut group = ConsumerGroup {
            epoch: Codec::decode(reader)?,
            assignor: Codec::decode(reader)?,
            topics: Codec::decode(reader)?,
            members: SharedMap::default(),
        };
        for (id, member) in Vec::<(String, ConsumerMember)>::decode(reader)? {
            group.members.insert(id, Arc::new(member));
        }
        Ok(group)
    }
}

/// A strategy that distributes partitions among members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum Assignor {
    /// Balances the number of partitions, and moves as few of them as possible.
    #[default]
    Uniform,
    /// Gives each member a contiguous range of each topic, so that equal partition numbers stay together.
    Range,
}
numbered!(Assignor { Uniform = 1, Range = 2 });

impl Assignor {
    /// Returns the name that clients use.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Assignor::Uniform => "uniform",
            Assignor::Range => "range",
        }
    }

    /// Returns the assignor with the given name.
    #[must_use]
    pub fn named(name: &str) -> Option<Assignor> {
        [Assignor::Uniform, Assignor::Range]
            .into_iter()
            .find(|assignor| assignor.name() == name)
    }
}

/// A topic, as the coordinator has described it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct SubscribedTopic {
    /// The id that Metadata reports.
    pub id: u128,
    /// The number of partitions.
    pub partitions: u32,
}
record!(SubscribedTopic { id, partitions });

impl SubscribedTopic {
    /// Describes a topic.
    #[must_use]
    pub fn new(id: u128, partitions: u32) -> SubscribedTopic {
        SubscribedTopic { id, partitions }
    }
}

/// A member of a [`ConsumerGroup`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct ConsumerMember {
    /// The instance id of a static member.
    pub instance: Option<String>,
    pub profile: MemberProfile,
    /// The group's epoch when the member last joined, received a partition or released one.
    pub epoch: u32,
    /// The lowest epoch that the client can still have. It is below `epoch` until the client confirms that one.
    pub(crate) epoch_min: u32,
    /// Whether a static member has stopped. It retains its partitions until its session expires.
    pub is_suspended: bool,
    /// The partitions that the assignor intends for the member.
    pub target: BTreeSet<PartitionId>,
    /// The partitions that the member may consume, each with the epoch in which the member received it.
    pub assigned: BTreeMap<PartitionId, u32>,
    /// The partitions that have been removed from `assigned`, and that the client has not released yet.
    pub revoking: BTreeMap<PartitionId, u32>,
}
record!(ConsumerMember {
    instance,
    profile,
    epoch,
    epoch_min,
    is_suspended,
    target,
    assigned,
    revoking
});

impl ConsumerMember {
    /// Returns whether the member owns exactly its target.
    #[must_use]
    pub fn is_reconciled(&self) -> bool {
        self.revoking.is_empty() && self.assigned.keys().eq(&self.target)
    }

    /// Returns the partitions that no other member can receive.
    pub fn owned(&self) -> impl Iterator<Item = &PartitionId> {
        self.assigned.keys().chain(self.revoking.keys())
    }
}

/// A member's description of itself.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct MemberProfile {
    /// The client id, for display only.
    pub client: String,
    /// The client's host, for display only.
    pub host: String,
    /// The client's rack, for display only.
    pub rack: Option<String>,
    /// The maximum time that the member takes to release a partition.
    pub rebalance_ms: u32,
    /// The assignor for which the member votes.
    pub assignor: Option<Assignor>,
    /// The topics that the member has named. They do not have to exist.
    pub topics: BTreeSet<String>,
    /// The regular expression of a pattern subscription, or an empty string. Apply never evaluates it.
    pub pattern: String,
    /// The topics that match `pattern`, according to the coordinator.
    pub matched: BTreeSet<String>,
}
record!(MemberProfile {
    client,
    host,
    rack,
    rebalance_ms,
    assignor,
    topics,
    pattern,
    matched
});

impl MemberProfile {
    /// Returns the topics that the member subscribes to, by name or by pattern.
    pub fn subscribed(&self) -> impl Iterator<Item = &String> {
        self.topics.union(&self.matched)
    }
}

/// A heartbeat, completed with the fields that the client has omitted because they are unchanged.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConsumerHeartbeat {
    /// The member. Its generation is the member epoch, or 0 to join.
    pub by: Identity,
    pub profile: MemberProfile,
    /// The member's subscribed topics that exist, by name.
    pub topics: BTreeMap<String, SubscribedTopic>,
    /// The partitions that the client consumes, if it has reported them.
    pub owned: Option<BTreeSet<PartitionId>>,
}
record!(ConsumerHeartbeat {
    by,
    profile,
    topics,
    owned
});

impl ConsumerHeartbeat {
    /// Creates a heartbeat without topics or owned partitions.
    #[must_use]
    pub fn new(by: Identity, profile: MemberProfile) -> ConsumerHeartbeat {
        ConsumerHeartbeat {
            by,
            profile,
            topics: BTreeMap::new(),
            owned: None,
        }
    }
}

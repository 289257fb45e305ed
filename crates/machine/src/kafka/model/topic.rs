//! The record of a topic, and the entry that changes it.

use std::collections::{BTreeMap, BTreeSet};

use crate::{AclOperation, AclResource, Action, Index, Offset, Right, limits, record, variants};

pub(crate) const REPLIES: &str = ".commands.out";

/// Returns the stream that holds the replies to the commands that an application received as Kafka records.
#[must_use]
pub fn replies_of(application: &str) -> String {
    format!("{application}{REPLIES}")
}

/// A topic that does not belong to an application.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Topic {
    pub name: String,
    /// The index of the entry that created the topic. A migration can create several topics in one entry.
    pub id: Index,
    /// The number of partitions.
    pub partitions: u32,
    /// The options that were set explicitly, or inherited from the [`TopicDefaults`].
    pub configs: BTreeMap<String, String>,
}
record!(Topic {
    name,
    id,
    partitions,
    configs
});

impl Topic {
    /// Returns the stream of a partition, such as `57-orders.0`. The name includes the topic's id, so a recreated topic
    /// starts at offset 0.
    #[must_use]
    pub fn stream(&self, partition: u32) -> String {
        self.stream_with_id(self.id, partition)
    }

    /// Returns the stream of a partition in a cluster in which this topic has the given id.
    pub(crate) fn stream_with_id(&self, id: Index, partition: u32) -> String {
        let name = self.name.get(..limits::NAME_BYTES_MAX).unwrap_or(&self.name);
        format!("{id}-{}.{partition}", name.to_ascii_lowercase())
    }

    /// Returns the streams of all partitions.
    pub fn streams(&self) -> impl Iterator<Item = String> {
        (0..self.partitions).map(|partition| self.stream(partition))
    }

    /// Returns whether `name` is a valid Kafka topic name.
    #[must_use]
    pub fn is_name(name: &str) -> bool {
        let is_legal = name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        is_legal && name.len() <= limits::TOPIC_NAME_BYTES_MAX && !matches!(name, "" | "." | "..")
    }
}

/// New values of options. `None` restores the default.
pub type ConfigChanges = BTreeMap<String, Option<String>>;

/// The cluster's defaults for options. Each topic stores the values that it inherits, so a copy in another cluster retains them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TopicDefaults {
    pub configs: BTreeMap<String, String>,
    /// The inherited options, by topic.
    pub inherited: BTreeMap<String, BTreeSet<String>>,
}
record!(TopicDefaults { configs, inherited });

/// Changes a plain topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeTopic {
    /// The topic's name.
    pub topic: String,
    pub step: TopicStep,
}
record!(ChangeTopic { topic, step });

/// An operation on a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TopicStep {
    /// Creates the topic.
    Create {
        /// The number of partitions.
        partitions: u32,
        /// The options to set. `None` selects the default.
        configs: BTreeMap<String, Option<String>>,
    },
    /// Adds partitions or changes options.
    Alter {
        /// The new partition count, which must be larger than the current one. `None` leaves it unchanged.
        partitions: Option<u32>,
        /// The options to change. `None` restores the default. Options that are not listed are unchanged.
        configs: BTreeMap<String, Option<String>>,
    },
    /// Deletes the oldest records of a partition.
    Trim {
        partition: u32,
        /// The first offset to retain.
        before: Offset,
    },
    /// Deletes the topic, with its records and committed offsets.
    Delete,
}
variants!(TopicStep {
    1 Create { partitions, configs },
    2 Alter { partitions, configs },
    3 Trim { partition, before },
    4 Delete {},
});

impl ChangeTopic {
    /// Returns the permission that the change requires.
    #[must_use]
    pub fn required_permission(&self) -> Action<'_> {
        use AclOperation::{Alter, AlterConfigs, Delete};
        let operations: &[AclOperation] = match &self.step {
            TopicStep::Create { .. } => return Action::with(Right::Create, &self.topic),
            TopicStep::Alter { partitions: None, .. } => &[AlterConfigs],
            TopicStep::Alter { configs, .. } if configs.is_empty() => &[Alter],
            TopicStep::Alter { .. } => &[Alter, AlterConfigs],
            TopicStep::Trim { .. } | TopicStep::Delete => &[Delete],
        };
        Action::with(Right::Manage, &self.topic).or_acl(AclResource::Topic, &self.topic, operations)
    }

    /// Returns the description for the audit stream. The wording is replicated state and must not change.
    pub(crate) fn detail(&self) -> String {
        let verb = match self.step {
            TopicStep::Create { .. } => "create",
            TopicStep::Alter { .. } => "alter",
            TopicStep::Trim { .. } => "trim",
            TopicStep::Delete => "delete",
        };
        format!("{verb} {}", self.topic)
    }
}

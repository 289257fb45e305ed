//! Creating, configuring, expanding, trimming and deleting plain topics.

use std::collections::BTreeMap;

use super::cleaning::Expiry;
use super::source::{COMMANDS, REPLIES};
use super::{ApplyContext, config};
use crate::{
    Action, Catalog, Decision, Index, Machine, Offset, Right, Stop, TrimStreams, World, limits, record, refused,
    variants,
};

/// A topic that does not belong to an application.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Topic {
    pub name: String,
    /// The index of the entry that created the topic.
    pub id: Index,
    /// The number of partitions.
    pub partitions: u32,
    /// The options that were set explicitly.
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
        let name = self.name.get(..limits::NAME_BYTES_MAX).unwrap_or(&self.name);
        format!("{}-{}.{partition}", self.id, name.to_ascii_lowercase())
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
    /// Validates the change without applying it. Returns the topic as it would be after an entry at `index`, or the
    /// existing topic for a trim or delete.
    ///
    /// # Errors
    /// Returns the refusal that the entry would receive.
    pub fn outcome(&self, catalog: &Catalog, index: Index) -> Result<Topic, Decision> {
        let name = &self.topic;
        match (&self.step, catalog.topics.get(name)) {
            (TopicStep::Create { partitions, configs }, _) => {
                check_new(catalog, name)?;
                let empty = Topic {
                    name: name.clone(),
                    id: index,
                    ..Topic::default()
                };
                altered(catalog, empty, Some(*partitions), configs)
            }
            (_, None) if catalog.source(name).is_some() => Err(refused(
                "topic_invalid",
                format!("topic {name} belongs to an application, and cannot be changed directly"),
            )),
            (_, None) => Err(refused(
                "unknown_topic",
                format!("topic {name:?} does not exist: `seachange topic list` lists the topics"),
            )),
            (TopicStep::Alter { partitions, configs }, Some(before)) => {
                let topic = altered(catalog, before.clone(), *partitions, configs)?;
                if topic.is_compacted() != before.is_compacted() {
                    let reason = "compaction cannot be changed after a topic is created: create another topic, and copy the \
                         records";
                    return Err(refused("topic_config_invalid", reason));
                }
                Ok(topic)
            }
            (TopicStep::Trim { .. } | TopicStep::Delete, Some(topic)) => Ok(topic.clone()),
        }
    }

    /// Returns the permission that the change requires.
    #[must_use]
    pub fn required_permission(&self) -> Action<'_> {
        match self.step {
            TopicStep::Create { .. } => Action::with(Right::Create, &self.topic),
            TopicStep::Alter { .. } | TopicStep::Trim { .. } | TopicStep::Delete => {
                Action::with(Right::Manage, &self.topic)
            }
        }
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

fn check_new(catalog: &Catalog, name: &str) -> Result<(), Decision> {
    if catalog.source(name).is_some() {
        return Err(refused("topic_exists", format!("topic {name} already exists")));
    }
    if !Topic::is_name(name) || name.ends_with(COMMANDS) || name.ends_with(REPLIES) {
        let max = limits::TOPIC_NAME_BYTES_MAX;
        let reason = format!(
            "invalid topic name {name:?}: use 1 to {max} characters from A-Z a-z 0-9 . _ -, not ending in {COMMANDS} \
             or {REPLIES}"
        );
        return Err(refused("topic_invalid", reason));
    }
    Ok(())
}

fn altered(
    catalog: &Catalog,
    mut topic: Topic,
    partitions: Option<u32>,
    configs: &BTreeMap<String, Option<String>>,
) -> Result<Topic, Decision> {
    if let Some(wanted) = partitions {
        let (has, max) = (topic.partitions, limits::PARTITIONS_MAX);
        let free = max.saturating_sub(catalog.topics.values().map(|topic| topic.partitions).sum());
        if wanted <= has {
            let reason = format!("the partition count can only be increased: request more than {has}");
            return Err(refused("topic_partitions_invalid", reason));
        }
        if wanted - has > free {
            let reason = format!(
                "the cluster is limited to {max} partitions, of which {free} are available: request fewer, or delete \
                 a topic"
            );
            return Err(refused("topic_partitions_invalid", reason));
        }
        topic.partitions = wanted;
    }
    for (name, value) in configs {
        let value = value.as_ref().map(|value| config::checked(name, value)).transpose();
        match value.map_err(|reason| refused("topic_config_invalid", reason))? {
            Some(value) => topic.configs.insert(name.clone(), value),
            None => topic.configs.remove(name),
        };
    }
    Ok(topic)
}

impl Machine {
    pub(crate) fn change_topic(
        &mut self,
        index: Index,
        request: &ChangeTopic,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        let topic = match request.outcome(&self.catalog, index) {
            Ok(topic) => topic,
            Err(refusal) => return Ok(refusal),
        };
        match request.step {
            TopicStep::Create { .. } | TopicStep::Alter { .. } => {
                drop(self.catalog_mut().topics.insert(topic.name.clone(), topic))
            }
            TopicStep::Trim { partition, before } => {
                let starts = [(topic.stream(partition), before)].into();
                return self.trim_streams(index, TrimStreams { starts }, world);
            }
            TopicStep::Delete => {
                // The rows of a compacted topic are deleted incrementally after the topic has been removed.
                for stream in topic.streams() {
                    self.consumers.remove_all(&stream);
                    ApplyContext::new(self, index, world).delete_append_times(&stream)?;
                    if let Some(end) = self.position.streams.get(&stream).copied() {
                        // Moving the start to the end deletes the records. The stream itself is removed when it
                        // expires.
                        self.stream_starts_mut().insert(stream.clone(), end);
                        ApplyContext::new(self, index, world).expire_in(0, &Expiry::Stream { stream })?;
                    }
                }
                self.catalog_mut().topics.remove(&topic.name);
            }
        }
        Ok(Decision::Done { index })
    }

    /// Advances the start of a stream, whether its records are stored in segments or as compacted rows.
    pub(crate) fn start_at(
        &mut self,
        index: Index,
        stream: String,
        start: Offset,
        world: &mut World<'_>,
    ) -> Result<(), Stop> {
        match self.kafka.extents.get(&stream).cloned() {
            Some(mut extent) => {
                extent.start = start;
                ApplyContext::new(self, index, world).save_extent(&stream, extent)?;
            }
            None => drop(self.stream_starts_mut().insert(stream, start)),
        }
        Ok(())
    }
}

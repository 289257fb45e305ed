//! Creating, configuring, expanding, trimming and deleting plain topics.

use std::collections::BTreeMap;

use super::cleaning::Expiry;
use super::model::topic::{ChangeTopic, REPLIES, Topic, TopicStep};
use super::source::COMMANDS;
use super::{ApplyContext, config};
use crate::{Catalog, Decision, Index, Machine, Offset, Stop, TrimStreams, World, limits, refused};

impl ChangeTopic {
    /// Validates the change without applying it. Returns the topic as it would be after an entry at `index`, or the
    /// existing topic for a trim or delete.
    ///
    /// # Errors
    /// Returns the refusal that the entry would receive.
    pub fn outcome(&self, catalog: &Catalog, index: Index) -> Result<Topic, Decision> {
        let name = &self.topic;
        self.check_migration(catalog)?;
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

    /// Refuses a change that would make a topic differ from that of another cluster. A copy may be deleted, because the
    /// migration then copies the topic again.
    fn check_migration(&self, catalog: &Catalog) -> Result<(), Decision> {
        let (name, service) = (&self.topic, &catalog.cluster.service);
        if !catalog.is_topic_frozen(name) || (self.step == TopicStep::Delete && !service.is_undecided()) {
            return Ok(());
        }
        match catalog.topic_migration().filter(|_| catalog.serves()) {
            Some(_) if matches!(self.step, TopicStep::Create { .. }) => Ok(()),
            Some((_, state)) => {
                let id = state.change;
                let reason = format!("migration {id} is copying topic {name}: change the topic in the source cluster");
                Err(refused("change_running", reason))
            }
            None => {
                let reason = "this cluster is not serving clients, so the request had no effect";
                Err(refused("not_serving", reason))
            }
        }
    }
}

fn check_new(catalog: &Catalog, name: &str) -> Result<(), Decision> {
    if catalog.source(name).is_some() {
        return Err(refused("topic_exists", format!("topic {name} already exists")));
    }
    check_name(name)
}

pub(super) fn check_name(name: &str) -> Result<(), Decision> {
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

pub(super) fn altered(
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
                self.mark_topic_modified(&topic.name);
                self.catalog_mut().topics.insert(topic.name.clone(), topic);
            }
            TopicStep::Trim { partition, before } => {
                let starts = [(topic.stream(partition), before)].into();
                return self.trim_streams(index, TrimStreams { starts }, world);
            }
            TopicStep::Delete => {
                // The migration's progress no longer describes the copies.
                if self.catalog.maintained_copy(&topic.name).is_some()
                    && let Some(progress) = self.catalog_mut().topic_progress_mut()
                {
                    progress.reached = None;
                }
                self.delete_topic(index, &topic, world)?;
            }
        }
        Ok(Decision::Done { index })
    }

    pub(super) fn delete_topic(&mut self, index: Index, topic: &Topic, world: &mut World<'_>) -> Result<(), Stop> {
        // The rows of a compacted topic are deleted incrementally after the topic has been removed.
        for stream in topic.streams() {
            self.consumers.remove_all(&stream);
            ApplyContext::new(self, index, world).delete_append_times(&stream)?;
            if let Some(end) = self.position.streams.get(&stream).copied() {
                // Moving the start to the end deletes the records. The stream itself is removed when it expires.
                self.stream_starts_mut().insert(stream.clone(), end);
                ApplyContext::new(self, index, world).expire_in(0, &Expiry::Stream { stream })?;
            }
        }
        let catalog = self.catalog_mut();
        catalog.topics.remove(&topic.name);
        catalog.topic_copies.topics.remove(&topic.name);
        Ok(())
    }

    /// Returns a refusal if `stream` is a partition that must not be trimmed. See [`Catalog::is_topic_frozen`].
    pub(crate) fn refuse_frozen_trim(&self, stream: &str) -> Option<Decision> {
        let (topic, partition) = self.catalog.partition_of(stream)?;
        let trim = ChangeTopic {
            topic: topic.name.clone(),
            step: TopicStep::Trim {
                partition,
                before: Offset(0),
            },
        };
        trim.check_migration(&self.catalog).err()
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

//! The topics and group offsets of a migration from a Kafka cluster.

use crate::kafka::{ApplyContext, ChangeTopic, Topic, TopicStep, config, groups, topic};
use crate::log::codec::Codec;
use crate::migration::model::kafka_import::{GroupOffsets, ImportAppend, KafkaImport, SkippedOffsets, TopicDefinition};
use crate::{Catalog, Decision, Index, Machine, Migration, Offset, Stage, StateError, World, limits};

impl Catalog {
    /// Returns the migration from Kafka that has not ended, if there is one.
    #[must_use]
    pub fn running_kafka_import(&self) -> Option<(Stage, &Migration, &KafkaImport)> {
        let import = Option::as_ref(&self.kafka_import)?;
        let (_, change, migration) = self.migrations().find(|(id, ..)| *id == import.change)?;
        Some((change.stage, migration, import))
    }

    /// Returns whether a topic is compacted on this cluster's own schedule. A Kafka source does not say how far it has compacted.
    pub(in crate::kafka) fn compacts_topic(&self, name: &str) -> bool {
        !self.is_topic_frozen(name)
            || self.serves() && self.topic_migration().is_some_and(|(it, _)| it.plan.is_from_kafka())
    }

    /// Returns the normalized value of a source topic's config.
    ///
    /// # Errors
    /// Returns the reason why this cluster does not accept it.
    pub fn imported_config(&self, name: &str, value: &str) -> Result<String, String> {
        config::checked(self, name, value, false)
    }

    /// Returns the copy of a source topic, without its id.
    ///
    /// # Errors
    /// Returns the reason why the copy cannot be created or updated.
    pub fn imported_topic(&self, name: &str, definition: &TopicDefinition) -> Result<Topic, String> {
        let topic = Topic {
            name: name.to_owned(),
            id: Index(0),
            partitions: definition.partitions,
            configs: definition.configs.clone(),
        };
        topic.check_combination()?;
        let copy = self
            .running_kafka_import()
            .and_then(|(.., import)| import.topics.get(name));
        let Some((copy, known)) = copy
            .zip(self.topics.get(name))
            .filter(|(copy, _)| copy.source_name == definition.source_name)
        else {
            let create = ChangeTopic {
                topic: name.to_owned(),
                step: TopicStep::Create {
                    partitions: 1,
                    configs: Default::default(),
                },
            };
            return match create.precheck(self).and_then(|()| topic::check_new(self, name)) {
                Err(Decision::Refused { reason, .. }) => {
                    Err(format!("its name cannot be used ({reason}). Use --rename-topic"))
                }
                Ok(()) | Err(_) => Ok(topic),
            };
        };
        let has_new_id = copy.source_id != definition.source_id && copy.source_id.min(definition.source_id) > 0;
        let cause = if has_new_id || topic.partitions < known.partitions {
            "the source has recreated it"
        } else if topic.is_compacted() != known.is_compacted() {
            "the source has changed its cleanup policy"
        } else {
            return Ok(topic);
        };
        Err(format!(
            "{cause}. To copy it again, run `seachange topic delete {name}`"
        ))
    }
}

impl crate::kafka::State {
    /// Checks that a group can receive the source's offsets.
    ///
    /// # Errors
    /// Returns the reason why it cannot.
    pub fn check_imported_group(&self, name: &str, offsets: &[crate::kafka::Committed]) -> Result<(), &'static str> {
        let with_metadata = offsets.iter().filter(|it| !it.metadata.is_empty());
        if groups::check_name(name).is_err() {
            Err("its name is empty or too long, or contains control characters")
        } else if self.has_members(name) {
            Err("it has members in this cluster. Stop them until the switch")
        } else if with_metadata.map(|it| it.to_bytes().len()).sum::<usize>() > limits::GROUP_METADATA_BYTES_MAX {
            Err("the metadata of its offsets is too large")
        } else {
            Ok(())
        }
    }
}

impl Machine {
    /// Returns a topic's end offsets, or `None` if it has an open transaction.
    pub(crate) fn settled_ends(&self, name: &str) -> Option<Vec<Offset>> {
        let end = |stream: String| {
            self.kafka
                .first_open(&stream)
                .is_none()
                .then(|| self.partition_end(&stream))
        };
        self.catalog.topics.get(name)?.streams().map(end).collect()
    }

    fn partition_end(&self, stream: &str) -> Offset {
        let compacted = || self.kafka.extents.get(stream).map(|extent| extent.end);
        self.position
            .streams
            .get(stream)
            .copied()
            .or_else(compacted)
            .unwrap_or_default()
    }

    /// Lists the offsets between the copy's end and the source's start, before `append` moves the copy past them.
    pub(crate) fn record_skipped_offsets(&mut self, append: &ImportAppend) {
        let Some(first) = self.first_uncopied(append).filter(|first| *first < append.start) else {
            return;
        };
        let skipped = &mut self.catalog_mut().kafka_import_history.skipped;
        let partition = skipped.entry(append.topic.clone()).or_default().entry(append.partition);
        let offsets = partition.or_insert(SkippedOffsets {
            first,
            end: first,
            count: 0,
        });
        offsets.end = append.start;
        offsets.count += append.start.0 - first.0;
    }

    /// Returns the first offset that the migration has found at the source, and has neither copied nor listed.
    fn first_uncopied(&self, append: &ImportAppend) -> Option<Offset> {
        let (name, partition) = (&append.topic, append.partition);
        let copy = Option::as_ref(&self.catalog.kafka_import)?.topics.get(name)?;
        let stream = self.catalog.topics.get(name)?.stream(partition);
        let copied = self.partition_end(&stream);
        let compacted_start = self.kafka.extents.get(&stream).map(|extent| extent.start);
        let start = compacted_start.or(self.stream_starts().get(&stream).copied());
        // An empty copy begins where the source started when it was first listed.
        let initial_start = if copy.is_complete || start.unwrap_or_default() < copied {
            Offset(0)
        } else {
            *copy.initial_starts.get(partition as usize)?
        };
        let skipped = self.catalog.kafka_import_history.skipped.get(name);
        let listed = skipped
            .and_then(|topic| topic.get(&partition))
            .map_or(Offset(0), |offsets| offsets.end);
        Some(copied.max(listed).max(initial_start))
    }

    pub(crate) fn check_imported_offsets(&self, offsets: &GroupOffsets) -> Result<(), String> {
        let (mut count, max) = (
            self.consumers().count_of_partitions(),
            self.catalog.group_limits().offsets,
        );
        for (group, offsets) in offsets {
            self.kafka
                .check_imported_group(group, offsets)
                .map_err(|reason| format!("group {group:?} cannot be copied: {reason}"))?;
            let streams = offsets
                .iter()
                .filter_map(|it| Some(self.catalog.topics.get(&it.topic)?.stream(it.partition)));
            count += streams
                .filter(|stream| self.consumers().get(stream, group).is_none())
                .count();
        }
        if count > max {
            return Err(format!(
                "the groups would exceed the limit of {max} offsets: delete unused groups at the source"
            ));
        }
        Ok(())
    }

    pub(crate) fn import_offsets(
        &mut self,
        index: Index,
        offsets: GroupOffsets,
        world: &mut World<'_>,
    ) -> Result<(), StateError> {
        let mut entry = ApplyContext::new(self, index, world);
        offsets
            .into_iter()
            .try_for_each(|(group, offsets)| entry.commit_staged_offsets(&group, offsets))
    }

    pub(in crate::kafka) fn forget_imported_topic(&mut self, name: &str) {
        let has_switched = matches!(self.catalog.running_kafka_import(), Some((Stage::Switched, ..)));
        if self
            .catalog
            .kafka_import
            .iter()
            .any(|import| import.topics.contains_key(name))
            && let Some(import) = &mut *self.catalog_mut().kafka_import
        {
            let removed = import.topics.remove(name);
            // Without the copy's end offsets, all records at the source would count as late.
            import
                .source
                .excluded
                .extend(removed.filter(|_| has_switched).map(|it| it.source_name));
            import.sequence += 1;
            self.catalog_mut().kafka_import_history.skipped.remove(name);
        }
    }
}

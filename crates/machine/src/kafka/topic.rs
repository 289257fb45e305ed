//! Creating, configuring, expanding, trimming and deleting plain topics.

use std::collections::BTreeMap;

use super::cleaning::Expiry;
use super::model::topic::{ChangeTopic, REPLIES, Topic, TopicStep};
use super::source::{COMMANDS, Source};
use super::{ApplyContext, Config, ConfigChanges, config};
use crate::{
    AUDIT_STREAM, Catalog, Decision, Feature, Index, Machine, Offset, Stop, TrimStreams, World, limits, refused,
};

impl ChangeTopic {
    /// Validates the change without applying it. Returns the topic as it would be after an entry at `index`, or the
    /// existing topic for a trim or delete.
    ///
    /// # Errors
    /// Returns the refusal that the entry would receive.
    pub fn outcome(&self, catalog: &Catalog, index: Index) -> Result<Topic, Decision> {
        let name = &self.topic;
        self.check_migration(catalog)?;
        let with_defaults = |configs| catalog.topic_defaults.fill(&self.step, configs);
        match (&self.step, catalog.topics.get(name)) {
            (TopicStep::Create { partitions, configs }, _) => {
                check_new(catalog, name)?;
                let empty = Topic {
                    name: name.clone(),
                    id: index,
                    ..Topic::default()
                };
                altered(catalog, empty, Some(*partitions), &with_defaults(configs), false)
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
                let topic = altered(catalog, before.clone(), *partitions, &with_defaults(configs), false)?;
                if topic.is_compacted() != before.is_compacted() && !catalog.has(Feature::TopicConfigs) {
                    let reason = "compaction cannot be changed after a topic is created: raise the cluster to level 3 if the \
                         topic is empty, or create another topic and copy the records";
                    return Err(refused("topic_config_invalid", reason));
                }
                self.check_continued(catalog, &topic).map(|()| topic)
            }
            (TopicStep::Trim { .. } | TopicStep::Delete, Some(topic)) => {
                self.check_continued(catalog, topic).map(|()| topic.clone())
            }
        }
    }

    /// Refuses a change that would not give the client what it expects. The leader checks this before it proposes the
    /// entry, so the check also applies at the levels at which apply would accept the change.
    ///
    /// # Errors
    /// Returns the refusal.
    pub fn precheck(&self, catalog: &Catalog) -> Result<(), Decision> {
        let name = &self.topic;
        if let TopicStep::Create { .. } = self.step
            && let Some(owner) = reserved_for(catalog, name)
        {
            let reason = format!("the topic name {name} is reserved for {owner}: choose another name");
            return Err(refused("topic_invalid", reason));
        }
        if let TopicStep::Create { configs, .. } | TopicStep::Alter { configs, .. } = &self.step
            && let Ok(topic) = self.outcome(catalog, Index(0))
            && topic.is_compacted()
        {
            topic.check_lags(catalog, configs)?;
        }
        Ok(())
    }

    /// Describes the parts of the change that are accepted, but do not have the effect that they have in Kafka.
    #[must_use]
    pub fn warnings(&self, batch_bytes_max: usize) -> Vec<String> {
        let (TopicStep::Create { configs, .. } | TopicStep::Alter { configs, .. }) = &self.step else {
            return Vec::new();
        };
        let mut warnings = Vec::new();
        if matches!(self.step, TopicStep::Create { .. }) && Topic::is_internal_name(&self.topic) {
            warnings.push(format!(
                "{} is an ordinary topic, because Seachange has no internal topics",
                self.topic
            ));
        }
        for (name, value) in configs {
            let Some(value) = value else { continue };
            if let Some(expected) = config::ignored(name, value) {
                warnings.push(format!(
                    "the value of {name} is invalid, and is ignored: expected {expected}"
                ));
            } else if name == Config::BATCH_BYTES.name && value.trim().parse().ok() > Some(batch_bytes_max as u64) {
                warnings.push(format!(
                    "{name} exceeds the cluster's limit: batches of more than {batch_bytes_max} bytes are still rejected"
                ));
            }
        }
        warnings
    }

    /// Removes the invalid values that level 2 accepts and ignores, because apply refuses them from level 3 on.
    #[must_use]
    pub fn without_ignored_values(mut self, catalog: &Catalog) -> ChangeTopic {
        if let TopicStep::Create { configs, .. } | TopicStep::Alter { configs, .. } = &mut self.step
            && catalog.has(Feature::TopicConfigs)
        {
            configs.retain(|name, value| {
                value
                    .as_ref()
                    .is_none_or(|value| config::ignored(name, value).is_none())
            });
        }
        self
    }

    /// Refuses a change of the cleanup policy that would require converting records. `end_of` returns the end offset of
    /// a stream, and `after` is the result of [`ChangeTopic::outcome`].
    ///
    /// # Errors
    /// Returns the refusal.
    pub fn check_policy(catalog: &Catalog, after: &Topic, end_of: impl Fn(&str) -> Offset) -> Result<(), Decision> {
        let before = catalog.topics.get(&after.name);
        let changes = before.is_some_and(|before| before.is_compacted() != after.is_compacted());
        if changes && after.streams().any(|stream| end_of(&stream) > Offset(0)) {
            let reason = "compaction cannot be changed after a record has been written: create another topic, and copy \
                 the records";
            return Err(refused("topic_config_invalid", reason));
        }
        Ok(())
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

impl Topic {
    /// Refuses `changes` after which records would be compacted before the configured minimum lag.
    pub(super) fn check_lags(&self, catalog: &Catalog, changes: &ConfigChanges) -> Result<(), Decision> {
        let (min, max) = (Config::COMPACTION_LAG_MS, Config::COMPACTION_LAG_MS_MAX);
        if (changes.contains_key(min.name) || changes.contains_key(max.name))
            && self.configs.contains_key(min.name)
            && self.compaction_lag_ms(catalog) < self.number(min)
        {
            let reason = "min.compaction.lag.ms exceeds max.compaction.lag.ms, so records would be deleted too early";
            return Err(refused("topic_config_invalid", reason));
        }
        Ok(())
    }

    /// Returns whether Kafka uses the name for one of its internal topics.
    #[must_use]
    pub fn is_internal_name(name: &str) -> bool {
        matches!(
            name,
            "__cluster_metadata"
                | "__consumer_offsets"
                | "__remote_log_metadata"
                | "__share_group_state"
                | "__transaction_state"
        )
    }
}

/// Returns what a name is reserved for, if it is not the name of a listed topic.
fn reserved_for(catalog: &Catalog, name: &str) -> Option<&'static str> {
    match catalog.source(name) {
        _ if is_free_audit_version(catalog, name) || catalog.continued_topic(name).is_some() => None,
        Some(Source::Stream {
            stream: AUDIT_STREAM, ..
        }) => Some("the cluster's audit stream"),
        Some(Source::Stream { version: Some(_), .. }) => Some("a version of an application's stream"),
        Some(Source::Plain(_) | Source::Stream { .. } | Source::Commands { .. }) | None => None,
    }
}

/// Returns whether `name` is `audit.vN` and can become a plain topic. Audit events have only one version, so no reader
/// needs that name.
fn is_free_audit_version(catalog: &Catalog, name: &str) -> bool {
    let source = catalog.source(name);
    let is_version = matches!(
        source,
        Some(Source::Stream {
            stream: AUDIT_STREAM,
            version: Some(_)
        })
    );
    is_version && catalog.has(Feature::TopicConfigs)
}

pub(super) fn check_new(catalog: &Catalog, name: &str) -> Result<(), Decision> {
    if catalog.source(name).is_some() && !is_free_audit_version(catalog, name) {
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
    is_copy: bool,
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
        let value = value
            .as_ref()
            .map(|value| config::checked(catalog, name, value, is_copy))
            .transpose();
        match value.map_err(|reason| refused("topic_config_invalid", reason))? {
            Some(value) => topic.configs.insert(name.clone(), value),
            None => topic.configs.remove(name),
        };
    }
    let combination = topic.check_combination();
    combination.map_err(|reason| refused("topic_config_invalid", reason))?;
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
            TopicStep::Create { ref configs, .. } | TopicStep::Alter { ref configs, .. } => {
                let (catalog, entry) = (self.catalog.clone(), ApplyContext::new(self, index, world));
                if let Err(refusal) = ChangeTopic::check_policy(&catalog, &topic, |stream| entry.end_of(stream)) {
                    return Ok(refusal);
                }
                self.mark_topic_modified(&topic.name);
                self.catalog_mut()
                    .topic_defaults
                    .record(&topic.name, &request.step, configs);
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
        // The offsets in open transactions must not apply to a new topic of the same name.
        if self.catalog.continued_topic(&topic.name).is_none() {
            ApplyContext::new(self, index, world)
                .drop_staged_offsets(None, |staged| staged.committed.topic == topic.name)?;
        }
        // The rows of a compacted topic are deleted incrementally after the topic has been removed.
        for stream in topic.streams() {
            self.consumers.remove_all(&stream);
            ApplyContext::new(self, index, world).delete_append_times(&stream)?;
            ApplyContext::new(self, index, world).forget_open(&stream)?;
            if let Some(end) = self.position.streams.get(&stream).copied() {
                // Moving the start to the end deletes the records. The stream itself is removed when it expires.
                self.set_stream_start(stream.clone(), end);
                ApplyContext::new(self, index, world).expire_in(0, &Expiry::Stream { stream })?;
            }
        }
        let catalog = self.catalog_mut();
        catalog.topics.remove(&topic.name);
        catalog.topic_defaults.inherited.remove(&topic.name);
        catalog.topic_copies.topics.remove(&topic.name);
        self.forget_imported_topic(&topic.name);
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
        if let Some((partition, first)) = self.catalog.earlier_records(&stream) {
            let earlier = start.min(first);
            if self.refuse_frozen_trim(&partition).is_none()
                && self.starts.get(&partition).is_none_or(|it| *it < earlier)
                && earlier > Offset(0)
            {
                self.set_stream_start(partition, earlier);
            }
            if start <= first {
                return Ok(());
            }
        }
        match self.kafka.extents.get(&stream).cloned() {
            Some(mut extent) => {
                extent.start = start;
                ApplyContext::new(self, index, world).save_extent(&stream, extent)?;
            }
            None => {
                self.set_stream_start(stream.clone(), start);
                self.prune_formats(&stream);
            }
        }
        Ok(())
    }
}

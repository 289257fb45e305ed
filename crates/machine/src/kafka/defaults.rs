//! Cluster-wide defaults for topic options.

use super::topic::altered;
use super::{Config, ConfigChanges, Topic, TopicDefaults, TopicStep};
use crate::{Catalog, Decision, Index, Machine, refused};

/// The options that can have a default, each with the name of Kafka's broker config.
pub const BROKER_CONFIGS: [(&str, &str); 12] = [
    (Config::POLICY.name, "log.cleanup.policy"),
    (Config::RETENTION_MS.name, "log.retention.ms"),
    (Config::RETENTION_BYTES.name, "log.retention.bytes"),
    (Config::COMPACTION_LAG_MS.name, "log.cleaner.min.compaction.lag.ms"),
    (Config::COMPACTION_LAG_MS_MAX.name, "log.cleaner.max.compaction.lag.ms"),
    (Config::TOMBSTONE_MS.name, "log.cleaner.delete.retention.ms"),
    (Config::BATCH_BYTES.name, "message.max.bytes"),
    (Config::TIMESTAMP_TYPE.name, "log.message.timestamp.type"),
    (Config::AHEAD_MS.name, "log.message.timestamp.after.max.ms"),
    (Config::BEHIND_MS.name, "log.message.timestamp.before.max.ms"),
    ("compression.type", "compression.type"),
    ("min.insync.replicas", "min.insync.replicas"),
];

impl TopicDefaults {
    /// Returns whether a topic's value of an option follows the cluster's default.
    #[must_use]
    pub fn is_inherited(&self, topic: &str, option: &str) -> bool {
        self.inherited
            .get(topic)
            .is_some_and(|options| options.contains(option))
    }

    /// Returns the options that a step sets to the cluster's default.
    fn selected_by<'s>(&'s self, step: &'s TopicStep) -> impl Iterator<Item = (&'s String, &'s String)> {
        self.configs.iter().filter(move |(name, _)| match step {
            TopicStep::Create { configs, .. } => configs.get(*name).is_none_or(Option::is_none),
            TopicStep::Alter { configs, .. } => configs.get(*name) == Some(&None) && *name != Config::POLICY.name,
            TopicStep::Trim { .. } | TopicStep::Delete => false,
        })
    }

    /// Adds the defaults to the `changes` of a step.
    pub(super) fn fill(&self, step: &TopicStep, changes: &ConfigChanges) -> ConfigChanges {
        let defaults = self
            .selected_by(step)
            .map(|(name, value)| (name.clone(), Some(value.clone())));
        changes.clone().into_iter().chain(defaults).collect()
    }

    /// Records which options a topic inherits after a step with these `changes`.
    pub(super) fn record(&mut self, topic: &str, step: &TopicStep, changes: &ConfigChanges) {
        let selected: Vec<String> = self.selected_by(step).map(|(name, _)| name.clone()).collect();
        changes
            .keys()
            .for_each(|option| self.set_inherited(topic, option, false));
        selected
            .iter()
            .for_each(|option| self.set_inherited(topic, option, option != Config::POLICY.name));
    }

    fn set_inherited(&mut self, topic: &str, option: &str, is_inherited: bool) {
        if is_inherited {
            self.inherited
                .entry(topic.to_owned())
                .or_default()
                .insert(option.to_owned());
        } else if self
            .inherited
            .get_mut(topic)
            .is_some_and(|it| it.remove(option) && it.is_empty())
        {
            self.inherited.remove(topic);
        }
    }
}

impl Catalog {
    /// Returns the catalog after a change of the defaults.
    ///
    /// # Errors
    /// Returns the refusal if a value is invalid, in general or for a topic that would inherit it.
    pub fn with_topic_defaults(&self, changes: &ConfigChanges) -> Result<Catalog, Decision> {
        if !self.serves() {
            return Err(refused(
                "not_serving",
                "this cluster is not serving clients, so the request had no effect",
            ));
        }
        let known = BROKER_CONFIGS.map(|(option, _)| option);
        if let Some(name) = changes.keys().find(|name| !known.contains(&name.as_str())) {
            let reason = format!("{name:?} cannot have a default: use one of {}", known.join(", "));
            return Err(refused("topic_config_invalid", reason));
        }
        let (mut after, configs) = (self.clone(), self.topic_defaults.configs.clone());
        after.topic_defaults.configs = self
            .inheriting(
                Topic {
                    configs,
                    ..Topic::default()
                },
                changes,
            )?
            .configs;
        for (name, topic) in &self.topics {
            let mut inherited = changes.clone();
            // The cleanup policy determines how existing records are stored.
            inherited.remove(Config::POLICY.name);
            inherited.retain(|option, _| {
                !topic.configs.contains_key(option) || self.topic_defaults.is_inherited(name, option)
            });
            let topic = self
                .inheriting(topic.clone(), &inherited)
                .map_err(|refusal| match refusal {
                    Decision::Refused { code, reason } => refused(code, format!("topic {name}: {reason}")),
                    other => other,
                })?;
            after.topics.insert(name.clone(), topic);
            for (option, value) in inherited {
                after.topic_defaults.set_inherited(name, &option, value.is_some());
            }
        }
        Ok(after)
    }

    fn inheriting(&self, topic: Topic, changes: &ConfigChanges) -> Result<Topic, Decision> {
        if !changes.is_empty() && self.is_topic_frozen(&topic.name) {
            return Err(refused(
                "change_running",
                "a migration is copying it: change the default after the cutover",
            ));
        }
        let topic = altered(self, topic, None, changes, false)?;
        topic.check_lags(self, changes).map(|()| topic)
    }
}

impl Machine {
    pub(crate) fn set_topic_defaults(&mut self, index: Index, changes: &ConfigChanges) -> Decision {
        match self.catalog.with_topic_defaults(changes) {
            Ok(after) => *self.catalog_mut() = after,
            Err(refusal) => return refusal,
        }
        Decision::Done { index }
    }
}

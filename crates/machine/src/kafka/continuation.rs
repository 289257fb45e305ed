//! Lets an application's stream continue a topic, and finds the topics that hide a stream.
//!
//! The topic's records stay in its partition, with its retention. The stream starts at the partition's end, and readers see
//! both as one log.

use super::source::split_version;
use super::{ApplyContext, ChangeTopic, Group, State, Topic, TopicStep};
use crate::formats::{ContinuedTopic, FormatOptions};
use crate::migration::model::topics::TopicState;
use crate::{
    Action, Caller, Catalog, ChangeId, Decision, EVENT_VERSION_FIRST, Holder, Index, Machine, Offset, Setting, Stage,
    Stop, World, refused,
};

impl Catalog {
    /// Returns the plain topics that have the name of a stream or of one of its versions.
    pub(crate) fn topics_hiding<'c>(&'c self, stream: &'c str) -> impl Iterator<Item = &'c String> {
        let similar = self.topics.range(stream.to_owned()..).map(|(name, _)| name);
        let similar = similar.take_while(move |name| name.starts_with(stream));
        similar.chain(self.continued_topics.topics.keys()).filter(move |name| {
            let is_same = *name == stream || split_version(name).is_some_and(|(of, _)| of == stream);
            is_same
                && self
                    .continued_topic(name)
                    .is_none_or(|continued| continued.stream != stream)
        })
    }

    /// Returns each topic that hides an application's stream from Kafka clients, with that stream.
    pub fn hidden_streams(&self) -> impl Iterator<Item = (&str, &str)> {
        let topics = self.topics.keys().filter(|name| self.continued_topic(name).is_none());
        topics.filter_map(|name| {
            if let Some(continued) = self.continued_topics.topics.get(name) {
                return Some((name.as_str(), continued.stream.as_str()));
            }
            let stream = split_version(name).map_or(name.as_str(), |(stream, _)| stream);
            let mut streams = [name.as_str(), stream]
                .into_iter()
                .filter(|it| *it != crate::AUDIT_STREAM);
            Some((name.as_str(), streams.find(|it| self.has_stream(it))?))
        })
    }

    /// Returns the reason why another cluster's topic cannot be copied, if a stream continues a different topic of its name.
    pub(crate) fn continuation_conflict(&self, name: &str, theirs: &TopicState) -> Option<String> {
        let ContinuedTopic {
            stream,
            incarnation,
            end,
        } = self.continued_topics.topics.get(name)?;
        // Topics of different clusters can have the same id.
        let is_same = theirs.origin.id == *incarnation && matches!(theirs.partitions[..], [only] if only.end == *end);
        (!is_same).then(|| {
            format!(
                "stream {stream} continues a topic {name} that differs from the source's: start the migration with \
                 --exclude-topic {name}"
            )
        })
    }

    /// Returns whether the name belongs to a stream whose events Kafka clients also receive under a continued topic's name.
    /// It is not listed by default, because a pattern subscription would receive each event twice.
    #[must_use]
    pub fn is_unlisted_stream(&self, name: &str) -> bool {
        self.topic_continued_by(name).is_some_and(|(topic, _)| topic != name)
            && self.setting(Setting::TopicListVersions) != Some(1)
    }

    /// Returns whether this cluster has a topic `name` that is not a copy of the given incarnation.
    #[must_use]
    pub fn has_unrelated_topic(&self, name: &str, incarnation: Index) -> bool {
        let copy = self.topic_copies.topics.get(name);
        self.topics.contains_key(name) && copy.is_none_or(|copy| copy.origin.id != incarnation)
    }

    /// Returns the upcoming change that will continue a topic.
    #[must_use]
    pub fn planned_continuation(&self, topic: &str) -> Option<ChangeId> {
        let id = *self.continued_topics.planned.get(topic)?;
        matches!(self.changes.get(&id)?.stage, Stage::Preparing | Stage::Ready).then_some(id)
    }

    /// Returns the reason why the catalog does not let a stream continue a topic.
    pub(crate) fn continuation_obstacle(&self, stream: &str, name: &str) -> Option<&'static str> {
        let Some(topic) = self.topics.get(name) else {
            return Some("there is no such topic");
        };
        let obstacles = [
            (
                self.continued_topics.topics.contains_key(name),
                "a stream already continues it",
            ),
            (
                self.planned_continuation(name).is_some(),
                "another change is about to continue it",
            ),
            (
                self.topic_continued_by(stream).is_some(),
                "the stream already continues a topic",
            ),
            (topic.partitions != 1, "it has more than one partition"),
            (topic.is_compacted(), "it is compacted"),
            (
                self.is_topic_frozen(name),
                "it is being migrated: switch or stop that migration first",
            ),
            (
                self.emits(stream),
                "the active version already emits to the stream: declare a new one",
            ),
        ];
        obstacles
            .into_iter()
            .find_map(|(applies, cause)| applies.then_some(cause))
    }

    /// Returns the holders of roles and ACLs that gain read access to a topic's records if a stream continues it, and those
    /// that lose it.
    #[must_use]
    pub fn access_changes(&self, stream: &str, topic: &str) -> (Vec<String>, Vec<String>) {
        let access = &self.cluster.access;
        let holders = access.assignments.iter().map(|(holder, _)| holder);
        let holders =
            std::collections::BTreeSet::from_iter(holders.chain(access.acls.iter().map(|(holder, _)| holder)));
        let (mut gained, mut lost) = (Vec::new(), Vec::new());
        for holder in holders {
            let caller = caller_of(holder);
            let actions = [Action::with(crate::Right::Follow, topic), Action::to_follow(stream)];
            match actions.map(|action| self.allows(Some(&caller), &action)) {
                [false, true] => gained.push(holder.to_string()),
                [true, false] => lost.push(holder.to_string()),
                [true, true] | [false, false] => {}
            }
        }
        (gained, lost)
    }
}

fn caller_of(holder: &Holder) -> Caller {
    match holder {
        Holder::Principal { name } => Caller::named(name),
        Holder::Group { name } => Caller {
            groups: [name.clone()].into(),
            ..Caller::named("")
        },
    }
}

impl FormatOptions {
    /// Returns the deletions whose permissions the requester must have.
    pub fn deletions(&self) -> impl Iterator<Item = ChangeTopic> {
        self.continued.values().map(|topic| ChangeTopic {
            topic: topic.clone(),
            step: TopicStep::Delete,
        })
    }
}

impl State {
    /// Checks the records of the topics that a plan continues. `extent` returns the offsets that a stream retains.
    ///
    /// # Errors
    /// Returns the rejection.
    pub fn check_continuations(
        &self,
        catalog: &Catalog,
        options: &FormatOptions,
        extent: &dyn Fn(&str) -> std::ops::Range<Offset>,
    ) -> Result<(), Decision> {
        for (stream, name) in &options.continued {
            let Some(partition) = catalog.topics.get(name).map(|topic| topic.stream(0)) else {
                continue;
            };
            let own = extent(stream);
            let cause = if self.first_open(&partition).is_some() {
                "it has an open transaction: stop its producers, and wait until the transaction has ended"
            } else if !own.is_empty() || own.end > extent(&partition).end {
                "the stream has already had events: declare a new one"
            } else {
                continue;
            };
            return Err(refused(
                "topic_invalid",
                format!("stream {stream} cannot continue topic {name:?}: {cause}"),
            ));
        }
        Ok(())
    }
}

impl ChangeTopic {
    /// Refuses a change after which a stream could not continue the topic.
    pub(super) fn check_continued(&self, catalog: &Catalog, after: &Topic) -> Result<(), Decision> {
        let name = &self.topic;
        let is_reshaped = after.partitions != 1 || after.is_compacted();
        if let Some(change) = catalog
            .planned_continuation(name)
            .filter(|_| is_reshaped || self.step == TopicStep::Delete)
        {
            let reason = format!("change {change} is about to continue topic {name} with a stream: abort it first");
            return Err(refused("change_running", reason));
        }
        match catalog.continued_topic(name).filter(|_| is_reshaped) {
            Some(ContinuedTopic { stream, .. }) => {
                let reason =
                    format!("stream {stream} continues topic {name}, which must keep one uncompacted partition");
                Err(refused("topic_invalid", reason))
            }
            None => Ok(()),
        }
    }
}

impl Machine {
    pub(crate) fn check_continuations(&self, options: &FormatOptions) -> Result<(), Decision> {
        let offset = |offsets: &std::collections::BTreeMap<String, Offset>, stream: &str| {
            offsets.get(stream).copied().unwrap_or_default()
        };
        let extent = |stream: &str| offset(&self.starts, stream)..offset(&self.position.streams, stream);
        self.kafka.check_continuations(&self.catalog, options, &extent)
    }

    /// Starts a stream at the end of a topic, and moves the topic's offsets to it.
    pub(crate) fn continue_topic(
        &mut self,
        index: Index,
        stream: &str,
        name: &str,
        world: &mut World<'_>,
    ) -> Result<(), Stop> {
        let Some(partition) = self.catalog.topics.get(name).map(|topic| topic.stream(0)) else {
            return Ok(());
        };
        let end = self.position.streams.get(&partition).copied().unwrap_or_default();
        if end > Offset(0) {
            self.position.streams.insert(stream.to_owned(), end);
            self.set_stream_start(stream.to_owned(), end);
        }
        let continued = ContinuedTopic {
            stream: stream.to_owned(),
            incarnation: self.catalog.topic_incarnation(name),
            end,
        };
        self.catalog_mut()
            .continued_topics
            .topics
            .insert(name.to_owned(), continued);
        // A later copy would append at the offsets of the stream's events.
        self.mark_topic_modified(name);
        let consumers = self.consumers().clone();
        self.consumers.remove_all(&partition);
        for (group_name, consumer) in consumers.in_stream(&partition) {
            self.consumers.put(stream, group_name, consumer);
            self.set_read_version(stream, group_name, Some(EVENT_VERSION_FIRST));
            if let Some(mut group) = self.kafka.groups.get(group_name).map(|group| Group::clone(group)) {
                if let Some(metadata) = group.metadata.remove(&partition) {
                    group.metadata.insert(stream.to_owned(), metadata);
                }
                group.issued.insert(stream.to_owned());
                ApplyContext::new(self, index, world).save_group(group_name, group, None)?;
            }
        }
        Ok(())
    }

    /// Deletes the topics that the streams of a purged application continue.
    pub(crate) fn purge_continued_topics(
        &mut self,
        index: Index,
        prefix: &str,
        world: &mut World<'_>,
    ) -> Result<(), Stop> {
        let catalog = self.catalog.clone();
        for (name, _) in catalog
            .continued_topics
            .topics
            .iter()
            .filter(|(_, it)| it.stream.starts_with(prefix))
        {
            if let Some(topic) = catalog.continued_topic(name).and(catalog.topics.get(name)) {
                self.delete_topic(index, topic, world)?;
            }
            ApplyContext::new(self, index, world)
                .drop_staged_offsets(None, |staged| staged.committed.topic == *name)?;
            self.catalog_mut().continued_topics.topics.remove(name);
        }
        Ok(())
    }
}

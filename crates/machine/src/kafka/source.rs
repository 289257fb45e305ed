//! Resolution of topic names.

use std::collections::BTreeSet;

use super::Topic;
use super::model::topic::replies_of;
use crate::{AclResource, Action, Caller, Catalog, EVENT_VERSION_FIRST, Index, Right, Setting, feed_of};

/// The suffixes that follow an application's name in its command topic and its reply topic.
pub const COMMANDS: &str = ".commands.in";

/// The object that a topic name refers to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source<'a> {
    /// A topic that does not belong to an application.
    Plain(&'a Topic),
    /// A read-only stream.
    Stream {
        stream: &'a str,
        /// The version to which newer events are downcast.
        version: Option<u16>,
    },
    /// An application's write-only command topic. It stores no records.
    Commands { application: &'a str },
}

impl<'a> Source<'a> {
    /// Returns the number of partitions.
    #[must_use]
    pub fn partitions(self) -> u32 {
        match self {
            Source::Plain(topic) => topic.partitions,
            Source::Stream { .. } | Source::Commands { .. } => 1,
        }
    }

    /// Returns the stream of a partition, or `None` if the partition does not exist.
    #[must_use]
    pub fn stream(self, partition: u32) -> Option<String> {
        (partition < self.partitions()).then(|| match self {
            Source::Plain(topic) => topic.stream(partition),
            Source::Stream { stream, .. } => stream.to_owned(),
            Source::Commands { application } => format!("{application}{COMMANDS}"),
        })
    }

    /// Returns the permission that is required to read the topic.
    #[must_use]
    pub fn read_permission(self) -> Action<'a> {
        match self {
            Source::Plain(topic) => Action::with(Right::Follow, &topic.name),
            Source::Stream { stream, .. } => Action::to_follow(stream),
            Source::Commands { .. } => Action::to_connect(),
        }
    }

    /// Returns the permission that is required to commit an offset for `group`.
    #[must_use]
    pub fn commit_permission(self, group: &'a str) -> Action<'a> {
        match self {
            Source::Plain(topic) => Action::within(Right::Consume, &topic.name, group),
            Source::Stream {
                stream: crate::AUDIT_STREAM,
                ..
            } => self.read_permission(),
            Source::Stream { stream: of, .. } | Source::Commands { application: of } => {
                Action::within(Right::Consume, of, group)
            }
        }
    }
}

/// Splits a name of the form `STREAM.vN`.
pub(super) fn split_version(name: &str) -> Option<(&str, u16)> {
    let (stream, digits) = name.rsplit_once(".v")?;
    let version = digits.parse::<u16>().ok()?;
    (version > 0 && version.to_string() == digits).then_some((stream, version))
}

impl Catalog {
    /// Resolves a topic name. The name of a continued topic selects event version 1, which its consumers know. Any other
    /// plain topic takes precedence over a stream of the same name.
    #[must_use]
    pub fn source<'a>(&'a self, name: &'a str) -> Option<Source<'a>> {
        if let Some(continued) = self.continued_topic(name) {
            return Some(Source::Stream {
                stream: &continued.stream,
                version: Some(EVENT_VERSION_FIRST),
            });
        }
        if let Some(topic) = self.topics.get(name) {
            return Some(Source::Plain(topic));
        }
        if self.has_stream(name) {
            return Some(Source::Stream {
                stream: name,
                version: None,
            });
        }
        if let Some(application) = name.strip_suffix(COMMANDS) {
            return self
                .active_version(application)
                .map(|_| Source::Commands { application });
        }
        let (stream, version) = split_version(name)?;
        // The version does not have to exist, so that its readers can continue after a revert has removed it.
        self.has_stream(stream).then_some(Source::Stream {
            stream,
            version: Some(version),
        })
    }

    /// Returns the topic names to list. `STREAM.vN` is omitted by default, because a pattern subscription would
    /// otherwise receive each event several times.
    #[must_use]
    pub fn topic_names(&self) -> BTreeSet<String> {
        let streams = self.streams().map(str::to_owned);
        let mut names: BTreeSet<String> = streams.chain(self.topics.keys().cloned()).collect();
        names.extend(self.continued_topics.topics.keys().cloned());
        if self.setting(Setting::TopicListVersions) == Some(1) {
            for stream in self.stream_formats.keys() {
                names.extend(
                    self.offered_versions(stream)
                        .into_iter()
                        .map(|version| format!("{stream}.v{version}")),
                );
            }
        }
        let applications = self.applications.keys();
        for application in applications.filter(|name| self.active_version(name).is_some()) {
            names.extend([format!("{application}{COMMANDS}"), replies_of(application)]);
        }
        for (application, feeds) in &self.feeds {
            names.extend(feeds.values().map(|feed| feed_of(application, &feed.table)));
        }
        names
    }

    /// Returns whether a list of all topics includes `name` for this caller. It does if the caller has a right on that
    /// topic, or an explicit `see` grant.
    #[must_use]
    pub fn lists_topic(&self, caller: Option<&Caller>, name: &str) -> bool {
        let rights = [Right::Produce, Right::Create, Right::Manage].map(|right| Action::with(right, name));
        let send = name
            .strip_suffix(COMMANDS)
            .map(|application| Action::with(Right::Send, application));
        let read = self
            .source(name)
            .filter(|_| send.is_none())
            .map(Source::read_permission);
        let mut actions = rights
            .into_iter()
            .chain(send)
            .chain([read.unwrap_or(Action::to_follow(name))]);
        let may_describe = self.allows(caller, &Action::to_describe(AclResource::Topic, name));
        may_describe
            && !self.is_unlisted_stream(name)
            && (actions.any(|action| self.allows(caller, &action)) || self.cluster.access.sees_explicitly(caller, name))
    }

    /// Returns the number that distinguishes a topic from earlier topics of the same name. A migration and a restore
    /// preserve it. It is 0 for the topics of applications.
    #[must_use]
    pub fn topic_incarnation(&self, name: &str) -> Index {
        let continued = || {
            self.continued_topic(name)
                .map_or(Index(0), |continued| continued.incarnation)
        };
        self.topics
            .get(name)
            .map_or_else(continued, |topic| self.origin_of_topic(topic).id)
    }

    /// Returns the plain topic and partition number that `stream` belongs to.
    #[must_use]
    pub fn partition_of(&self, stream: &str) -> Option<(&Topic, u32)> {
        let (id, rest) = stream.split_once('-')?;
        let (name, partition) = rest.rsplit_once('.')?;
        let (id, partition): (u64, u32) = (id.parse().ok()?, partition.parse().ok()?);
        // Only a name that is long or has capitals differs from the one in its streams.
        let mut topics = self
            .topics
            .get(name)
            .into_iter()
            .chain(self.topics.values())
            .filter(|topic| topic.id.0 == id);
        let topic = topics.find(|topic| partition < topic.partitions && topic.stream(partition) == stream)?;
        Some((topic, partition))
    }
}

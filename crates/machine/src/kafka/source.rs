//! What the name of a topic stands for.

use std::collections::BTreeSet;

use super::Topic;
use crate::{Catalog, Right, Wish, feed_of};

/// Behind an application's name: where its commands come in, and where their replies go.
pub const COMMANDS: &str = ".commands.in";
pub(super) const REPLIES: &str = ".commands.out";

/// The stream with the replies to the commands that an application got as records.
#[must_use]
pub fn replies_of(application: &str) -> String {
    format!("{application}{REPLIES}")
}

/// Whether a stream is a partition of a plain topic. All others begin with a letter.
#[must_use]
pub fn is_partition(stream: &str) -> bool {
    stream.starts_with(|first: char| first.is_ascii_digit())
}

/// See the module.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source<'a> {
    /// A topic without any code.
    Plain(&'a Topic),
    /// A stream, to be read.
    Stream {
        /// Its name.
        stream: &'a str,
        /// The version that later events are brought down into.
        version: Option<u16>,
    },
    /// Commands, to be written. It holds no records.
    Commands {
        /// Whose.
        application: &'a str,
    },
}

impl<'a> Source<'a> {
    /// How many partitions it has.
    #[must_use]
    pub fn partitions(self) -> u32 {
        match self {
            Source::Plain(topic) => topic.partitions,
            Source::Stream { .. } | Source::Commands { .. } => 1,
        }
    }

    /// The stream of a partition, if there is such a partition.
    #[must_use]
    pub fn stream(self, partition: u32) -> Option<String> {
        (partition < self.partitions()).then(|| match self {
            Source::Plain(topic) => topic.stream(partition),
            Source::Stream { stream, .. } => stream.to_owned(),
            Source::Commands { application } => format!("{application}{COMMANDS}"),
        })
    }

    /// The right that reading takes.
    #[must_use]
    pub fn to_read(self) -> Wish<'a> {
        match self {
            Source::Plain(topic) => Wish::with(Right::Follow, &topic.name),
            Source::Stream { stream, .. } => Wish::to_follow(stream),
            Source::Commands { .. } => Wish::to(Right::See),
        }
    }

    /// The right that moving a group's offset takes.
    #[must_use]
    pub fn to_commit(self, group: &'a str) -> Wish<'a> {
        match self {
            Source::Plain(topic) => Wish::within(Right::Consume, &topic.name, group),
            Source::Stream {
                stream: crate::AUDIT_STREAM,
                ..
            } => self.to_read(),
            Source::Stream { stream: of, .. } | Source::Commands { application: of } => {
                Wish::within(Right::Consume, of, group)
            }
        }
    }
}

impl Catalog {
    /// What a topic's name stands for. A plain topic keeps its name when an application comes with a stream of the same.
    #[must_use]
    pub fn source<'a>(&'a self, name: &'a str) -> Option<Source<'a>> {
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
            return self.in_force(application).map(|_| Source::Commands { application });
        }
        let (stream, digits) = name.rsplit_once(".v")?;
        let version = digits
            .parse::<u16>()
            .ok()
            .filter(|version| *version > 0 && version.to_string() == digits);
        // A revert takes the newest version back, and its readers read on.
        (version.is_some() && self.has_stream(stream)).then_some(Source::Stream { stream, version })
    }

    /// The topics that are listed. `STREAM.vN` is not: a subscription by pattern would get each event several times.
    #[must_use]
    pub fn topic_names(&self) -> BTreeSet<String> {
        let mut names: BTreeSet<String> = self
            .streams()
            .map(str::to_owned)
            .chain(self.topics.keys().cloned())
            .collect();
        for application in self.applications.keys().filter(|name| self.in_force(name).is_some()) {
            names.extend([format!("{application}{COMMANDS}"), replies_of(application)]);
        }
        for (application, feeds) in &self.feeds {
            names.extend(feeds.values().map(|feed| feed_of(application, &feed.table)));
        }
        names
    }

    /// The plain topic and the partition that a stream is.
    #[must_use]
    pub fn partition_of(&self, stream: &str) -> Option<(&Topic, u32)> {
        let id: u64 = stream.split_once('-')?.0.parse().ok()?;
        let partition = stream.rsplit_once('.')?.1.parse().ok()?;
        let topic = self.topics.values().find(|topic| topic.id.0 == id)?;
        (partition < topic.partitions && topic.stream(partition) == stream).then_some((topic, partition))
    }
}

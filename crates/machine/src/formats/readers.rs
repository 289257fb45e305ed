//! The readers that depend on an event version: pinned consumers, and Kafka groups that commit in `STREAM.vN`.

use std::collections::BTreeSet;

use crate::{Catalog, Feature, Machine};

/// The value in [`Catalog::read_versions`] for a pinned group that commits under the stream's plain name.
const AS_EMITTED: u16 = 0;

/// A named consumer that needs the events of a stream in a certain version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VersionedReader<'c> {
    pub name: &'c str,
    pub version: u16,
    /// Whether the version is that of a pin, rather than that of a group's latest commit.
    pub is_pinned: bool,
}

impl Catalog {
    /// Returns the protected readers of a stream. A group occurs twice if its pin and its commit differ.
    pub fn versioned_readers<'c>(&'c self, stream: &'c str) -> impl Iterator<Item = VersionedReader<'c>> {
        let reader = |is_pinned| {
            move |(name, version): (&'c String, &u16)| VersionedReader {
                name,
                version: *version,
                is_pinned,
            }
        };
        let pinned = self.pins.get(stream).into_iter().flatten().map(reader(true));
        let groups = self.read_versions.get(stream).into_iter().flatten().map(reader(false));
        pinned.chain(groups.filter(move |it| it.version != AS_EMITTED && self.pin(stream, it.name) != Some(it.version)))
    }

    pub(super) fn protected_versions(&self, stream: &str) -> BTreeSet<u16> {
        self.versioned_readers(stream).map(|reader| reader.version).collect()
    }

    #[inline]
    pub(crate) fn has_versioned_readers(&self) -> bool {
        !self.pins.is_empty() || !self.read_versions.is_empty()
    }

    /// Returns the topic name that selects the format in which a group last committed, if that is not the stream's name.
    #[must_use]
    pub fn committed_topic(&self, stream: &str, group: &str) -> Option<String> {
        let version = *self.read_versions.get(stream)?.get(group)?;
        match self.topic_continued_by(stream) {
            _ if version == AS_EMITTED => None,
            Some((topic, _)) if version == crate::EVENT_VERSION_FIRST => Some(topic.to_owned()),
            Some(_) | None => Some(format!("{stream}.v{version}")),
        }
    }

    /// Returns the stream, the name and the pin of each pinned group whose latest commit selects another format.
    pub fn ignored_pins(&self) -> impl Iterator<Item = (&str, &str, u16)> {
        self.read_versions.iter().flat_map(move |(stream, groups)| {
            groups.iter().filter_map(move |(group, version)| {
                let pin = self.pin(stream, group).filter(|pin| pin != version)?;
                Some((stream.as_str(), group.as_str(), pin))
            })
        })
    }
}

impl Machine {
    /// Records the version in the topic name under which a group has committed. `None` stands for the plain name.
    pub(crate) fn record_commit(&mut self, stream: &str, group: &str, version: Option<u16>) {
        let version = version.or_else(|| self.catalog.pin(stream, group).map(|_| AS_EMITTED));
        self.set_read_version(stream, group, version);
    }

    pub(crate) fn set_read_version(&mut self, stream: &str, group: &str, version: Option<u16>) {
        let known = self
            .catalog
            .read_versions
            .get(stream)
            .and_then(|groups| groups.get(group));
        if known.copied() == version || !self.catalog.has(Feature::StreamFormats) {
            return;
        }
        let streams = &mut self.catalog_mut().read_versions;
        let groups = streams.entry(stream.to_owned()).or_default();
        match version {
            Some(version) => groups.insert(group.to_owned(), version),
            None => groups.remove(group),
        };
        if groups.is_empty() {
            streams.remove(stream);
        }
    }

    /// Ends the protection of a consumer that has been removed.
    pub(crate) fn forget_reader(&mut self, stream: &str, consumer: &str) {
        self.unpin(stream, consumer);
        self.set_read_version(stream, consumer, None);
    }
}

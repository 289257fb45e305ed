//! Finds the downcasts of stored and of future events.

use std::borrow::Cow;

use super::model::{Chain, Chains, ContinuedTopic, FormatRange};
use crate::apps::contract::events::application_of;
use crate::command::tables::Tables;
use crate::{
    ApplicationVersion, Catalog, Contract, DowncastChain, EVENT_VERSION_FIRST, Feature, Offset, TRANSFORM, Version,
};

impl Catalog {
    /// Returns the formats of a stream. Below level 5, one range stands for the downcasts that currently serve it.
    #[must_use]
    pub fn formats_of(&self, stream: &str) -> Cow<'_, [FormatRange]> {
        if self.has(Feature::StreamFormats) {
            return Cow::Borrowed(self.stream_formats.get(stream).map_or(&[], Vec::as_slice));
        }
        Cow::Owned(vec![self.unrecorded_format(stream)])
    }

    /// Returns the chains that [`Catalog::downcast_chain`] finds.
    pub(super) fn unrecorded_format(&self, stream: &str) -> FormatRange {
        let name = application_of(stream);
        let earlier = self
            .applications
            .get(name)
            .into_iter()
            .flat_map(|it| it.activated_versions().rev());
        let versions = self.active_version(name).into_iter().chain(earlier);
        let contracts = versions.filter_map(|version| self.contract(name, version.manifest.version));
        FormatRange::unrecorded(contracts.map(|contract| declared_chains(stream, Some(contract))))
    }

    /// Returns the downcasts that convert the event at `offset` from version `from` to version `to`.
    #[must_use]
    pub fn downcast_chain_at(&self, stream: &str, offset: Offset, from: u16, to: u16) -> Option<DowncastChain<'_>> {
        if !self.has(Feature::StreamFormats) {
            return self.downcast_chain(stream, from, to);
        }
        let ranges = self.stream_formats.get(stream)?;
        self.runnable(
            ranges
                .get(FormatRange::position(ranges, offset)?)?
                .chains
                .get(&(from, to))?,
        )
    }

    /// Returns `None` if the transform application is not installed.
    pub(super) fn runnable<'c>(&'c self, chain: &'c Chain) -> Option<DowncastChain<'c>> {
        Some(DowncastChain::new(
            self.transform_of_chain(chain)?,
            chain.casts.iter().collect(),
        ))
    }

    pub(crate) fn transform_of_chain(&self, chain: &Chain) -> Option<&ApplicationVersion> {
        match chain.transform {
            Some(version) => self.applications.get(TRANSFORM)?.versions.get(&version),
            None => self.active_version(TRANSFORM),
        }
    }

    /// Returns every stored chain, with its stream.
    pub(crate) fn stored_chains(&self) -> impl Iterator<Item = (&str, &Chain)> {
        let of_events = self
            .stream_formats
            .iter()
            .flat_map(|(stream, ranges)| ranges.iter().map(move |it| (stream, &it.chains)));
        let inherited = self
            .inherited_chains
            .iter()
            .flat_map(|(stream, versions)| versions.values().map(move |it| (stream, it)));
        of_events
            .chain(inherited)
            .flat_map(|(stream, chains)| chains.values().map(move |chain| (stream.as_str(), chain)))
    }

    /// Returns the chains that the next version inherits if it leaves the stream's event version unchanged.
    pub(crate) fn inheritable_chains(&self, stream: &str, emitted: u16) -> impl Iterator<Item = (&(u16, u16), &Chain)> {
        let current = self.stream_formats.get(stream).and_then(|ranges| ranges.last());
        let chains = current.into_iter().flat_map(|range| &range.chains);
        chains.filter(move |((from, _), _)| *from == emitted)
    }

    /// Returns the downcasts to `version` for the events that the version in `tables` would emit now.
    pub(crate) fn chain_for_new_events<'c>(
        &'c self,
        stream: &str,
        tables: &Tables<'c>,
        version: u16,
    ) -> Option<DowncastChain<'c>> {
        let (contract, manifest) = (tables.contract()?, &tables.version.manifest);
        let emitted = contract.events.version_of(stream);
        if let Some(casts) = contract.events.downcasts_of(stream, emitted, version) {
            return Some(DowncastChain::new(self.transform_of(contract)?, casts));
        }
        let chains = self.chains_inherited_by(manifest.version, stream)?;
        self.runnable(chains.get(&(emitted, version))?)
    }

    /// Returns whether the events that an upcoming or a restorable release would emit can be read in `version`.
    #[must_use]
    pub fn release_serves(&self, release: Version, stream: &str, version: u16) -> bool {
        let name = application_of(stream);
        let Some(contract) = self.contract(name, release) else {
            return true;
        };
        let emitted = contract.events.version_of(stream);
        version >= emitted
            || contract.events.downcasts_of(stream, emitted, version).is_some()
            || self
                .chains_inherited_by(release, stream)
                .is_some_and(|it| it.contains_key(&(emitted, version)))
    }

    fn chains_inherited_by(&self, release: Version, stream: &str) -> Option<&Chains> {
        if self
            .upcoming_changes(application_of(stream))
            .any(|(.., it)| it.to == release)
        {
            Some(&self.stream_formats.get(stream)?.last()?.chains)
        } else {
            self.inherited_chains.get(stream)?.get(&release)
        }
    }

    /// Returns the event versions that a stream has or can be converted to.
    #[must_use]
    pub fn offered_versions(&self, stream: &str) -> std::collections::BTreeSet<u16> {
        let formats = self.formats_of(stream);
        let converted = formats.iter().flat_map(|range| range.chains.keys().map(|(_, to)| *to));
        let emitted = formats.iter().filter_map(|range| range.event_version);
        converted.chain(emitted).collect()
    }

    /// Returns the record of a topic that a stream continues. An unrelated topic of that name takes precedence.
    #[must_use]
    pub fn continued_topic(&self, name: &str) -> Option<&ContinuedTopic> {
        let continued = self.continued_topics.topics.get(name)?;
        let topic = self.topics.get(name);
        topic
            .is_none_or(|topic| self.origin_of_topic(topic).id == continued.incarnation)
            .then_some(continued)
    }

    /// Returns the name and the record of the topic that a stream continues.
    #[must_use]
    pub fn topic_continued_by(&self, stream: &str) -> Option<(&str, &ContinuedTopic)> {
        let mut topics = self.continued_topics.topics.iter();
        let (name, _) = topics.find(|(_, continued)| continued.stream == stream)?;
        Some((name, self.continued_topic(name)?))
    }

    /// Returns the partition that stores a stream's records before its first event, and the offset of that event.
    #[must_use]
    pub fn earlier_records(&self, stream: &str) -> Option<(String, Offset)> {
        let (name, continued) = self.topic_continued_by(stream)?;
        Some((self.topics.get(name)?.stream(0), continued.end))
    }
}

pub(crate) fn declared_chains(stream: &str, contract: Option<&Contract>) -> Chains {
    contract.map_or_default(|contract| Chain::all(stream, &contract.events, contract.transform))
}

pub(crate) fn emitted_version(stream: &str, contract: Option<&Contract>) -> u16 {
    contract.map_or(EVENT_VERSION_FIRST, |contract| contract.events.version_of(stream))
}

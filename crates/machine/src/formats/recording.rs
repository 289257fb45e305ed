//! Updates the formats of streams when a version becomes active, and when events are imported or trimmed.

use std::collections::BTreeSet;

use super::lookups::{declared_chains, emitted_version};
use super::model::{ContinuedTopic, FormatOptions, FormatRange, ImportedFormats};
use crate::apps::contract::events::application_of;
use crate::{Catalog, Feature, Machine, Manifest, Offset, TRANSFORM};

impl Machine {
    fn end_of(&self, stream: &str) -> Offset {
        self.position.streams.get(stream).copied().unwrap_or_default()
    }

    /// Returns the end of each stream of a version, in the order of its manifest.
    pub(crate) fn stream_ends(&self, manifest: &Manifest) -> Vec<Offset> {
        manifest.streams.iter().map(|stream| self.end_of(stream)).collect()
    }

    /// Starts a range in each stream of an application that has switched to a new version.
    pub(crate) fn record_switch(&mut self, application: &str, options: &FormatOptions) {
        let catalog = self.catalog.clone();
        if let Some(version) = catalog
            .active_version(application)
            .filter(|_| catalog.has(Feature::StreamFormats))
        {
            self.inherit_chains(&version.manifest);
            self.record_formats(application, options, None);
        }
    }

    /// Starts a range in each stream of an application that was reverted. `starts` has the [ends](Machine::stream_ends)
    /// before the restored version's first command, if that command has already run.
    pub(crate) fn record_revert(&mut self, application: &str, starts: Option<Vec<Offset>>) {
        if self.catalog.has(Feature::StreamFormats) {
            self.record_formats(application, &FormatOptions::default(), starts);
        }
    }

    /// Stores the chains that a version takes from each stream's last range, so that a revert to it restores them.
    fn inherit_chains(&mut self, manifest: &Manifest) {
        let catalog = self.catalog.clone();
        let (contract, callable) = (
            catalog.contract(&manifest.application, manifest.version),
            catalog.callable(&manifest.application),
        );
        for stream in &manifest.streams {
            let declared = declared_chains(stream, contract);
            let inherited = catalog.inheritable_chains(stream, emitted_version(stream, contract));
            let inherited = inherited.filter(|(versions, _)| !declared.contains_key(versions));
            let mut stored = catalog.inherited_chains.get(stream).cloned().unwrap_or_default();
            stored.insert(
                manifest.version,
                inherited.map(|(versions, chain)| (*versions, chain.clone())).collect(),
            );
            stored.retain(|version, chains| callable.contains(version) && !chains.is_empty());
            if stored.is_empty() {
                self.catalog_mut().inherited_chains.remove(stream);
            } else {
                self.catalog_mut().inherited_chains.insert(stream.clone(), stored);
            }
        }
    }

    fn record_formats(&mut self, application: &str, options: &FormatOptions, starts: Option<Vec<Offset>>) {
        let catalog = self.catalog.clone();
        let Some(manifest) = catalog.active_version(application).map(|version| &version.manifest) else {
            return;
        };
        let contract = catalog.contract(application, manifest.version);
        let starts = starts.unwrap_or_else(|| self.stream_ends(manifest));
        for (stream, start) in manifest.streams.iter().zip(starts) {
            let declared = declared_chains(stream, contract);
            let inherited = catalog
                .inherited_chains
                .get(stream)
                .and_then(|it| it.get(&manifest.version));
            let mut next = FormatRange {
                start,
                event_version: Some(emitted_version(stream, contract)),
                releases: Some((manifest.version, manifest.version)),
                chains: inherited.cloned().unwrap_or_default(),
            };
            next.replace(&declared);
            let ranges = self.catalog_mut().stream_formats.entry(stream.clone()).or_default();
            for position in 0..ranges.len() {
                if options.replaces(stream, ranges, position) {
                    ranges[position].replace(&declared);
                } else {
                    ranges[position].add_missing(&declared);
                }
            }
            FormatRange::push(ranges, next);
            self.prune_formats(stream);
        }
    }

    /// Gives the events from before level 5, and the versions that can still emit more, the chains that serve them now.
    pub(crate) fn record_earlier_formats(&mut self) {
        let catalog = self.catalog.clone();
        let copied = catalog.migrations().flat_map(|(.., migration)| &migration.plan.streams);
        for stream in BTreeSet::from_iter(catalog.streams().chain(copied.map(String::as_str))) {
            let ranges = vec![catalog.unrecorded_format(stream)];
            self.catalog_mut().stream_formats.insert(stream.to_owned(), ranges);
        }
        for (name, application) in &catalog.applications {
            let targets = catalog.switched_changes(name).filter_map(|(.., upgrade)| upgrade.from);
            for version in targets.filter_map(|number| application.versions.get(&number)) {
                self.inherit_chains(&version.manifest);
            }
            self.record_switch(name, &FormatOptions::default());
        }
    }

    /// Records the formats of the events that a migration has just appended.
    pub(crate) fn import_formats(&mut self, stream: &str, mut imported: ImportedFormats) {
        let (end, catalog) = (self.end_of(stream), self.catalog.clone());
        let transform = catalog.active_version(TRANSFORM).map(|it| it.manifest.version);
        let declared = declared_chains(stream, catalog.active_contract(application_of(stream)));
        let mut ranges = catalog.stream_formats.get(stream).cloned().unwrap_or_default();
        let mut own = ranges.last().cloned().filter(|_| catalog.emits(stream));
        let chains = imported.ranges.iter_mut().flat_map(|range| range.chains.values_mut());
        chains.for_each(|chain| chain.transform = transform);
        // The active version succeeds the other cluster's, and inherits from it.
        if let Some((own, theirs)) = own.as_mut().zip(imported.ranges.last())
            && let Some((_, release)) = own.releases
            && own
                .applicable(&theirs.chains)
                .any(|(versions, _)| !own.chains.contains_key(versions))
        {
            own.add_missing(&theirs.chains);
            let inherited = self
                .catalog_mut()
                .inherited_chains
                .entry(stream.to_owned())
                .or_default();
            inherited.insert(release, own.chains.clone());
        }
        for mut range in imported.ranges.into_iter().filter(|range| range.start < end) {
            range.add_missing(&declared);
            FormatRange::push(&mut ranges, range);
        }
        // The next event is this cluster's own if the migration ends.
        FormatRange::push(
            &mut ranges,
            FormatRange {
                start: end,
                ..own.unwrap_or_default()
            },
        );
        self.catalog_mut().stream_formats.insert(stream.to_owned(), ranges);
        self.prune_formats(stream);
        // A topic of this cluster's own clients keeps its name, even if it has the same id. The cutover reports it.
        let is_taken = |(name, continued): &(String, ContinuedTopic)| {
            catalog.has_unrelated_topic(name, continued.incarnation) && catalog.cluster.service.successor().is_none()
        };
        if let Some((name, mut continued)) = imported.continued.filter(|it| !is_taken(it)) {
            stream.clone_into(&mut continued.stream);
            self.catalog_mut()
                .continued_topics
                .topics
                .entry(name)
                .or_insert(continued);
        }
    }

    /// Removes the ranges whose events have all been trimmed.
    pub(crate) fn prune_formats(&mut self, stream: &str) {
        let start = self.starts.get(stream).copied().unwrap_or_default();
        let first = self
            .catalog
            .stream_formats
            .get(stream)
            .and_then(|ranges| FormatRange::position(ranges, start));
        if let Some(trimmed @ 1..) = first
            && let Some(ranges) = self.catalog_mut().stream_formats.get_mut(stream)
        {
            ranges.drain(..trimmed);
        }
    }

    /// Asserts that the events of each active version go into a range that has their event version.
    pub(crate) fn debug_check_formats(&self) {
        let catalog = &self.catalog;
        for (stream, ranges) in catalog.stream_formats.iter() {
            debug_assert!(ranges.is_sorted_by(|a, b| a.start < b.start), "ranges are ascending");
            debug_assert!(
                !catalog.emits(stream)
                    || ranges.last().and_then(|it| it.event_version) == Some(catalog.event_version(stream)),
                "the last range of {stream} has the emitted version"
            );
        }
    }
}

impl Catalog {
    /// Returns whether an active version declares the stream.
    pub(crate) fn emits(&self, stream: &str) -> bool {
        let active = self.active_version(application_of(stream));
        active.is_some_and(|version| version.manifest.streams.iter().any(|name| name == stream))
    }
}

//! The stored formats of streams, and the options of a plan that change them.

use std::collections::BTreeMap;

use crate::{ChangeId, Downcast, EventContract, Index, Offset, Version, record};

/// The programs that convert events from one version to an earlier one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chain {
    /// The programs, in the order in which they run.
    pub casts: Vec<Downcast>,
    /// The version of the transform application that runs them. `None` selects the active one.
    pub transform: Option<Version>,
}
record!(Chain { casts, transform });

/// Chains by their input and output event versions.
pub type Chains = BTreeMap<(u16, u16), Chain>;

impl Chain {
    /// Returns every chain that a version's downcasts of `stream` form.
    #[must_use]
    pub fn all(stream: &str, events: &EventContract, transform: Option<Version>) -> Chains {
        let casts = || events.downcasts.iter().filter(|cast| cast.stream == stream);
        let pairs = casts().flat_map(|first| casts().map(|last| (first.from, last.to)));
        let chains = pairs.filter(|(from, to)| to < from).filter_map(|(from, to)| {
            let casts = events.downcasts_of(stream, from, to)?.into_iter().cloned().collect();
            Some(((from, to), Chain { casts, transform }))
        });
        chains.collect()
    }
}

/// The format of a stream's events from `start` up to the next range.
///
/// Invariant: a stream's ranges have ascending starts, and only the last one can be empty. It receives new events.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FormatRange {
    pub start: Offset,
    /// The version of the events. `None` if they were emitted below level 5, and can have any version.
    pub event_version: Option<u16>,
    /// The lowest and the highest application version that emitted the events, if known.
    pub releases: Option<(Version, Version)>,
    pub chains: Chains,
}
record!(FormatRange {
    start,
    event_version,
    releases,
    chains
});

impl FormatRange {
    /// Returns the format that levels 1 to 4 give to all events. The first of the `declared` chains take precedence.
    #[must_use]
    pub fn unrecorded(declared: impl IntoIterator<Item = Chains>) -> FormatRange {
        let mut range = FormatRange::default();
        declared.into_iter().for_each(|chains| range.add_missing(&chains));
        range
    }

    /// Returns those of the `declared` chains whose input can occur in this range.
    pub(crate) fn applicable<'c>(
        &self,
        declared: &'c Chains,
    ) -> impl Iterator<Item = (&'c (u16, u16), &'c Chain)> + use<'c> {
        let own = self.event_version;
        declared
            .iter()
            .filter(move |((from, _), _)| own.is_none_or(|own| own == *from))
    }

    pub(crate) fn add_missing(&mut self, declared: &Chains) {
        for (versions, chain) in self.applicable(declared) {
            self.chains.entry(*versions).or_insert_with(|| chain.clone());
        }
    }

    pub(crate) fn replace(&mut self, declared: &Chains) {
        let replacements = self.applicable(declared);
        self.chains
            .extend(replacements.map(|(versions, chain)| (*versions, chain.clone())));
    }

    /// Returns whether the events are known to have a later version than `version`, and no chain to it.
    #[must_use]
    pub fn lacks(&self, version: u16) -> bool {
        self.event_version
            .is_some_and(|own| own > version && !self.chains.contains_key(&(own, version)))
    }

    /// Returns the position of the range that contains `offset`.
    #[must_use]
    pub fn position(ranges: &[FormatRange], offset: Offset) -> Option<usize> {
        ranges.partition_point(|range| range.start <= offset).checked_sub(1)
    }

    /// Appends a range. Removes the ranges that become empty, and merges the last two others if they have one format.
    pub(crate) fn push(ranges: &mut Vec<FormatRange>, next: FormatRange) {
        ranges.truncate(ranges.partition_point(|range| range.start < next.start));
        if let [.., earlier, later] = ranges.as_mut_slice()
            && (earlier.event_version, &earlier.chains) == (later.event_version, &later.chains)
        {
            let both = earlier.releases.zip(later.releases);
            earlier.releases = both.map(|(one, other)| (one.0.min(other.0), one.1.max(other.1)));
            ranges.pop();
        }
        ranges.push(next);
    }
}

/// The topics that streams continue.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ContinuedTopics {
    /// The continued topics by name. An entry remains after the topic's own records have been deleted.
    pub topics: BTreeMap<String, ContinuedTopic>,
    /// The topics that changes will continue at their switch.
    pub(crate) planned: BTreeMap<String, ChangeId>,
}
record!(ContinuedTopics { topics, planned });

/// A topic of one partition whose later records are the events of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContinuedTopic {
    pub stream: String,
    /// See [`crate::Catalog::topic_incarnation`].
    pub incarnation: Index,
    /// The end of the topic's own records, and the offset of the stream's first event.
    pub end: Offset,
}
record!(ContinuedTopic {
    stream,
    incarnation,
    end
});

/// The irreversible effects that a plan has on streams at its switch.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FormatOptions {
    pub replacements: Vec<Replacement>,
    /// The topic that each stream continues.
    pub continued: BTreeMap<String, String>,
}
record!(FormatOptions {
    replacements,
    continued
});

/// Stored events whose downcasts are replaced by those of the planned version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Replacement {
    pub stream: String,
    /// Any offset in the range to correct. `None` selects all ranges.
    pub offset: Option<Offset>,
}
record!(Replacement { stream, offset });

impl FormatOptions {
    /// The options of a plan without such effects.
    pub const NONE: FormatOptions = FormatOptions {
        replacements: Vec::new(),
        continued: BTreeMap::new(),
    };

    /// Returns the end of the plan's description in the audit stream. The wording is replicated state and must not change.
    pub(crate) fn detail(&self) -> String {
        let replaced = self
            .replacements
            .iter()
            .map(|it| format!(", replaces downcasts of {}", it.stream));
        replaced
            .chain(
                self.continued
                    .values()
                    .map(|topic| format!(", continues topic {topic}")),
            )
            .collect()
    }

    /// Returns whether the plan corrects the range at `position`.
    pub(crate) fn replaces(&self, stream: &str, ranges: &[FormatRange], position: usize) -> bool {
        let mut of_stream = self.replacements.iter().filter(|it| it.stream == stream);
        of_stream.any(|it| {
            it.offset
                .is_none_or(|offset| FormatRange::position(ranges, offset) == Some(position))
        })
    }
}

/// The formats that another cluster has for the events that a migration copies.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ImportedFormats {
    /// The ranges, which replace this cluster's from the start of the first one.
    pub ranges: Vec<FormatRange>,
    /// The name and the record of the topic that the stream continues.
    pub continued: Option<(String, ContinuedTopic)>,
}
record!(ImportedFormats { ranges, continued });

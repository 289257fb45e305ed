//! The versions of events, and the downcasts between them.

use std::collections::BTreeMap;

use crate::manifest::{Error, nested_pointers};
use crate::{EVENT_VERSION_FIRST, Manifest, limits, record};

/// A version's declarations about the events that it emits.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct EventContract {
    /// The event version of each stream. Unlisted streams use [`EVENT_VERSION_FIRST`].
    pub versions: BTreeMap<String, u16>,
    /// Programs that convert events to earlier versions.
    pub downcasts: Vec<Downcast>,
}
record!(EventContract { versions, downcasts });

/// A program that converts an event's value to an earlier version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Downcast {
    /// The stream's name.
    pub stream: String,
    /// The input event version.
    pub from: u16,
    /// The output event version.
    pub to: u16,
    /// The jq source.
    pub program: String,
}
record!(Downcast {
    stream,
    from,
    to,
    program
});

impl EventContract {
    /// Returns whether the contract declares nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == EventContract::default()
    }

    /// Returns the version in which a stream's events are emitted.
    #[must_use]
    pub fn version_of(&self, stream: &str) -> u16 {
        self.versions.get(stream).copied().unwrap_or(EVENT_VERSION_FIRST)
    }

    /// Returns every downcast program, each with a human-readable description.
    pub(crate) fn programs(&self) -> impl Iterator<Item = (String, &str)> {
        self.downcasts
            .iter()
            .map(|cast| (cast.describe(), cast.program.as_str()))
    }

    /// Returns the chain of downcasts from version `from` to version `to`, or `None` if there is no such chain.
    #[must_use]
    pub fn downcasts_of(&self, stream: &str, from: u16, to: u16) -> Option<Vec<&Downcast>> {
        let (mut path, mut at) = (Vec::new(), from);
        while at != to {
            let next = self
                .downcasts
                .iter()
                // Validation rejects a downcast that does not decrease the version, but this can run first and must
                // terminate.
                .find(|cast| cast.stream == stream && cast.from == at && cast.to < at && cast.to >= to)?;
            at = next.to;
            path.push(next);
        }
        Some(path)
    }

    /// Validates the contract, on its own and against its version's manifest. With `allows_later`, a downcast can
    /// start at a version above the emitted one, for the stored events of a reverted version.
    ///
    /// # Errors
    /// Returns the first problem, with its remedy.
    pub(crate) fn check(&self, manifest: &Manifest, allows_later: bool) -> Result<(), Error> {
        let count = self.versions.len().max(self.downcasts.len());
        if count > limits::MANIFEST_ITEMS_MAX {
            let max = limits::MANIFEST_ITEMS_MAX;
            return Err(Error::new(
                "/streams",
                format!("{count} event versions or downcasts exceed the limit of {max}"),
            ));
        }
        for (stream, version) in &self.versions {
            if !manifest.streams.contains(stream) {
                return Err(Error::new(
                    "/streams",
                    format!("an event version is declared for {stream}, which is not listed under `streams`"),
                ));
            }
            if *version == 0 {
                return Err(Error::new(
                    manifest.stream_pointer(stream) + "/event_version",
                    format!("the event version of {stream} must be at least 1"),
                ));
            }
        }
        self.downcasts
            .iter()
            .zip(self.downcast_pointers(manifest))
            .try_for_each(|(cast, pointer)| self.check_downcast(manifest, cast, &pointer, allows_later))
    }

    pub(crate) fn downcast_pointers(&self, manifest: &Manifest) -> impl Iterator<Item = String> {
        let streams = self.downcasts.iter().map(|cast| manifest.stream_pointer(&cast.stream));
        nested_pointers(streams, "downcasts")
    }

    fn check_downcast(
        &self,
        manifest: &Manifest,
        cast: &Downcast,
        pointer: &str,
        allows_later: bool,
    ) -> Result<(), Error> {
        let Downcast { stream, from, to, .. } = cast;
        let refuse = |reason: String| Err(Error::new(pointer, format!("{}: {reason}", cast.describe())));
        if !manifest.streams.contains(stream) {
            return refuse("the stream is not listed under `streams`".to_owned());
        }
        if *to == 0 || to >= from {
            return refuse("the target version must be at least 1 and lower than the source version".to_owned());
        }
        let emitted = self.version_of(stream);
        if *from > emitted && !allows_later {
            return refuse(format!(
                "the source version is higher than the emitted version {emitted} (see `event_version`)"
            ));
        }
        let same = |other: &&Downcast| other.stream == *stream && other.from == *from;
        if self.downcasts.iter().filter(same).count() > 1 {
            return refuse("another downcast has the same source version".to_owned());
        }
        // All downcasts of a stream may form one chain, so their total number is limited.
        let of_stream = self.downcasts.iter().filter(|other| other.stream == *stream).count();
        if of_stream > limits::UPCASTS_MAX {
            return refuse(format!(
                "the stream has {of_stream} downcasts, which exceeds the limit of {}",
                limits::UPCASTS_MAX
            ));
        }
        Ok(())
    }
}

impl Downcast {
    pub(crate) fn describe(&self) -> String {
        let Downcast { stream, from, to, .. } = self;
        format!("the downcast of events of {stream} from version {from} to {to}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Version;

    const STREAM: &str = "ledger.transfers";

    fn manifest() -> Manifest {
        Manifest {
            application: "ledger".into(),
            version: Version(2),
            about: String::new(),
            commands: vec![],
            queries: vec![],
            tables: vec![],
            streams: vec![STREAM.into(), "ledger.late".into()],
        }
    }

    fn downcast(from: u16, to: u16) -> Downcast {
        Downcast {
            stream: STREAM.into(),
            from,
            to,
            program: format!(".version = {to}"),
        }
    }

    fn contract(version: u16, casts: &[(u16, u16)]) -> EventContract {
        EventContract {
            versions: [(STREAM.to_owned(), version)].into(),
            downcasts: casts.iter().map(|(from, to)| downcast(*from, *to)).collect(),
        }
    }

    #[test]
    fn downcasts_chain_to_requested_version() {
        let contract = contract(4, &[(4, 3), (3, 1)]);
        let path = |from, to| {
            let casts = contract.downcasts_of(STREAM, from, to)?;
            Some(casts.iter().map(|cast| cast.to).collect::<Vec<u16>>())
        };
        assert_eq!(path(4, 4), Some(vec![]));
        assert_eq!(path(4, 3), Some(vec![3]));
        assert_eq!(path(4, 1), Some(vec![3, 1]));
        assert_eq!(path(4, 2), None, "the downcast from version 3 skips version 2");
        assert_eq!(path(2, 1), None);
        assert_eq!(path(3, 4), None, "a downcast cannot raise the version");
        assert_eq!(contract.downcasts_of("ledger.late", 4, 3), None);
        assert_eq!(
            (contract.version_of(STREAM), contract.version_of("ledger.late")),
            (4, 1)
        );
    }

    #[test]
    fn event_contract_is_validated_against_manifest() {
        let message = |contract: &EventContract, what: &str| {
            let report = contract.check(&manifest(), false);
            assert!(
                report.as_ref().is_err_and(|report| report.reason.contains(what)),
                "{what}: {report:?}"
            );
        };
        assert_eq!(contract(3, &[(3, 2), (2, 1)]).check(&manifest(), false), Ok(()));
        assert_eq!(contract(1, &[(2, 1)]).check(&manifest(), true), Ok(()));
        message(&contract(0, &[]), "at least 1");
        message(&contract(3, &[(3, 3)]), "lower than the source");
        message(&contract(3, &[(3, 0)]), "lower than the source");
        message(&contract(3, &[(4, 1)]), "`event_version`");
        message(&contract(3, &[(3, 1), (3, 2)]), "same source version");
        let mut other = contract(3, &[(3, 1)]);
        other.downcasts[0].stream = "ledger.none".into();
        message(&other, "`streams`");
        other = contract(3, &[]);
        other.versions.insert("ledger.none".into(), 2);
        message(&other, "`streams`");
        let long: Vec<(u16, u16)> = (1..=1 + limits::UPCASTS_MAX as u16).map(|to| (to + 1, to)).collect();
        message(&contract(100, &long), &format!("{} downcasts", limits::UPCASTS_MAX + 1));
        let many = (0..=limits::MANIFEST_ITEMS_MAX).map(|number| (number.to_string(), 2));
        let many = EventContract {
            versions: many.collect(),
            downcasts: vec![],
        };
        message(&many, &format!("{} event", limits::MANIFEST_ITEMS_MAX + 1));
    }
}

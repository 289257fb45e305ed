//! Event versions, and the downcasts that serve consumers of earlier versions.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::manifest::{EVENT_VERSION_FIRST, Error};
use crate::{ApplicationVersion, Applications, Catalog, Manifest, TransformError, limits, record, transform};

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

    /// Validates the contract, on its own and against its version's manifest.
    ///
    /// # Errors
    /// Returns the first problem, with its remedy.
    pub(crate) fn check(&self, manifest: &Manifest) -> Result<(), Error> {
        let count = self.versions.len().max(self.downcasts.len());
        if count > limits::MANIFEST_ITEMS_MAX {
            let max = limits::MANIFEST_ITEMS_MAX;
            return Err(Error(format!(
                "{count} event versions or downcasts exceed the limit of {max}"
            )));
        }
        for (stream, version) in &self.versions {
            if !manifest.streams.contains(stream) {
                return Err(Error(format!(
                    "an event version is declared for {stream}, which is not listed under `streams`"
                )));
            }
            if *version == 0 {
                return Err(Error(format!("the event version of {stream} must be at least 1")));
            }
        }
        self.downcasts
            .iter()
            .try_for_each(|cast| self.check_downcast(manifest, cast))
    }

    fn check_downcast(&self, manifest: &Manifest, cast: &Downcast) -> Result<(), Error> {
        let Downcast { stream, from, to, .. } = cast;
        let refuse = |reason: String| Err(Error(format!("{}: {reason}", cast.describe())));
        if !manifest.streams.contains(stream) {
            return refuse("the stream is not listed under `streams`".to_owned());
        }
        if *to == 0 || to >= from {
            return refuse("the target version must be at least 1 and lower than the source version".to_owned());
        }
        let emitted = self.version_of(stream);
        if *from > emitted {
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
    fn describe(&self) -> String {
        let Downcast { stream, from, to, .. } = self;
        format!("the downcast of events of {stream} from version {from} to {to}")
    }
}

/// A chain of downcasts from one event version to an earlier one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DowncastChain<'c> {
    /// The version of the transform application that runs the programs.
    transform: &'c ApplicationVersion,
    casts: Vec<&'c Downcast>,
}

impl DowncastChain<'_> {
    /// Converts an event's value to the earlier version.
    ///
    /// # Errors
    /// See [`TransformError`].
    pub fn convert(&self, value: &[u8], applications: &mut dyn Applications) -> Result<Bytes, TransformError> {
        apply_downcasts(self.transform, &self.casts, value, applications)
    }
}

/// Applies downcasts to a value, in order.
///
/// # Errors
/// See [`TransformError`].
pub fn apply_downcasts(
    transformer: &ApplicationVersion,
    casts: &[&Downcast],
    value: &[u8],
    applications: &mut dyn Applications,
) -> Result<Bytes, TransformError> {
    let mut value = Bytes::copy_from_slice(value);
    for cast in casts {
        value = transform(transformer, applications, &cast.program, &value).map_err(|error| match error {
            TransformError::Failed(reason) => TransformError::message(format!("{}: {reason}", cast.describe())),
            TransformError::Stop(stop) => TransformError::Stop(stop),
        })?;
    }
    Ok(value)
}

impl Catalog {
    /// Returns the event version in which the active application version emits to a stream.
    #[must_use]
    pub fn event_version(&self, stream: &str) -> u16 {
        let application = application_of(stream);
        let contract = self
            .active_version(application)
            .and_then(|version| self.contract(application, version.manifest.version));
        contract.map_or(EVENT_VERSION_FIRST, |contract| contract.events.version_of(stream))
    }

    /// Returns the downcasts between two event versions of a stream.
    ///
    /// The active version's downcasts are preferred. Otherwise, they come from the newest formerly active version that
    /// has them, because the events of a reverted version remain in the stream.
    #[must_use]
    pub fn downcast_chain(&self, stream: &str, from: u16, to: u16) -> Option<DowncastChain<'_>> {
        let name = application_of(stream);
        let application = self.applications.get(name)?;
        let so_far = application.activated_versions().rev();
        self.active_version(name).into_iter().chain(so_far).find_map(|version| {
            let contract = self.contract(name, version.manifest.version)?;
            let casts = contract.events.downcasts_of(stream, from, to)?;
            let transform = self.transform_of(contract)?;
            (!casts.is_empty()).then_some(DowncastChain { transform, casts })
        })
    }

    /// Returns the event version that a consumer is pinned to, if any.
    #[must_use]
    pub fn pin(&self, stream: &str, consumer: &str) -> Option<u16> {
        self.pins.get(stream)?.get(consumer).copied()
    }

    /// Pins a consumer to an event version, or unpins it if `version` is `None`.
    pub(crate) fn set_pin(&mut self, stream: &str, consumer: &str, version: Option<u16>) {
        let Some(version) = version else {
            if let Some(of_stream) = self.pins.get_mut(stream) {
                of_stream.remove(consumer);
                if of_stream.is_empty() {
                    self.pins.remove(stream);
                }
            }
            return;
        };
        let of_stream = self.pins.entry(stream.to_owned()).or_default();
        of_stream.insert(consumer.to_owned(), version);
    }

    /// Returns the stream, name and pinned version of every consumer that an application version could not serve.
    pub(crate) fn unserved<'c>(
        &'c self,
        manifest: &'c Manifest,
        events: &'c EventContract,
    ) -> impl Iterator<Item = (&'c str, &'c str, u16)> {
        let pins = manifest
            .streams
            .iter()
            .filter_map(|stream| self.pins.get_key_value(stream));
        pins.flat_map(move |(stream, consumers)| {
            let emitted = events.version_of(stream);
            let unserved = move |pin: u16| pin < emitted && events.downcasts_of(stream, emitted, pin).is_none();
            let consumers = consumers.iter().filter(move |(_, pin)| unserved(**pin));
            consumers.map(|(consumer, pin)| (stream.as_str(), consumer.as_str(), *pin))
        })
    }
}

/// Returns the name of the application that owns a stream.
fn application_of(stream: &str) -> &str {
    stream.split('.').next().unwrap_or_default()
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
            let report = contract.check(&manifest());
            assert!(
                report.as_ref().is_err_and(|report| report.0.contains(what)),
                "{what}: {report:?}"
            );
        };
        assert_eq!(contract(3, &[(3, 2), (2, 1)]).check(&manifest()), Ok(()));
        message(&contract(0, &[]), "at least 1");
        message(&contract(3, &[(3, 3)]), "lower than the source");
        message(&contract(3, &[(3, 0)]), "lower than the source");
        message(&contract(3, &[(4, 1)]), "higher than the emitted");
        message(&contract(3, &[(3, 1), (3, 2)]), "same source version");
        let mut other = contract(3, &[(3, 1)]);
        other.downcasts[0].stream = "ledger.none".into();
        message(&other, "not listed under");
        other = contract(3, &[]);
        other.versions.insert("ledger.none".into(), 2);
        message(&other, "not listed under");
        let long: Vec<(u16, u16)> = (1..=1 + limits::UPCASTS_MAX as u16).map(|to| (to + 1, to)).collect();
        message(&contract(100, &long), "downcasts, which exceeds");
        let many = (0..=limits::MANIFEST_ITEMS_MAX).map(|number| (number.to_string(), 2));
        let many = EventContract {
            versions: many.collect(),
            downcasts: vec![],
        };
        message(&many, "exceed the limit");
    }
}

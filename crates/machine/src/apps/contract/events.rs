//! Event versions, and the downcasts that serve consumers of earlier versions.

use bytes::Bytes;

use crate::log::codec::Codec;
use crate::manifest::EVENT_VERSION_FIRST;
use crate::{ApplicationVersion, Applications, Catalog, Downcast, TransformError, transform};

/// A chain of downcasts from one event version to an earlier one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DowncastChain<'c> {
    /// The version of the transform application that runs the programs.
    transform: &'c ApplicationVersion,
    casts: Vec<&'c Downcast>,
}

impl<'c> DowncastChain<'c> {
    pub(crate) fn new(transform: &'c ApplicationVersion, casts: Vec<&'c Downcast>) -> Self {
        DowncastChain { transform, casts }
    }

    /// Returns whether both chains refer to the same programs in one catalog, without comparing their text.
    #[must_use]
    pub fn is_same(&self, other: &DowncastChain<'_>) -> bool {
        self.casts.len() == other.casts.len() && self.casts.iter().zip(&other.casts).all(|(a, b)| std::ptr::eq(*a, *b))
    }

    /// Returns a hash of the programs and of the code that runs them. Equal hashes mean equal results.
    #[must_use]
    pub fn fingerprint(&self) -> u128 {
        let mut bytes = self.transform.manifest.version.to_bytes();
        self.casts.iter().for_each(|cast| cast.encode(&mut bytes));
        xxhash_rust::xxh3::xxh3_128(&bytes)
    }

    /// Like [`DowncastChain::convert`], but retries on a fresh instance, because earlier calls may have used up the
    /// resources of the current one.
    ///
    /// # Errors
    /// See [`TransformError`].
    pub fn convert_with_retry(
        &self,
        value: &[u8],
        applications: &mut dyn Applications,
    ) -> Result<Bytes, TransformError> {
        let converted = self.convert(value, applications);
        if !matches!(converted, Err(TransformError::Failed(_))) {
            return converted;
        }
        applications.end_entry();
        self.convert(value, applications)
    }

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
        let contract = self.active_contract(application_of(stream));
        contract.map_or(EVENT_VERSION_FIRST, |contract| contract.events.version_of(stream))
    }

    /// Returns the downcasts between two event versions of a stream, below level 5.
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
}

/// Returns the name of the application that owns a stream.
pub(crate) fn application_of(stream: &str) -> &str {
    stream.split('.').next().unwrap_or_default()
}

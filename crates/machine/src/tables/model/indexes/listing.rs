//! The data that an index stores for each row, and a command's effect on the index's violations.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::bounds::BY_VALUES;
use super::{RowViolation, StoredIndex, TableIndex, elements, fingerprint, values};
use crate::tables::model::json;
use crate::{Digest, TimeMs, limits};

/// The key prefix of the index entries that map a row's key to its [`Listing`]. The row's key follows.
const BY_KEY: u8 = 0;
/// Prefix of the rows that enforce uniqueness by fingerprint. The fingerprint and the row's key follow. Scans never see
/// them.
const BY_FINGERPRINT: u8 = 2;

/// Tag of a row that cannot be converted to the index's shape.
const UNCONVERTIBLE: u8 = 0;
/// Tag of a row that is exempt from uniqueness, because its encoded values do not identify the original values.
const INEXACT: u8 = 1;
/// Tag of a row whose encoded values are exact. In a unique index, no other row may have the same values.
const EXACT: u8 = 2;
/// Tag of a row in a unique index whose values do not fit in a key. The fingerprint of the values follows the encoded
/// values.
const FINGERPRINTED: u8 = 3;
/// Tag of a row in an index over array elements. The encoded values of each entry follow, each after its 16-bit length.
const ELEMENTS: u8 = 4;
/// Initial capacity of a listing, which avoids a reallocation for a number or a short string.
const TYPICAL_BYTES: usize = 24;

/// The indexed form of a row: a tag byte, followed by the encoded values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Listing(pub(crate) Bytes);

impl Listing {
    /// Builds the listing of a document that is in the index's shape.
    pub(crate) fn of(index: &TableIndex, document: &[u8]) -> Listing {
        let mut bytes = Vec::with_capacity(TYPICAL_BYTES);
        bytes.push(EXACT);
        for field in &index.fields {
            if !values::put(json::find(document, field), &mut bytes) {
                bytes[0] = INEXACT;
            }
        }
        Listing(bytes.into())
    }

    /// Like [`Listing::of`], but adds a fingerprint if a unique index needs one to compare the values.
    pub(crate) fn fingerprinted(index: &TableIndex, document: &[u8]) -> Listing {
        let listing = Listing::of(index, document);
        if !index.unique || listing.is_exact() {
            return listing;
        }
        let value = |field: &String| json::find(document, field).map(json::value).filter(|it| *it != b"null");
        let Some(values) = index.fields.iter().map(value).collect::<Option<Vec<_>>>() else {
            return listing;
        };
        Listing(
            [&[FINGERPRINTED], listing.values(), &fingerprint::of(&values).0]
                .concat()
                .into(),
        )
    }

    /// Builds the listing of a document in an index over array elements. Returns `None` if it has too many.
    pub(crate) fn of_elements(index: &TableIndex, element_field: usize, document: &[u8]) -> Option<Listing> {
        let mut bytes = vec![ELEMENTS];
        for values in elements::entries(index, element_field, document)? {
            bytes.extend_from_slice(&u16::try_from(values.len()).ok()?.to_be_bytes());
            bytes.extend_from_slice(&values);
        }
        Some(Listing(bytes.into()))
    }

    #[inline]
    pub(crate) fn has_elements(&self) -> bool {
        self.0.first() == Some(&ELEMENTS)
    }

    /// Returns the key and the document of each index entry of `row`. The listing must have elements.
    pub(crate) fn element_entries(&self, row: &[u8]) -> impl Iterator<Item = (Vec<u8>, Bytes)> {
        let mut rest = self.0.get(1..).unwrap_or_default();
        std::iter::from_fn(move || {
            let (length, tail) = rest.split_first_chunk()?;
            let (values, tail) = tail.split_at_checked(usize::from(u16::from_be_bytes(*length)))?;
            rest = tail;
            Some((index_key(BY_VALUES, values, row), Bytes::copy_from_slice(length)))
        })
    }

    /// Returns the listing of a row that cannot be converted to the index's shape.
    pub(crate) fn unconvertible() -> Listing {
        Listing(Bytes::from_static(&[UNCONVERTIBLE]))
    }

    /// Returns the key under which the listing of `row` is stored.
    pub(crate) fn key(row: &[u8]) -> Vec<u8> {
        index_key(BY_KEY, &[], row)
    }

    pub(crate) fn is_unconvertible(&self) -> bool {
        self.0.first() == Some(&UNCONVERTIBLE)
    }

    /// Returns whether the encoded values are exact, so that a unique index can compare them directly.
    pub(crate) fn is_exact(&self) -> bool {
        self.0.first() == Some(&EXACT)
    }

    #[inline]
    pub(crate) fn values(&self) -> &[u8] {
        match &*self.0 {
            [FINGERPRINTED, rest @ ..] => &rest[..rest.len().saturating_sub(size_of::<Digest>())],
            [_, values @ ..] => values,
            [] => &[],
        }
    }

    #[inline]
    fn fingerprint(&self) -> Option<&[u8]> {
        let [FINGERPRINTED, rest @ ..] = &*self.0 else {
            return None;
        };
        rest.get(rest.len().checked_sub(size_of::<Digest>())?..)
    }

    /// Returns the key of the additional index row that a row with a fingerprint has.
    pub(crate) fn fingerprint_key(&self, row: &[u8]) -> Option<Vec<u8>> {
        Some(index_key(BY_FINGERPRINT, self.fingerprint()?, row))
    }

    /// Returns the key of the index entry that orders `row` by its values.
    pub(crate) fn value_key(&self, row: &[u8]) -> Vec<u8> {
        index_key(BY_VALUES, self.values(), row)
    }

    /// Returns the key prefix under which all rows with equal values are found, or `None` if the row is exempt from
    /// uniqueness.
    pub(crate) fn unique_prefix(&self) -> Option<Vec<u8>> {
        if self.is_exact() {
            Some(self.value_key(&[]))
        } else {
            self.fingerprint_key(&[])
        }
    }

    pub(crate) fn is_fingerprint_prefix(prefix: &[u8]) -> bool {
        prefix.first() == Some(&BY_FINGERPRINT)
    }
}

/// Builds the key of an index row. This avoids `concat`, which iterates over its parts twice, because every indexed
/// write builds three keys.
#[inline]
fn index_key(prefix: u8, values: &[u8], row: &[u8]) -> Vec<u8> {
    let mut key = Vec::with_capacity(1 + values.len() + row.len());
    key.push(prefix);
    key.extend_from_slice(values);
    key.extend_from_slice(row);
    key
}

/// A command's net effect on the duplicates of one value.
#[derive(Debug, Default)]
pub(crate) struct Growth {
    pub(crate) rows: i64,
    /// The last duplicate that was added.
    pub(crate) sample: Option<RowViolation>,
}

/// The changes that commands or a backfill have made to the violations of an index.
#[derive(Debug, Default)]
pub(crate) struct ViolationDelta {
    pub(crate) duplicates: i64,
    pub(crate) failed: i64,
    /// The change in `duplicates` for each indexed value, by [`Listing::unique_prefix`].
    pub(crate) growth: BTreeMap<Vec<u8>, Growth>,
    /// The keys of the rows whose earlier samples are obsolete.
    changed: Vec<Bytes>,
    /// The new samples.
    pub(crate) samples: Vec<RowViolation>,
}

impl ViolationDelta {
    /// Discards all samples that refer to the row `key`.
    pub(crate) fn forget(&mut self, key: &[u8]) {
        self.samples.retain(|sample| !sample.refers_to(key));
        self.changed.push(Bytes::copy_from_slice(key));
    }

    /// Applies this delta to the given counters and samples.
    pub(crate) fn apply_to(self, duplicates: &mut u64, failed: &mut u64, samples: &mut Vec<RowViolation>) {
        *duplicates = duplicates.saturating_add_signed(self.duplicates);
        *failed = failed.saturating_add_signed(self.failed);
        samples.retain(|sample| !self.changed.iter().any(|key| sample.refers_to(key)));
        samples.extend(self.samples);
        samples.truncate(limits::CONVERSION_SAMPLES_MAX);
    }

    /// Adds a sample, unless the sample limit has been reached.
    pub(crate) fn add_sample(&mut self, sample: RowViolation) {
        if self.samples.len() < limits::CONVERSION_SAMPLES_MAX {
            self.samples.push(sample);
        }
    }
}

impl StoredIndex {
    /// Returns whether any rows are duplicates or cannot be converted.
    pub(crate) fn has_violations(&self) -> bool {
        self.duplicates + self.failed > 0
    }

    pub(crate) fn merge(&mut self, delta: ViolationDelta) {
        delta.apply_to(&mut self.duplicates, &mut self.failed, &mut self.samples);
    }

    /// Restarts the backfill, so that the leader scans all rows again. The index keeps serving scans in the meantime.
    pub(crate) fn rescan(&mut self, time: TimeMs) {
        self.reached.clear();
        (self.scanned, self.since, self.done) = (0, time, None);
    }

    /// Returns whether an active index has duplicates left although all sampled ones were resolved.
    pub(crate) fn needs_samples(&self) -> bool {
        self.pending_change.is_none() && self.done.is_some() && self.duplicates > 0 && self.samples.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_value_is_exempt_from_uniqueness() {
        let index = TableIndex {
            name: "owner".into(),
            table: "accounts".into(),
            fields: vec!["/owner".into(), "/at/city".into()],
            unique: true,
        };
        let of = |document: &str| Listing::of(&index, document.as_bytes());
        assert!(of(r#"{"at":{"city":"Ulm"},"owner":"Ada"}"#).is_exact());
        for document in [r#"{"owner":"Ada"}"#, r#"{"owner":null,"at":{"city":[]}}"#, "no JSON"] {
            let listing = of(document);
            assert!(!listing.is_exact() && !listing.is_unconvertible(), "{document}");
        }
        assert_eq!(of("no JSON"), of("{}"));
        assert!(Listing::unconvertible().is_unconvertible());
    }
}

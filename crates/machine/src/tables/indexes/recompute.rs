//! Recomputes the indexes from the rows, without the write path, as a reference for tests and the simulator.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::tables::model::indexes::listing::Listing;
use crate::{Catalog, Feature, Machine, Row, StateError, StateRead, StoredIndex, TableId};

/// The rows of an index's table, by key.
type Entries = BTreeMap<Vec<u8>, Bytes>;

impl Machine {
    /// Describes each index that differs from its recomputation. Indexes that are being backfilled are omitted.
    ///
    /// # Errors
    /// Fails if the state cannot be read.
    pub fn index_differences(&self, state: &dyn StateRead) -> Result<Vec<String>, StateError> {
        let mut differences = Vec::new();
        for (application, indexes) in self.catalog.indexes.iter() {
            for (id, index) in indexes.stored.iter().filter(|(_, index)| index.done.is_some()) {
                if let Some(difference) = difference(&self.catalog, state, *id, index)? {
                    let spec = &index.spec;
                    differences.push(format!(
                        "index {} of {application}/{} {difference}",
                        spec.name, spec.table
                    ));
                }
            }
        }
        Ok(differences)
    }
}

fn difference(
    catalog: &Catalog,
    state: &dyn StateRead,
    id: TableId,
    index: &StoredIndex,
) -> Result<Option<String>, StateError> {
    let mut stored = Entries::new();
    state.scan(id, b"", None, false, &mut |key, row| {
        stored.insert(key.to_vec(), row.document.clone());
        true
    })?;
    let mut expected = Entries::new();
    let mut rows_by_value = BTreeMap::<Vec<u8>, u64>::new();
    let mut failed = 0;
    state.scan(index.rows_of, b"", None, false, &mut |key, row| {
        let known = stored.get(&Listing::key(key)).cloned().map(Listing);
        let listing = listing(catalog, index, row, known);
        failed += u64::from(listing.is_unconvertible());
        if let Some(value) = listing.unique_prefix().filter(|_| index.spec.unique) {
            *rows_by_value.entry(value).or_default() += 1;
        }
        expected.extend(entries(key, &listing));
        true
    })?;
    let duplicates: u64 = rows_by_value.values().map(|rows| rows - 1).sum();
    let mut keys = stored.keys().chain(expected.keys());
    if let Some(key) = keys.find(|key| stored.get(*key) != expected.get(*key)) {
        return Ok(Some(format!(
            "has {:?} instead of {:?} under {}",
            stored.get(key),
            expected.get(key),
            key.escape_ascii()
        )));
    }
    Ok(((index.duplicates, index.failed) != (duplicates, failed)).then(|| {
        format!(
            "counts {} duplicates and {} failed rows instead of {duplicates} and {failed}",
            index.duplicates, index.failed
        )
    }))
}

/// Returns the listing that a row must have. The listing of a row in another shape depends on the version that converted
/// it, so the `known` one is accepted. It must still exist, and agree with the index's other entries.
fn listing(catalog: &Catalog, index: &StoredIndex, row: &Row, known: Option<Listing>) -> Listing {
    let spec = &index.spec;
    if row.shape != index.shape {
        return known.unwrap_or_else(Listing::unconvertible);
    }
    if spec.unique && catalog.has(Feature::UniqueValues) {
        return Listing::fingerprinted(spec, &row.document);
    }
    let listing = Listing::of(spec, &row.document);
    match spec.element_field() {
        Some(field) if !listing.is_exact() && catalog.has(Feature::ElementIndexes) => {
            Listing::of_elements(spec, field, &row.document).unwrap_or_else(Listing::unconvertible)
        }
        Some(_) | None => listing,
    }
}

fn entries(key: &[u8], listing: &Listing) -> Entries {
    let mut entries = Entries::from([(Listing::key(key), listing.0.clone())]);
    if listing.has_elements() {
        entries.extend(listing.element_entries(key));
    } else if !listing.is_unconvertible() {
        let length = u16::try_from(listing.values().len()).unwrap_or(u16::MAX);
        entries.insert(listing.value_key(key), Bytes::copy_from_slice(&length.to_be_bytes()));
        entries.extend(listing.fingerprint_key(key).map(|key| (key, Bytes::new())));
    }
    entries
}

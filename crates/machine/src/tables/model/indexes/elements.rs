//! Indexes over the elements of arrays. Such an index has one entry for each distinct element of a row.

use std::collections::BTreeSet;

use super::bounds::{by_values, parse_bounds, parts};
use super::field_value::{FieldValue, WILDCARD};
use super::{TableIndex, values};
use crate::limits;
use crate::tables::model::json;

impl TableIndex {
    fn wildcard_fields(&self) -> impl Iterator<Item = usize> {
        let has_wildcard = |field: &String| field.split('/').any(|token| token == WILDCARD);
        (0..self.fields.len()).filter(move |position| has_wildcard(&self.fields[*position]))
    }

    /// Returns the position of the field that selects the elements of an array, if this index has such a field. It
    /// takes effect with [`Feature::ElementIndexes`](crate::Feature::ElementIndexes).
    #[must_use]
    pub fn element_field(&self) -> Option<usize> {
        let mut fields = self.wildcard_fields();
        fields.next().filter(|_| !self.unique && fields.next().is_none())
    }

    /// Returns whether the index has a wildcard that cannot select elements.
    pub(crate) fn has_unsupported_wildcard(&self) -> bool {
        self.wildcard_fields().next().is_some() && self.element_field().is_none()
    }

    /// Returns whether `position` is the first entry of its row within `bounds`. A reader that skips the other entries
    /// sees each row once, without remembering earlier pages.
    #[must_use]
    pub fn is_first_match(&self, bounds: &[u8], position: &[u8], document: &[u8]) -> bool {
        let has_earlier = || {
            let (range, (current, key)) = parse_bounds(bounds, usize::MAX).zip(parts(position))?;
            let entries = entries(self, self.element_field()?, document)?;
            let mut earlier = entries.iter().take_while(|values| &values[..] < current);
            Some(earlier.any(|values| range.contains(&by_values(values, key))))
        };
        has_earlier() != Some(true)
    }
}

/// Returns the encoded values of each of a row's entries, or `None` if they exceed a limit. A row without elements has
/// the entry of a missing field.
pub(super) fn entries(index: &TableIndex, element_field: usize, document: &[u8]) -> Option<BTreeSet<Vec<u8>>> {
    let encode = |fields: &[String]| {
        let mut encoded = Vec::new();
        for field in fields {
            values::put(json::find(document, field), &mut encoded);
        }
        encoded
    };
    let (before, rest) = index.fields.split_at_checked(element_field)?;
    let (field, after) = rest.split_first()?;
    let (before, after) = (encode(before), encode(after));
    let selected = FieldValue::new(document).select(field);
    let missing = selected.is_empty().then_some(None);
    let mut elements = BTreeSet::new();
    let mut bytes = 0;
    for element in selected.iter().map(|element| Some(element.text())).chain(missing) {
        let mut encoded = Vec::new();
        values::put(element, &mut encoded);
        let entry_bytes = before.len() + encoded.len() + after.len();
        if elements.insert(encoded) {
            bytes += entry_bytes;
        }
        if elements.len() > limits::INDEXED_ELEMENTS_MAX || bytes > limits::INDEXED_ELEMENTS_BYTES_MAX {
            return None;
        }
    }
    let entry = |element: Vec<u8>| [&before[..], &element, &after].concat();
    Some(elements.into_iter().map(entry).collect())
}

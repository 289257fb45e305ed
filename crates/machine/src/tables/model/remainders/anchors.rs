//! Anchors: copies of a row that replace the decision at each write, while the code of a conversion is unavailable.
//!
//! Comparing only the anchor with the latest row would miss a field that was changed and then changed back. The row from
//! just before such a write is therefore retained too, as a *detour*. From level 5, a row that has no capacity for
//! a detour has all of its values displaced, so that no upgrade restores an overwritten one.

use std::collections::BTreeSet;

use super::patch::{Item, difference};

/// The number of detours per row. Changing it requires a new level.
const DETOURS_MAX: usize = 8;
/// The total size of a row's detours, which a takeover must send in one entry. Changing it requires a new level.
pub(crate) const DETOURS_BYTES_MAX: usize = 256 << 10;

/// Returns whether `stored` can be added to a row's detours.
pub(crate) fn has_capacity(detours: &[&[u8]], stored: &[u8]) -> bool {
    let bytes = stored.len() + detours.iter().map(|it| it.len()).sum::<usize>();
    detours.len() < DETOURS_MAX && bytes <= DETOURS_BYTES_MAX
}

/// Returns whether `stored` must be added to `detours` before `after` replaces it. That is the case if the write returns
/// a field to its value in `anchor`, and no detour shows that this field has changed.
pub(crate) fn is_detour(anchor: &[u8], detours: &[&[u8]], stored: &[u8], after: &[u8]) -> bool {
    let changes = |document: &[u8]| difference(Some(document), Some(anchor));
    let mut returned = changes(stored);
    for other in std::iter::once(&after).chain(detours) {
        if returned.is_empty() {
            break;
        }
        let known: BTreeSet<String> = changes(other).into_iter().map(|it| it.pointer).collect();
        returned.retain(|Item { pointer, .. }| !known.contains(pointer));
    }
    !returned.is_empty()
}

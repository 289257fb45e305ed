//! A cache of *gaps*: key ranges that contain only deleted rows. A scan steps over those rows once, and later scans
//! seek past them.
//!
//! Any gap may be evicted at any time. A gap remains valid until a row is written inside it.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use machine::TableId;

use crate::limits::{STATE_GAP_ROWS_MIN, STATE_GAPS_MAX};

/// The key ranges without rows, by table and start key. Invariant: the ranges neither overlap nor touch.
/// A clone shares the ranges until they change.
#[derive(Default, Clone)]
pub(super) struct Gaps(Arc<BTreeMap<TableId, Arc<TableGaps>>>);

type TableGaps = BTreeMap<Vec<u8>, Gap>;

/// A gap, without its start key.
#[derive(Clone)]
struct Gap {
    /// The exclusive end key, or `None` for the end of the table.
    end: Option<Vec<u8>>,
    /// The approximate number of deleted rows in the gap.
    removed: u64,
}

/// A key range of one table. `start` is inclusive and `end` is exclusive. Without `end`, the range extends to the end
/// of the table.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(super) struct KeyRange {
    pub start: Vec<u8>,
    pub end: Option<Vec<u8>>,
}

impl KeyRange {
    pub(super) fn new(start: &[u8], end: Option<&[u8]>) -> KeyRange {
        KeyRange {
            start: start.to_vec(),
            end: end.map(<[u8]>::to_vec),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        !is_before(&self.start, self.end.as_deref())
    }

    pub(super) fn bounds(&self) -> (&[u8], Option<&[u8]>) {
        (&self.start, self.end.as_deref())
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        *self.start <= *key && is_before(key, self.end.as_deref())
    }

    /// Removes and returns the part before `key` in scan order. Without a key, that is the whole range.
    pub(super) fn take_before(&mut self, key: Option<&[u8]>, reverse: bool) -> KeyRange {
        let Some(key) = key else {
            return std::mem::replace(self, KeyRange::new(&[], Some(&[])));
        };
        let mut taken = self.clone();
        taken.end_before(key, reverse);
        if reverse {
            self.end = Some(taken.start.clone());
        } else {
            self.start = key.to_vec();
        }
        taken
    }

    /// Removes `key` and everything before it in scan order from the range.
    pub(super) fn start_after(&mut self, key: &[u8], reverse: bool) {
        match (reverse, &mut self.end) {
            (false, _) => set_after(&mut self.start, key),
            (true, Some(end)) => {
                end.clear();
                end.extend_from_slice(key);
            }
            (true, end) => *end = Some(key.to_vec()),
        }
    }

    /// Removes `key` and everything after it in scan order from the range.
    pub(super) fn end_before(&mut self, key: &[u8], reverse: bool) {
        if reverse {
            set_after(&mut self.start, key)
        } else {
            self.end = Some(key.to_vec())
        }
    }

    /// Splits the range at `gap`, which must be within it. Retains the part before the gap in scan order, and returns
    /// the rest, including the gap.
    pub(super) fn split_off(&mut self, gap: &KeyRange, reverse: bool) -> KeyRange {
        let mut rest = self.clone();
        if reverse {
            self.start = gap.end.clone().unwrap_or_default();
            rest.end.clone_from(&gap.end);
        } else {
            self.end = Some(gap.start.clone());
            rest.start.clone_from(&gap.start);
        }
        rest
    }
}

impl Gaps {
    /// Removes a gap from the side of `range` at which a scan starts. Returns whether there was such a gap.
    #[inline(always)]
    pub(super) fn cut(&self, table: TableId, range: &mut KeyRange, reverse: bool) -> bool {
        let Some(gaps) = self.0.get(&table) else {
            return false;
        };
        if reverse {
            let Some((start, gap)) = below(gaps, range.end.as_deref()) else {
                return false;
            };
            let reaches = match (&gap.end, &range.end) {
                (None, _) => true,
                (Some(_), None) => false,
                (Some(end), Some(range_end)) => end >= range_end,
            };
            if reaches {
                range.end = Some(start.clone());
            }
            return reaches;
        }
        let mut found = gaps.range::<[u8], _>((Bound::Unbounded, Bound::Included(&range.start[..])));
        let holds = |(_, gap): &(&Vec<u8>, &Gap)| is_before(&range.start, gap.end.as_deref());
        let Some((_, gap)) = found.next_back().filter(holds) else {
            return false;
        };
        match &gap.end {
            Some(end) => range.start.clone_from(end),
            // The gap extends to the end of the table, so the range becomes empty.
            None => range.end = Some(range.start.clone()),
        }
        true
    }

    /// Returns the first gap within `range` in scan order.
    pub(super) fn first(&self, table: TableId, range: &KeyRange, reverse: bool) -> Option<KeyRange> {
        let gaps = self.0.get(&table)?;
        let (start, gap) = if reverse {
            below(gaps, range.end.as_deref()).filter(|(_, gap)| is_before(&range.start, gap.end.as_deref()))?
        } else {
            let mut above = gaps.range::<[u8], _>((Bound::Included(&range.start[..]), Bound::Unbounded));
            above
                .next()
                .filter(|(start, _)| is_before(start, range.end.as_deref()))?
        };
        Some(KeyRange {
            start: start.clone(),
            end: gap.end.clone(),
        })
    }

    /// Records that a scan found no rows in `range`, and skipped about `removed` deleted rows.
    pub(super) fn add(&mut self, table: TableId, range: KeyRange, mut removed: u64) {
        if range.is_empty() {
            return;
        }
        let gaps = self.of_table_mut(table);
        let KeyRange { mut start, mut end } = range;
        // Merge all gaps that touch or overlap the new one.
        loop {
            let mut reached = match &end {
                Some(end) => gaps.range::<[u8], _>((Bound::Unbounded, Bound::Included(&end[..]))),
                None => gaps.range::<[u8], _>(..),
            };
            let touches = |(_, gap): &(&Vec<u8>, &Gap)| gap.end.as_ref().is_none_or(|end| *end >= start);
            let Some((first, _)) = reached.next_back().filter(touches) else {
                break;
            };
            let first = first.clone();
            let Some(gap) = gaps.remove(&first) else {
                break;
            };
            let beside = gap.end.as_ref() == Some(&start) || end.as_ref() == Some(&first);
            // Overlapping gaps count the same rows, so their counts must not be added.
            removed = if beside {
                removed.saturating_add(gap.removed)
            } else {
                removed.max(gap.removed)
            };
            start = start.min(first);
            end = match (end, gap.end) {
                (Some(one), Some(other)) => Some(one.max(other)),
                _ => None,
            };
        }
        if gaps.len() >= STATE_GAPS_MAX {
            forget_half(gaps);
        }
        gaps.insert(start, Gap { end, removed });
    }

    #[inline(always)]
    fn of_table_mut(&mut self, table: TableId) -> &mut TableGaps {
        Arc::make_mut(Arc::make_mut(&mut self.0).entry(table).or_default())
    }

    /// Splits the gap that contains `key`, because a row is being written there.
    pub(super) fn split(&mut self, table: TableId, key: &[u8]) {
        let Some(gaps) = self.0.get(&table) else {
            return;
        };
        let mut found = gaps.range::<[u8], _>((Bound::Unbounded, Bound::Included(key)));
        let Some((start, gap)) = found.next_back().filter(|(_, gap)| is_before(key, gap.end.as_deref())) else {
            return;
        };
        // It is unknown which side contains the deleted rows, so each side is assigned half. A part that is split
        // repeatedly is eventually dropped, because seeking past a gap costs more than stepping over a few deleted
        // rows.
        let removed = gap.removed / 2;
        let start = start.clone();
        let end = gap.end.clone();
        let gaps = self.of_table_mut(table);
        if removed < STATE_GAP_ROWS_MIN || start == key {
            gaps.remove(&start);
        } else {
            let end = Some(key.to_vec());
            gaps.insert(start, Gap { end, removed });
        }
        let mut upper = KeyRange { start: Vec::new(), end };
        upper.start_after(key, false);
        if removed >= STATE_GAP_ROWS_MIN && !upper.is_empty() {
            let KeyRange { start, end } = upper;
            gaps.insert(start, Gap { end, removed });
        }
    }
}

#[cfg(test)]
impl Gaps {
    pub(super) fn count(&self, table: TableId) -> usize {
        self.0.get(&table).map_or(0, |gaps| gaps.len())
    }
}

/// Returns the last gap that starts before `end`. `None` denotes the end of the table.
fn below<'a>(gaps: &'a BTreeMap<Vec<u8>, Gap>, end: Option<&[u8]>) -> Option<(&'a Vec<u8>, &'a Gap)> {
    let end = end.map_or(Bound::Unbounded, Bound::Excluded);
    gaps.range::<[u8], _>((Bound::Unbounded, end)).next_back()
}

/// Returns whether `key` is before `end`. `None` denotes the end of the table.
fn is_before(key: &[u8], end: Option<&[u8]>) -> bool {
    end.is_none_or(|end| key < end)
}

/// Sets `after` to the smallest key that is greater than `key`.
fn set_after(after: &mut Vec<u8>, key: &[u8]) {
    after.clear();
    after.reserve(key.len() + 1);
    after.extend_from_slice(key);
    after.push(0);
}

/// Evicts the half of the gaps that has the fewest deleted rows.
fn forget_half(gaps: &mut BTreeMap<Vec<u8>, Gap>) {
    let mut removed: Vec<u64> = gaps.values().map(|gap| gap.removed).collect();
    let middle = removed.len() / 2;
    let (_, middle, _) = removed.select_nth_unstable(middle);
    let middle = *middle;
    gaps.retain(|_, gap| gap.removed > middle);
}

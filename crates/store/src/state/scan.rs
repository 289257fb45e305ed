//! Range scans. A scan merges the in-memory layers with the backend's rows, and skips gaps (key ranges that are known
//! to be empty).

use std::cmp::Ordering;

use machine::{Row, StateError, TableId};
use parking_lot::Mutex;

use super::gaps::{Gaps, KeyRange};
use super::layer::{Item, Ordered, Range};
use crate::limits::{STATE_GAP_ROWS_MIN, STATE_SCAN_RECORDED_ROWS};

/// Walks a range of the checkpointed rows in the scan's direction, like [`Backend::walk`](super::Backend::walk).
type WalkStored<'a> = dyn Fn(&KeyRange, &mut super::Walk<'_>) -> Result<(), StateError> + 'a;

/// The data sources, table and direction of a scan.
pub(super) struct Scan<'a> {
    pub stored: &'a WalkStored<'a>,
    /// The in-memory layers, newest first. Rows of earlier checkpoints are in the backend.
    pub layers: &'a [Option<Ordered<'a>>; 2],
    pub gaps: &'a Mutex<Gaps>,
    /// Receives a new gap, and the number of deleted rows in it.
    pub record_gap: &'a dyn Fn(KeyRange, u64),
    pub table: TableId,
    pub reverse: bool,
}

impl Scan<'_> {
    /// Visits the rows in `range` until `visit` returns false.
    pub(super) fn run(
        &self,
        mut range: KeyRange,
        visit: &mut dyn FnMut(&[u8], &Row) -> bool,
    ) -> Result<(), StateError> {
        let mut walk = Walk {
            scan: self,
            visit,
            rest: KeyRange::default(),
            gap_before: false,
            gap_after: false,
            rows: 0,
            removed: 0,
            removed_below: 0,
            stopped: false,
        };
        loop {
            let gaps = self.gaps.lock();
            walk.gap_before = gaps.cut(self.table, &mut range, self.reverse);
            let gap = gaps.first(self.table, &range, self.reverse);
            drop(gaps);
            if range.is_empty() {
                return Ok(());
            }
            walk.gap_after = gap.is_some();
            let after_gap = gap.map(|gap| range.split_off(&gap, self.reverse));
            walk.rest.clone_from(&range);
            self.pass_all(&range, &mut walk)?;
            match after_gap {
                Some(after_gap) if !walk.stopped => range = after_gap,
                Some(_) | None => return Ok(()),
            }
        }
    }

    fn pass_all(&self, range: &KeyRange, walk: &mut Walk<'_, '_>) -> Result<(), StateError> {
        let (start, end) = range.bounds();
        let mut overlay = Overlay::new(self.layers, self.table, start, end, self.reverse);
        let mut pass = |removed: u64, item: Option<(&[u8], &Row)>| {
            walk.removed_below = removed;
            // First visit the overlay rows that precede this key. Then visit this row, unless the overlay replaces or
            // deletes it.
            if !overlay.pass_before(item.map(|(key, _)| key), walk) {
                return false;
            }
            match item {
                Some((key, row)) => walk.pass(key, overlay.take(key).unwrap_or(Some(row))),
                None => {
                    walk.record_gap(None);
                    false
                }
            }
        };
        (self.stored)(range, &mut pass)
    }
}

/// State of a scan as it moves from one gap to the next.
struct Walk<'a, 'v> {
    scan: &'a Scan<'a>,
    visit: &'v mut dyn FnMut(&[u8], &Row) -> bool,
    /// The key range from the last visited row to the next gap.
    rest: KeyRange,
    /// Whether a gap directly precedes `rest`, and whether a gap directly follows it.
    gap_before: bool,
    gap_after: bool,
    rows: usize,
    /// Tombstones skipped since the last row: the count in the layers, and an estimate for the backend.
    removed: u64,
    removed_below: u64,
    /// Whether the visitor has stopped the scan.
    stopped: bool,
}

impl Walk<'_, '_> {
    /// Visits a row, or counts a tombstone. Returns false if the visitor stops the scan.
    fn pass(&mut self, key: &[u8], row: Option<&Row>) -> bool {
        let Some(row) = row else {
            self.removed += 1;
            return true;
        };
        self.record_gap(Some(key));
        self.stopped = !(self.visit)(key, row);
        self.rows += 1;
        if !self.stopped && self.rows < STATE_SCAN_RECORDED_ROWS {
            self.rest.start_after(key, self.scan.reverse);
        }
        !self.stopped
    }

    /// Records the range from the last row to `until` (or to the end) as a gap, if it contains enough tombstones or
    /// extends an existing gap.
    fn record_gap(&mut self, until: Option<&[u8]>) {
        let removed = std::mem::take(&mut self.removed) + self.removed_below;
        let grows = std::mem::take(&mut self.gap_before) || (until.is_none() && self.gap_after);
        let removed_min = if grows { 1 } else { STATE_GAP_ROWS_MIN };
        if removed < removed_min || self.rows >= STATE_SCAN_RECORDED_ROWS {
            return;
        }
        let mut range = self.rest.clone();
        if let Some(until) = until {
            range.end_before(until, self.scan.reverse);
        }
        (self.scan.record_gap)(range, removed);
    }
}

/// A merged iterator over the in-memory layers, in scan order.
struct Overlay<'a> {
    ranges: [Option<Range<'a>>; 2],
    /// The next item of each range.
    heads: [Option<Item<'a>>; 2],
    reverse: bool,
}

impl<'a> Overlay<'a> {
    /// Creates an overlay from `layers`, which are ordered newest first.
    fn new(
        layers: &'a [Option<Ordered<'a>>; 2],
        table: TableId,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
    ) -> Self {
        let range = |layer: &'a Option<Ordered<'a>>| Some(layer.as_ref()?.range(table, start, end, reverse));
        let mut overlay = Overlay {
            ranges: layers.each_ref().map(range),
            heads: [None, None],
            reverse,
        };
        overlay.advance(0);
        overlay.advance(1);
        overlay
    }

    fn advance(&mut self, layer: usize) {
        self.heads[layer] = self.ranges[layer].as_mut().and_then(Iterator::next);
    }

    fn compare(&self, one: &[u8], other: &[u8]) -> Ordering {
        if self.reverse { other.cmp(one) } else { one.cmp(other) }
    }

    /// Returns the next item. If both layers contain the key, the newer layer wins.
    fn next(&mut self) -> Option<Item<'a>> {
        let order = match self.heads {
            [Some((upper, _)), Some((lower, _))] => self.compare(upper, lower),
            [Some(_), None] => Ordering::Less,
            [None, _] => Ordering::Greater,
        };
        let item = if order == Ordering::Greater {
            self.heads[1]
        } else {
            self.heads[0]
        };
        if order != Ordering::Greater {
            self.advance(0);
        }
        if order != Ordering::Less {
            self.advance(1);
        }
        item
    }

    fn peek(&self) -> Option<&'a [u8]> {
        match self.heads {
            [Some((upper, _)), Some((lower, _))] if self.compare(lower, upper) == Ordering::Less => Some(lower),
            [Some((upper, _)), _] => Some(upper),
            [None, lower] => lower.map(|(key, _)| key),
        }
    }

    /// Visits the items before `key`, or all remaining items if `key` is `None`. Returns false if the visitor stops the
    /// scan.
    fn pass_before(&mut self, key: Option<&[u8]>, walk: &mut Walk<'_, '_>) -> bool {
        while let Some(head) = self.peek() {
            if key.is_some_and(|key| self.compare(head, key) != Ordering::Less) {
                return true;
            }
            if let Some((key, row)) = self.next()
                && !walk.pass(key, row)
            {
                return false;
            }
        }
        true
    }

    /// Consumes and returns the overlay's entry for `key`, if there is one. All earlier keys must already have been
    /// consumed.
    fn take(&mut self, key: &[u8]) -> Option<Option<&'a Row>> {
        if self.peek()? != key {
            return None;
        }
        self.next().map(|(_, row)| row)
    }
}

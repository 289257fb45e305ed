use std::collections::{BTreeMap, btree_map};
use std::ops::Bound;

use machine::{Row, RowHash, TableId};
use parking_lot::{RecursiveRwLock, RecursiveRwLockReadGuard, RecursiveRwLockWriteGuard};

use super::Size;
use super::arena::Arena;
use super::backend::Write;
use super::gaps::KeyRange;
use super::key::{FullKey, HashedKey, StoredKey, TABLE_BYTES, parts};
use crate::limits::{STATE_MERGE_RATIO, STATE_ROW_OVERHEAD_BYTES};

/// The number of key parts by which rows are sorted before whole keys are compared.
const SORT_ROUNDS: usize = 4;

/// A row with its hash, which is needed when the row is replaced.
pub(super) type Hashed = (Row, RowHash);

/// The hash and the size of a replaced row.
pub(super) type Replaced = (RowHash, Size);

pub(super) fn replaced(full_key: &[u8], (row, hash): &Hashed) -> Replaced {
    let (table, key) = parts(full_key);
    (*hash, Size::of(table, key, row))
}

/// Full keys and rows, in the order in which each key was first written. `None` is a deleted row.
type Entries = Vec<(StoredKey, Option<Hashed>)>;

/// The last row that was written under each key between two checkpoints.
///
/// Apply accesses single rows by their position. The key order is computed lazily, when a scan or a checkpoint needs
/// it.
#[derive(Default)]
pub(super) struct Layer {
    rows: Entries,
    bytes: usize,
    /// The storage for documents and long keys.
    packed: Arena,
    /// A scan's visitor may read this layer again. With a plain lock, it would deadlock with a waiting writer.
    order: RecursiveRwLock<Order>,
    /// Held while the order is updated. A second writer would otherwise wait for the whole scan of the first.
    sorting: parking_lot::Mutex<()>,
    /// The sorted ids of the tables that have a row in this layer.
    tables: Vec<TableId>,
}

/// The positions of a layer's rows, sorted by key.
#[derive(Default)]
struct Order {
    /// The sorted positions of the rows that existed at the last merge.
    early: Vec<usize>,
    /// The positions of the rows that were added since then, by full key.
    late: BTreeMap<StoredKey, usize>,
}

/// A view of a layer's rows in key order.
pub(super) struct Ordered<'a> {
    layer: &'a Layer,
    order: RecursiveRwLockReadGuard<'a, Order>,
}

impl Layer {
    /// Returns whether the row at the given position has the key `full_key`.
    pub(super) fn has(&self, position: u32, full_key: &HashedKey) -> bool {
        let found = self.rows.get(position as usize);
        found.is_some_and(|(stored, _)| **stored == **full_key)
    }

    /// Returns the row at a position, or `None` if it is deleted.
    pub(super) fn row(&self, position: u32) -> Option<&Hashed> {
        self.rows.get(position as usize)?.1.as_ref()
    }

    /// Returns the full key at a position.
    pub(super) fn key(&self, position: usize) -> Option<&[u8]> {
        key_at(&self.rows, position)
    }

    /// Finds a key by its order, which is slower than the index of [`Rows`](super::rows::Rows).
    pub(super) fn position_of(&self, table: TableId, key: &[u8]) -> Option<u32> {
        let ordered = self.ordered_if_has(table)?;
        let position = ordered.range(table, key, None, false).positions.next()?;
        (parts(self.key(position)?).1 == key).then_some(position as u32)
    }

    /// Returns a layer with the first `count` keys of `range` in scan order, and the next key, if there is one. `row_at`
    /// provides the row for each position, or omits it.
    pub(super) fn excerpt(
        &self,
        table: TableId,
        range: &KeyRange,
        reverse: bool,
        count: usize,
        row_at: impl Fn(u32) -> Option<Option<Hashed>>,
    ) -> (Layer, Option<Vec<u8>>) {
        let mut excerpt = Layer::default();
        let Some(ordered) = self.ordered_if_has(table) else {
            return (excerpt, None);
        };
        let (start, end) = range.bounds();
        let mut positions = ordered.range(table, start, end, reverse).positions;
        let copy = |position: usize| Some((self.rows.get(position)?.0.clone(), row_at(position as u32)?));
        excerpt.rows.extend(positions.by_ref().take(count).filter_map(copy));
        if reverse {
            excerpt.rows.reverse();
        }
        excerpt.order.get_mut().early.extend(0..excerpt.rows.len());
        excerpt.tables.push(table);
        let next_key = positions.next().and_then(|position| self.key(position));
        (excerpt, next_key.map(|full_key| parts(full_key).1.to_vec()))
    }

    /// Adds a row for a key that is not yet in this layer, and returns its position.
    pub(super) fn push(&mut self, full_key: &HashedKey, row: Option<Hashed>) -> u32 {
        self.bytes += cost(full_key, row.as_ref());
        let (table, _) = parts(full_key);
        if let Err(position) = self.tables.binary_search(&table) {
            self.tables.insert(position, table);
        }
        let key = StoredKey::new(full_key, |full_key| self.packed.copy(full_key, self.bytes));
        let row = packed(&mut self.packed, row, self.bytes);
        self.rows.push((key, row));
        (self.rows.len() - 1) as u32
    }

    /// Replaces the row at its key's position, and describes the previous row.
    pub(super) fn replace(&mut self, position: u32, full_key: &HashedKey, row: Option<Hashed>) -> Option<Replaced> {
        let (_, slot) = self.rows.get_mut(position as usize)?;
        self.bytes += cost(full_key, row.as_ref());
        self.bytes -= cost(full_key, slot.as_ref());
        let before = std::mem::replace(slot, packed(&mut self.packed, row, self.bytes));
        before.map(|before| replaced(full_key, &before))
    }

    /// Removes all rows, but retains the allocations for reuse.
    pub(super) fn cleared(mut self) -> Layer {
        self.rows.clear();
        self.packed.clear();
        self.tables.clear();
        self.bytes = 0;
        *self.order.get_mut() = Order::default();
        self
    }

    /// Releases the memory that this layer has inherited from a larger one and has not needed. `next` receives the later writes.
    pub(super) fn release_unused(&mut self, next: &mut Layer) {
        self.packed.pass_unused_to(&mut next.packed);
        self.rows.shrink_to(2 * self.rows.len());
    }

    /// Returns the size of the current rows, with a fixed overhead for each.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the memory that the layer uses once it has been sorted, including overwritten documents and unused capacity.
    pub(super) fn memory_bytes(&self) -> usize {
        let rows = self.rows.capacity() * size_of::<(StoredKey, Option<Hashed>)>();
        rows + self.rows.len() * size_of::<usize>() + self.packed.memory_bytes(self.bytes)
    }

    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    /// Returns all writes, ordered by table and key.
    pub(super) fn writes(&self) -> Vec<Write> {
        let ordered = self.ordered();
        let positions = Positions::new(&self.rows, &ordered.order, None, None, false);
        let mut keys = Arena::default();
        positions
            .filter_map(|position| self.rows.get(position))
            .map(|(full_key, row)| {
                let (table, key) = parts(full_key);
                let row = row.as_ref().map(|(row, _)| row.clone());
                (table, keys.copy(key, self.bytes), row)
            })
            .collect()
    }

    /// Returns the rows in key order, or `None` if the layer has no row of `table`. A scan of a table that is rarely
    /// written therefore neither sorts the other tables' rows nor waits for a checkpoint that sorts them.
    pub(super) fn ordered_if_has(&self, table: TableId) -> Option<Ordered<'_>> {
        self.tables.binary_search(&table).is_ok().then(|| self.ordered())
    }

    fn ordered(&self) -> Ordered<'_> {
        let complete = || Some(self.order.read()).filter(|order| order.known() == self.rows.len());
        if let Some(order) = complete() {
            return Ordered { layer: self, order };
        }
        let _sorting = self.sorting.lock();
        if let Some(order) = complete() {
            return Ordered { layer: self, order };
        }
        let mut order = self.order.write();
        order.update(&self.rows);
        Ordered {
            layer: self,
            order: RecursiveRwLockWriteGuard::downgrade(order),
        }
    }
}

/// Returns the row with its document copied into the layer's storage.
fn packed(packed: &mut Arena, row: Option<Hashed>, wanted: usize) -> Option<Hashed> {
    row.map(|(row, hash)| {
        let document = packed.copy(&row.document, wanted);
        (Row { document, ..row }, hash)
    })
}

impl Order {
    /// Returns the number of rows that are ordered. They are always the first rows of the layer.
    fn known(&self) -> usize {
        self.early.len() + self.late.len()
    }

    /// Adds the rows that were written since the last call to the order.
    fn update(&mut self, rows: &Entries) {
        let known = self.known();
        // Scans wait for this update, and the apply loop may wait for the scans, so the update must be fast. Many new
        // rows are sorted and merged, which avoids an allocation per row, but copies all positions.
        if rows.len() - known > (known / STATE_MERGE_RATIO).max(1) {
            let added = in_order(rows, self.early.len());
            merge(rows, &mut self.early, &added);
            self.late.clear();
        } else {
            let late = rows.iter().enumerate().skip(known);
            self.late
                .extend(late.map(|(position, (full_key, _))| (full_key.clone(), position)));
        }
    }
}

/// Returns the positions from `from` on, sorted by key.
fn in_order(rows: &Entries, from: usize) -> Vec<usize> {
    let mut positions: Vec<_> = (from..rows.len()).map(|position| (0, position)).collect();
    sort(rows, &mut positions, SORT_ROUNDS);
    positions.into_iter().map(|(_, position)| position).collect()
}

/// Sorts positions by key.
///
/// The keys are scattered in memory, and most share a prefix. Each round therefore copies and compares the 16 bytes after the common
/// prefix, and leaves ties to the next round.
fn sort(rows: &Entries, positions: &mut [(u128, usize)], rounds: usize) {
    let key = |position| key_at(rows, position).unwrap_or_default();
    if rounds == 0 || positions.len() < 8 {
        return positions.sort_by_key(|(_, position)| key(*position));
    }
    let mut common = key(positions[0].1);
    for (_, position) in &*positions {
        common = &common[..common_prefix_len(common, key(*position))];
    }
    for (prefix, position) in &mut *positions {
        *prefix = sort_prefix(key(*position), common.len());
    }
    // The stable sort takes advantage of ascending runs, which bulk writes produce.
    positions.sort_by_key(|(prefix, _)| *prefix);
    for ties in positions
        .chunk_by_mut(|one, next| one.0 == next.0)
        .filter(|ties| ties.len() > 1)
    {
        sort(rows, ties, rounds - 1);
    }
}

/// Merges two lists of positions that are sorted by key, from the end. It compares few keys if the added ones are close together.
fn merge(rows: &Entries, merged: &mut Vec<usize>, added: &[usize]) {
    let (mut rest, mut distance) = (merged.len(), 0);
    merged.resize(rest + added.len(), 0);
    for (earlier, position) in added.iter().enumerate().rev() {
        let key = key_at(rows, *position);
        let is_before = |other: &usize| key_at(rows, *other) < key;
        // Most comparisons miss the CPU's cache, so the exponential search starts at the recent distance between added keys.
        let (mut end, mut step) = (rest, distance + 1);
        while end >= step && !is_before(&merged[end - step]) {
            (end, step) = (end - step, step * 2);
        }
        let start = (end + 1).saturating_sub(step);
        let count = start + merged[start..end].partition_point(is_before);
        merged.copy_within(count..rest, count + earlier + 1);
        merged[count + earlier] = *position;
        (rest, distance) = (count, (3 * distance + rest - count) / 4);
    }
}

fn key_at(rows: &Entries, position: usize) -> Option<&[u8]> {
    rows.get(position).map(|(full_key, _)| &**full_key)
}

/// Returns the length of the common prefix.
fn common_prefix_len(one: &[u8], other: &[u8]) -> usize {
    one.iter().zip(other).take_while(|(one, other)| one == other).count()
}

/// Returns 16 bytes of the key from `at` on, zero-padded, as a number. The numbers sort like the keys, but keys that
/// differ only in later bytes or in trailing zeros compare as equal.
fn sort_prefix(full_key: &[u8], at: usize) -> u128 {
    let mut sixteen = [0; 16];
    let rest = full_key.get(at..).unwrap_or_default();
    let rest = &rest[..rest.len().min(sixteen.len())];
    sixteen[..rest.len()].copy_from_slice(rest);
    u128::from_be_bytes(sixteen)
}

impl Ordered<'_> {
    /// Returns a table's rows in key order, or in descending order if `reverse` is set. `start` is inclusive and `end`
    /// is exclusive. Without `end`, the range extends to the end of the table.
    pub(super) fn range(&self, table: TableId, start: &[u8], end: Option<&[u8]>, reverse: bool) -> Range<'_> {
        let start = FullKey::new(table, start);
        let end = match (end, table.0.checked_add(1)) {
            (Some(end), _) => Some(FullKey::new(table, end)),
            (None, Some(next)) => Some(FullKey::new(TableId(next), &[])),
            (None, None) => None,
        };
        let rows = &self.layer.rows;
        let positions = Positions::new(rows, &self.order, Some(&start), end.as_deref(), reverse);
        Range { rows, positions }
    }
}

/// An iterator over a key range of a layer. It yields each key, without its table id, and its row.
pub(super) struct Range<'a> {
    rows: &'a Entries,
    positions: Positions<'a>,
}

/// A key and its row, or `None` if the row is deleted.
pub(super) type Item<'a> = (&'a [u8], Option<&'a Row>);

impl<'a> Iterator for Range<'a> {
    type Item = Item<'a>;

    // This is called for every row of a scan.
    #[inline]
    fn next(&mut self) -> Option<Item<'a>> {
        let (full_key, row) = self.rows.get(self.positions.next()?)?;
        Some((parts(full_key).1, row.as_ref().map(|(row, _)| row)))
    }
}

/// An iterator over row positions in key order, which merges the two parts of an [`Order`].
struct Positions<'a> {
    rows: &'a Entries,
    early: &'a [usize],
    late: btree_map::Range<'a, StoredKey, usize>,
    /// The next position from `late`.
    next_late: Option<usize>,
    reverse: bool,
}

impl<'a> Positions<'a> {
    /// `start` and `end` are full keys. `None` means unbounded.
    fn new(rows: &'a Entries, order: &'a Order, start: Option<&[u8]>, end: Option<&[u8]>, reverse: bool) -> Self {
        let before = |bound: &[u8]| {
            order
                .early
                .partition_point(|position| key_at(rows, *position) < Some(bound))
        };
        let (from, until) = (start.map_or(0, before), end.map_or(order.early.len(), before));
        let start = start.map_or(Bound::Unbounded, Bound::Included);
        let end = end.map_or(Bound::Unbounded, Bound::Excluded);
        let mut positions = Positions {
            rows,
            early: order.early.get(from..until).unwrap_or_default(),
            late: order.late.range::<[u8], _>((start, end)),
            next_late: None,
            reverse,
        };
        positions.advance_late();
        positions
    }

    fn advance_late(&mut self) {
        let next = if self.reverse {
            self.late.next_back()
        } else {
            self.late.next()
        };
        self.next_late = next.map(|(_, position)| *position);
    }
}

impl Iterator for Positions<'_> {
    type Item = usize;

    fn next(&mut self) -> Option<usize> {
        let split = if self.reverse {
            self.early.split_last()
        } else {
            self.early.split_first()
        };
        let Some((early, rest)) = split else {
            let late = self.next_late?;
            self.advance_late();
            return Some(late);
        };
        if let Some(late) = self.next_late {
            let order = key_at(self.rows, late).cmp(&key_at(self.rows, *early));
            let late_is_next = if self.reverse { order.is_gt() } else { order.is_lt() };
            if late_is_next {
                self.advance_late();
                return Some(late);
            }
        }
        self.early = rest;
        Some(*early)
    }
}

fn cost(full_key: &[u8], row: Option<&Hashed>) -> usize {
    STATE_ROW_OVERHEAD_BYTES + full_key.len() - TABLE_BYTES + row.map_or(0, |(row, _)| row.document.len())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use machine::Shape;

    use super::*;

    fn set(layer: &mut Layer, table: u32, key: &[u8], row: Option<Row>) {
        let table = TableId(table);
        let row = row.map(|row| (row.clone(), RowHash::of(table, key, &row)));
        let full_key = HashedKey::new(table, key);
        match (0..layer.len() as u32).find(|position| layer.has(*position, &full_key)) {
            Some(position) => drop(layer.replace(position, &full_key, row)),
            None => drop(layer.push(&full_key, row)),
        }
    }

    fn keys(layer: &Layer, start: &[u8], end: Option<&[u8]>) -> Vec<Vec<u8>> {
        let ordered = layer.ordered();
        let forwards: Vec<Vec<u8>> = ordered
            .range(TableId(1), start, end, false)
            .map(|(key, _)| key.to_vec())
            .collect();
        let mut backwards: Vec<Vec<u8>> = ordered
            .range(TableId(1), start, end, true)
            .map(|(key, _)| key.to_vec())
            .collect();
        backwards.reverse();
        assert_eq!(forwards, backwards);
        forwards
    }

    #[test]
    fn scan_sees_writes_after_previous_scan() {
        let mut layer = Layer::default();
        set(&mut layer, 1, b"m", None);
        set(&mut layer, 0, b"z", None);
        set(&mut layer, 2, b"a", None);
        assert_eq!(keys(&layer, b"", None), [b"m"]);
        let row = Row {
            shape: Shape(1),
            document: Bytes::from_static(b"document"),
        };
        set(&mut layer, 1, b"a", Some(row.clone()));
        set(&mut layer, 1, b"z", None);
        set(&mut layer, 1, b"m", Some(row.clone()));
        assert_eq!(keys(&layer, b"", None), [b"a", b"m", b"z"]);
        assert_eq!(keys(&layer, b"b", Some(b"z")), [b"m"]);
        assert_eq!(layer.row(0).map(|(row, _)| row), Some(&row));
        assert_eq!(layer.len(), 5);
        let order: Vec<u32> = layer.writes().iter().map(|(table, _, _)| table.0).collect();
        assert_eq!(order, [0, 1, 1, 1, 2]);
        let bytes = layer.bytes();
        set(&mut layer, 1, b"a", None);
        assert_eq!(layer.bytes(), bytes - b"document".len());
    }

    #[test]
    fn keys_of_varying_length_are_ordered() {
        let mut layer = Layer::default();
        let mut expected: std::collections::BTreeSet<Vec<u8>> = std::collections::BTreeSet::new();
        // Large and small rounds exercise both ways of updating the order. The keys include prefixes of other keys and
        // trailing zeros.
        for (from, until) in [(0_u32, 3000), (3000, 3010), (3010, 3200), (3200, 3205), (3205, 9000)] {
            for number in from..until {
                let scattered = number.wrapping_mul(2_654_435_761);
                let mut key = format!("account/{}", scattered % 500).into_bytes();
                key.resize(key.len() + (scattered >> 8) as usize % 24, (scattered >> 16) as u8 % 2);
                set(&mut layer, 1, &key, None);
                expected.insert(key);
            }
            let expected: Vec<Vec<u8>> = expected.iter().cloned().collect();
            assert_eq!(keys(&layer, b"", None), expected);
            let written: Vec<Vec<u8>> = layer.writes().iter().map(|(_, key, _)| key.to_vec()).collect();
            assert_eq!(written, expected);
        }
    }

    #[test]
    fn few_new_rows_are_not_merged() {
        let mut layer = Layer::default();
        let mut add = |numbers: std::ops::Range<usize>| {
            numbers.for_each(|number| set(&mut layer, 1, &number.to_le_bytes(), None));
            assert!(keys(&layer, b"", None).is_sorted());
            layer.order.read().late.len()
        };
        assert_eq!(add(0..STATE_MERGE_RATIO), 0);
        assert_eq!(add(1000..1001), 1);
        assert_eq!(add(2000..2002), 0);
    }

    #[test]
    fn scan_of_other_table_does_not_sort() {
        let mut layer = Layer::default();
        set(&mut layer, 3, b"a", None);
        set(&mut layer, 1, b"b", None);
        assert!(layer.ordered_if_has(TableId(2)).is_none());
        assert_eq!(layer.order.read().known(), 0);
        assert!(
            [1, 3]
                .iter()
                .all(|table| layer.ordered_if_has(TableId(*table)).is_some())
        );
        assert!(layer.cleared().ordered_if_has(TableId(1)).is_none());
    }

    #[test]
    fn nested_scan_does_not_deadlock() {
        let mut layer = Layer::default();
        set(&mut layer, 1, b"a", None);
        let outer = layer.ordered();
        assert_eq!(keys(&layer, b"", None), [b"a"]);
        assert_eq!(outer.range(TableId(1), b"", None, false).count(), 1);
    }
}

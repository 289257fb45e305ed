//! A buffer for the writes and events of one command. They reach the state only if the call succeeds.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};

use bytes::Bytes;

use crate::{Row, StateError, TableId};

/// The maximum number of writes stored in a sorted vector, which is fastest for small commands. Beyond this, writes
/// move to a map so that insertion stays cheap.
const SMALL_WRITES_MAX: usize = 8;

/// The maximum capacity, in bytes, that a buffer retains between commands. It covers nearly all commands, and releases
/// the memory of an occasional large one.
const RETAINED_BYTES_MAX: usize = 64 << 10;

/// The writes and events of one command. The buffers are reused for the next command to avoid allocations.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    pub(crate) writes: Writes,
    pub(crate) events: Events,
    /// The total size of the writes and events so far.
    pub(crate) bytes: usize,
    /// The total size of the remainders, and of the rows that they belong to. A small write can retain a large value.
    pub(crate) remainder_bytes: usize,
    /// Whether the call drew from the generator that has no secret.
    pub(crate) has_predictable_numbers: bool,
}

impl Effects {
    /// Empties the buffers for reuse by the next command.
    pub(crate) fn cleared(mut self) -> Effects {
        (self.bytes, self.remainder_bytes) = (0, 0);
        self.has_predictable_numbers = false;
        self.writes.clear();
        self.events.clear();
        self
    }
}

/// The latest write to each key.
///
/// Invariant: at least one of `few` and `many` is empty.
#[derive(Debug, Default)]
pub(crate) struct Writes {
    /// Writes sorted by table and key, until they overflow into `many`.
    few: Vec<Write>,
    /// The concatenated keys of `few`, in insertion order.
    keys: Vec<u8>,
    many: BTreeMap<TableId, BTreeMap<Bytes, Option<Row>>>,
}

#[derive(Debug)]
struct Write {
    table: TableId,
    /// The range of the key in [`Writes::keys`].
    key: Range<usize>,
    /// The new row, or `None` for a deletion.
    row: Option<Row>,
}

impl Writes {
    /// Returns the buffered write to a key, if any.
    pub(crate) fn get(&self, table: TableId, key: &[u8]) -> Option<&Option<Row>> {
        if !self.many.is_empty() {
            return self.many.get(&table)?.get(key);
        }
        let at = self.find(table, key).ok()?;
        Some(&self.few[at].row)
    }

    pub(crate) fn insert(&mut self, table: TableId, key: &[u8], row: Option<Row>) {
        if self.many.is_empty() {
            match self.find(table, key) {
                Ok(at) => {
                    self.few[at].row = row;
                    return;
                }
                Err(at) if self.few.len() < SMALL_WRITES_MAX => {
                    let start = self.keys.len();
                    self.keys.extend_from_slice(key);
                    let key = start..self.keys.len();
                    self.few.insert(at, Write { table, key, row });
                    return;
                }
                Err(_) => self.spill_to_map(),
            }
        }
        let rows = self.many.entry(table).or_default();
        rows.insert(Bytes::copy_from_slice(key), row);
    }

    /// Returns the writes to `table` with keys at or after `start`, in key order.
    pub(crate) fn from<'w>(
        &'w self,
        table: TableId,
        start: &'w [u8],
    ) -> impl Iterator<Item = (&'w [u8], &'w Option<Row>)> {
        // At least one of `few` and `many` is empty, so chaining them preserves the order.
        let few = self.few.iter().filter(move |write| write.table == table);
        let few = few.map(|write| (&self.keys[write.key.clone()], &write.row));
        let many = self.many.get(&table).map(|rows| {
            let range = rows.range::<[u8], _>((Bound::Included(start), Bound::Unbounded));
            range.map(|(key, row)| (&**key, row))
        });
        few.filter(move |(key, _)| *key >= start)
            .chain(many.into_iter().flatten())
    }

    /// Returns whether all writes go to one of `tables`. Conservatively returns `false` once the writes have overflowed
    /// into the map.
    #[inline]
    pub(crate) fn are_in(&self, tables: &[TableId]) -> bool {
        self.many.is_empty() && self.few.iter().all(|write| tables.contains(&write.table))
    }

    /// Returns the written tables, possibly with duplicates.
    pub(crate) fn tables(&self) -> impl Iterator<Item = TableId> {
        self.few
            .iter()
            .map(|write| write.table)
            .chain(self.many.keys().copied())
    }

    /// Returns all writes, ordered by table and key.
    pub(crate) fn all(&self) -> impl Iterator<Item = (TableId, &[u8], &Option<Row>)> {
        let few = self.few.iter();
        let few = few.map(|write| (write.table, &self.keys[write.key.clone()], &write.row));
        let many = self
            .many
            .iter()
            .flat_map(|(table, rows)| rows.iter().map(|(key, row)| (*table, &**key, row)));
        few.chain(many)
    }

    /// Drains the writes into `take`, ordered by table and key. Stops at the first error.
    pub(crate) fn take(
        &mut self,
        mut take: impl FnMut(TableId, &[u8], Option<Row>) -> Result<(), StateError>,
    ) -> Result<(), StateError> {
        for write in self.few.drain(..) {
            take(write.table, &self.keys[write.key], write.row)?;
        }
        // Even an empty map takes time to consume, and most commands do not use it.
        if self.many.is_empty() {
            return Ok(());
        }
        for (table, rows) in std::mem::take(&mut self.many) {
            for (key, row) in rows {
                take(table, &key, row)?;
            }
        }
        Ok(())
    }

    /// Returns the position of a key in `few`, or the position at which to insert it.
    fn find(&self, table: TableId, key: &[u8]) -> Result<usize, usize> {
        self.few.binary_search_by(|write| {
            let order = write.table.cmp(&table);
            order.then_with(|| self.keys[write.key.clone()].cmp(key))
        })
    }

    fn spill_to_map(&mut self) {
        for write in self.few.drain(..) {
            let rows = self.many.entry(write.table).or_default();
            rows.insert(Bytes::copy_from_slice(&self.keys[write.key]), write.row);
        }
        self.keys.clear();
    }

    fn clear(&mut self) {
        self.few.clear();
        if !self.many.is_empty() {
            self.many.clear();
        }
        self.keys.clear();
        self.keys.shrink_to(RETAINED_BYTES_MAX);
    }
}

/// Events in the order in which they were emitted.
#[derive(Debug, Default)]
pub(crate) struct Events {
    events: Vec<Emitted>,
    /// The concatenated keys and values.
    bytes: Vec<u8>,
}

#[derive(Debug)]
struct Emitted {
    stream: usize,
    key_bytes: Option<usize>,
    value_bytes: usize,
}

/// An event as emitted by a command: an optional key, and a value.
pub(crate) type EventData<'e> = (Option<&'e [u8]>, &'e [u8]);

impl Events {
    /// Appends an event. `stream` is the stream's position in the manifest.
    pub(crate) fn push(&mut self, stream: usize, key: Option<&[u8]>, value: &[u8]) {
        self.bytes.extend_from_slice(key.unwrap_or_default());
        self.bytes.extend_from_slice(value);
        self.events.push(Emitted {
            stream,
            key_bytes: key.map(<[u8]>::len),
            value_bytes: value.len(),
        });
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    /// Returns all events, each with the position of its stream in the manifest.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (usize, EventData<'_>)> {
        let mut rest = &self.bytes[..];
        self.events.iter().map(move |event| {
            let (key, remaining) = rest.split_at(event.key_bytes.unwrap_or(0));
            let (value, remaining) = remaining.split_at(event.value_bytes);
            rest = remaining;
            (event.stream, (event.key_bytes.map(|_| key), value))
        })
    }

    fn clear(&mut self) {
        self.events.clear();
        self.events.shrink_to(RETAINED_BYTES_MAX / size_of::<Emitted>());
        self.bytes.clear();
        self.bytes.shrink_to(RETAINED_BYTES_MAX);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Shape;

    type Naive = BTreeMap<(TableId, Vec<u8>), Option<Row>>;

    fn step() -> impl Strategy<Value = (TableId, Vec<u8>, Option<Row>)> {
        let key = proptest::collection::vec(0_u8..3, 1..4);
        (0_u32..3, key, proptest::option::of(any::<u8>())).prop_map(|(table, key, document)| {
            let row = document.map(|byte| Row {
                shape: Shape(1),
                document: Bytes::from(vec![byte]),
            });
            (TableId(table), key, row)
        })
    }

    fn check(writes: &mut Writes, steps: &[(TableId, Vec<u8>, Option<Row>)]) {
        let mut naive = Naive::new();
        for (table, key, row) in steps {
            writes.insert(*table, key, row.clone());
            naive.insert((*table, key.clone()), row.clone());
        }
        for (table, key, _) in steps {
            assert_eq!(writes.get(*table, key), naive.get(&(*table, key.clone())));
            assert_eq!(writes.get(TableId(9), key), None);
            let from: Vec<_> = writes
                .from(*table, key)
                .map(|(key, row)| (key.to_vec(), row.clone()))
                .collect();
            let expected = naive.range((*table, key.clone())..).filter(|((id, _), _)| id == table);
            let expected: Vec<_> = expected.map(|((_, key), row)| (key.clone(), row.clone())).collect();
            assert_eq!(from, expected);
        }
        let all: Naive = writes
            .all()
            .map(|(table, key, row)| ((table, key.to_vec()), row.clone()))
            .collect();
        assert_eq!(all, naive);
        let mut taken = Vec::new();
        let done = writes.take(|table, key, row| {
            taken.push(((table, key.to_vec()), row));
            Ok(())
        });
        assert_eq!(done, Ok(()));
        assert_eq!(taken, naive.into_iter().collect::<Vec<_>>());
    }

    proptest! {
        #[test]
        fn writes_match_reference_map(
            first in proptest::collection::vec(step(), 0..30),
            second in proptest::collection::vec(step(), 0..12),
        ) {
            let mut effects = Effects::default();
            check(&mut effects.writes, &first);
            effects = effects.cleared();
            check(&mut effects.writes, &second);
        }
    }

    #[test]
    fn events_preserve_order_and_are_cleared() {
        let mut effects = Effects::default();
        effects.events.push(1, Some(b"k"), b"one");
        effects.events.push(0, None, b"");
        effects.events.push(1, Some(b""), b"three");
        let events: Vec<_> = effects.events.iter().collect();
        let expected: [(usize, EventData<'_>); 3] =
            [(1, (Some(b"k"), b"one")), (0, (None, b"")), (1, (Some(b""), b"three"))];
        assert_eq!(events, expected);
        effects.writes.insert(TableId(1), b"k", None);
        let effects = effects.cleared();
        assert_eq!((effects.events.iter().count(), effects.bytes), (0, 0));
        assert_eq!(effects.writes.get(TableId(1), b"k"), None);
    }
}

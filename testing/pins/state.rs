//! An in-memory state with a hash of everything that it stores.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use super::tape::{Hash, hash};
use crate::log::codec::{Codec, put_bytes};
use crate::{EventView, Offset, Row, StateError, StateRead, StateTxn, TableId};

#[derive(Default)]
pub(super) struct State {
    tables: BTreeMap<TableId, BTreeMap<Vec<u8>, (Row, u64)>>,
    /// The sum of the hashes of all rows. Unlike the digest, it includes the catalog and the other system rows.
    rows_sum: u64,
    /// The events and batches of the current entry, by stream.
    appended: BTreeMap<String, Vec<u8>>,
}

impl State {
    /// Returns a hash of all rows, and of the records that were appended since the last call.
    pub(super) fn take_hash(&mut self) -> Hash {
        let mut bytes = self.rows_sum.to_bytes();
        for (stream, records) in std::mem::take(&mut self.appended) {
            stream.encode(&mut bytes);
            put_bytes(&records, &mut bytes);
        }
        hash(&bytes)
    }

    fn forget(&mut self, previous: Option<(Row, u64)>) {
        self.rows_sum = self.rows_sum.wrapping_sub(previous.map_or(0, |(_, hash)| hash));
    }
}

impl StateRead for State {
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Row>, StateError> {
        let found = self.tables.get(&table).and_then(|rows| rows.get(key));
        Ok(found.map(|(row, _)| row.clone()))
    }

    fn scan(
        &self,
        table: TableId,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &Row) -> bool,
    ) -> Result<(), StateError> {
        let Some(rows) = self.tables.get(&table).filter(|_| end.is_none_or(|end| start < end)) else {
            return Ok(());
        };
        let mut range = rows.range::<[u8], _>((Bound::Included(start), end.map_or(Bound::Unbounded, Bound::Excluded)));
        while let Some((key, (row, _))) = if reverse { range.next_back() } else { range.next() } {
            if !visit(key, row) {
                break;
            }
        }
        Ok(())
    }
}

impl StateTxn for State {
    fn put(&mut self, table: TableId, key: &[u8], row: Row) {
        let mut bytes = (table, row.shape).to_bytes();
        put_bytes(key, &mut bytes);
        bytes.extend_from_slice(&row.document);
        let hash = xxh3_64(&bytes);
        self.rows_sum = self.rows_sum.wrapping_add(hash);
        let previous = self.tables.entry(table).or_default().insert(key.to_vec(), (row, hash));
        self.forget(previous);
    }

    fn delete(&mut self, table: TableId, key: &[u8]) {
        let previous = self.tables.get_mut(&table).and_then(|rows| rows.remove(key));
        self.forget(previous);
    }

    fn emit(&mut self, stream: &str, event: EventView<'_>) {
        let records = self.appended.entry(stream.to_owned()).or_default();
        let event = event.to_event();
        ((event.offset, event.time), (event.version, (event.key, event.value))).encode(records);
    }

    fn emit_batch(&mut self, stream: &str, base: Offset, batch: Bytes) {
        (base, batch).encode(self.appended.entry(stream.to_owned()).or_default());
    }
}

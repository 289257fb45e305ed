//! A wrapper around an entry's transaction that notices every write to a tracked row or to its expiry time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use super::{image_of, load_remainders};
use crate::migration::model::journal::{RowImage, RowRemainders, TrackedChange, TrackedTables};
use crate::migration::model::precopy::{ItemChange, item_hash};
use crate::migration::takeover::precopy::items;
use crate::tables::model::remainders::rows::RECORD;
use crate::tables::model::timers::{TIMER_TABLE, expiring_row};
use crate::{Catalog, EventView, Feature, Offset, Row, RowHash, StateError, StateRead, StateTxn, TableId};

/// A row, if it exists, with its remainders.
type RowState = (Option<RowImage>, RowRemainders);

/// A transaction that remembers the original state of each tracked row before the first write to it.
pub(crate) struct Tracker<'a> {
    txn: &'a mut dyn StateTxn,
    tables: Arc<TrackedTables>,
    /// The catalog at the start of the entry.
    catalog: &'a Catalog,
    originals: BTreeMap<(TableId, Bytes), RowState>,
    deleted: BTreeSet<(TableId, Bytes)>,
    /// The hashes of the original items that a pre-copy follows.
    items: BTreeMap<Bytes, Option<u64>>,
    /// The first failure to read an original. `put` and `delete` cannot return it.
    error: Option<StateError>,
}

impl<'a> Tracker<'a> {
    pub(crate) fn new(txn: &'a mut dyn StateTxn, tables: Arc<TrackedTables>, catalog: &'a Catalog) -> Tracker<'a> {
        Tracker {
            txn,
            tables,
            catalog,
            originals: BTreeMap::new(),
            deleted: BTreeSet::new(),
            items: BTreeMap::new(),
            error: None,
        }
    }

    pub(crate) fn item_changes(&mut self) -> Result<Vec<ItemChange>, StateError> {
        let mut changes = Vec::new();
        for (key, before) in std::mem::take(&mut self.items) {
            let after = items::load(self.catalog, &*self.txn, &key)?;
            changes.extend((before.is_some() || after.is_some()).then_some(ItemChange { key, before, after }));
        }
        Ok(changes)
    }

    /// Returns the rows that differ from their originals, ordered by table and key. `catalog` is the catalog at the end
    /// of the entry.
    pub(crate) fn into_changes(mut self, catalog: &Catalog) -> Result<Vec<TrackedChange>, StateError> {
        if let Some(error) = self.error {
            return Err(error);
        }
        let mut changes = Vec::with_capacity(self.originals.len());
        for ((table, key), (before, remainders_before)) in std::mem::take(&mut self.originals) {
            let (after, remainders_after) = self.load(catalog, table, &key)?;
            let is_recreated = before.is_some() && after.is_some() && self.deleted.contains(&(table, key.clone()));
            if before != after || is_recreated {
                changes.push(TrackedChange {
                    table,
                    key,
                    before,
                    after,
                    remainders: (remainders_before, remainders_after),
                    is_recreated,
                });
            }
        }
        Ok(changes)
    }

    fn load(&self, catalog: &Catalog, table: TableId, key: &[u8]) -> Result<RowState, StateError> {
        let Some((application, row)) = self.tables.get(&table).zip(self.txn.get(table, key)?) else {
            return Ok(RowState::default());
        };
        let expiring = catalog.expiring.contains(&table).then_some(application.as_str());
        let image = image_of(&*self.txn, expiring, table, key, row)?;
        let remainders = load_remainders(&*self.txn, catalog.stores(application), table, key)?;
        Ok((Some(image), remainders))
    }

    fn record_deletion(&mut self, table: TableId, key: &[u8]) {
        if self.tables.contains_key(&table) && self.catalog.has(Feature::Remainders) {
            debug_assert!(
                self.error.is_some() || self.originals.contains_key(&(table, Bytes::copy_from_slice(key))),
                "a row's original is saved before its deletion"
            );
            self.deleted.insert((table, Bytes::copy_from_slice(key)));
        }
    }

    fn before_write(&mut self, table: TableId, key: &[u8]) {
        if let Some(key) = items::key_for(table, key).filter(|key| !self.items.contains_key(key)) {
            match items::load(self.catalog, &*self.txn, &key) {
                Ok(value) => drop(self.items.insert(key.clone(), value.map(|it| item_hash(&key, &it)))),
                Err(error) => self.error = self.error.take().or(Some(error)),
            }
        }
        let mut stores = self.catalog.remainders.values().flatten();
        let row = match table {
            TIMER_TABLE => expiring_row(key),
            _ => match stores.find(|store| store.id == table && store.shape().is_some()) {
                // An entry can write a remainder before it writes the row.
                Some(store) => store.rows_of().zip(key.strip_prefix(&[RECORD])),
                None => Some((table, key)),
            },
        };
        let Some((table, key)) = row.filter(|(table, _)| self.tables.contains_key(table)) else {
            return;
        };
        let row = (table, Bytes::copy_from_slice(key));
        if self.originals.contains_key(&row) {
            return;
        }
        match self.load(self.catalog, table, key) {
            Ok(original) => drop(self.originals.insert(row, original)),
            Err(error) => self.error = self.error.take().or(Some(error)),
        }
    }
}

impl StateRead for Tracker<'_> {
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Row>, StateError> {
        self.txn.get(table, key)
    }

    fn scan(
        &self,
        table: TableId,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &Row) -> bool,
    ) -> Result<(), StateError> {
        self.txn.scan(table, start, end, reverse, visit)
    }
}

impl StateTxn for Tracker<'_> {
    fn put(&mut self, table: TableId, key: &[u8], row: Row) {
        self.before_write(table, key);
        self.txn.put(table, key, row);
    }

    fn insert(&mut self, table: TableId, key: &[u8], row: Row) {
        if self.tables.contains_key(&table) {
            (self.originals.entry((table, Bytes::copy_from_slice(key)))).or_default();
        } else {
            self.before_write(table, key);
        }
        self.txn.insert(table, key, row);
    }

    fn delete(&mut self, table: TableId, key: &[u8]) {
        self.before_write(table, key);
        self.record_deletion(table, key);
        self.txn.delete(table, key);
    }

    fn replace(
        &mut self,
        table: TableId,
        key: &[u8],
        row: Option<(Row, RowHash)>,
    ) -> Result<Option<RowHash>, StateError> {
        self.before_write(table, key);
        if row.is_none() {
            self.record_deletion(table, key);
        }
        self.txn.replace(table, key, row)
    }

    fn emit(&mut self, stream: &str, event: EventView<'_>) {
        self.txn.emit(stream, event);
    }

    fn emit_batch(&mut self, stream: &str, base: Offset, batch: Bytes) {
        self.txn.emit_batch(stream, base, batch);
    }
}

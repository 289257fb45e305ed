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
    /// The rows that the current command has written, each with whether it has deleted the row. Like the next two
    /// fields, it covers only the applications whose journal has the changes of each command.
    written: BTreeMap<(TableId, Bytes), bool>,
    /// The rows that earlier commands have written, in their current state.
    latest: BTreeMap<(TableId, Bytes), RowState>,
    commands: Vec<Vec<TrackedChange>>,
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
            written: BTreeMap::new(),
            latest: BTreeMap::new(),
            commands: Vec::new(),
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

    /// Returns the changes of each command, in order. [`Tracker::into_changes`] reports any failure to read them.
    pub(crate) fn command_changes(&mut self) -> Vec<Vec<TrackedChange>> {
        self.end_writes();
        std::mem::take(&mut self.commands)
    }

    fn record_command(&mut self) -> Result<(), StateError> {
        let mut changes = Vec::new();
        for (row, was_deleted) in std::mem::take(&mut self.written) {
            // The entry may have set the table's first expiry time, which its initial catalog does not show.
            let after = self.load_row(self.catalog, true, row.0, &row.1)?;
            let before = self.latest.insert(row.clone(), after.clone());
            let before = before.or_else(|| self.originals.get(&row).cloned());
            changes.extend(change_of(row, before.unwrap_or_default(), after, was_deleted));
        }
        if !changes.is_empty() {
            self.commands.push(changes);
        }
        Ok(())
    }

    /// Adds a row to the current command, if a cluster that has handed over needs the changes of each command.
    fn record_write(&mut self, table: TableId, key: &[u8], is_deletion: bool) {
        let needs_commands = |application: &String| self.catalog.records_for_revert(application);
        if self.catalog.has(Feature::JournaledCommands) && self.tables.get(&table).is_some_and(needs_commands) {
            *self.written.entry((table, Bytes::copy_from_slice(key))).or_default() |= is_deletion;
        }
    }

    /// Returns the rows that differ from their originals, ordered by table and key. `catalog` is the catalog at the end
    /// of the entry.
    pub(crate) fn into_changes(mut self, catalog: &Catalog) -> Result<Vec<TrackedChange>, StateError> {
        if let Some(error) = self.error {
            return Err(error);
        }
        let mut changes = Vec::with_capacity(self.originals.len());
        for (row, before) in std::mem::take(&mut self.originals) {
            let (after, was_deleted) = (self.load(catalog, row.0, &row.1)?, self.deleted.contains(&row));
            changes.extend(change_of(row, before, after, was_deleted));
        }
        Ok(changes)
    }

    fn load(&self, catalog: &Catalog, table: TableId, key: &[u8]) -> Result<RowState, StateError> {
        self.load_row(catalog, catalog.expiring.contains(&table), table, key)
    }

    fn load_row(&self, catalog: &Catalog, expires: bool, table: TableId, key: &[u8]) -> Result<RowState, StateError> {
        let Some((application, row)) = self.tables.get(&table).zip(self.txn.get(table, key)?) else {
            return Ok(RowState::default());
        };
        let expiring = expires.then_some(application.as_str());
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
            self.record_write(table, key, true);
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
        self.record_write(table, key, false);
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

/// Returns `None` if the row is unchanged, and was not created again after a deletion.
fn change_of(row: (TableId, Bytes), before: RowState, after: RowState, was_deleted: bool) -> Option<TrackedChange> {
    let is_recreated = was_deleted && before.0.is_some() && after.0.is_some();
    let is_changed = before.0 != after.0 || is_recreated;
    is_changed.then_some(TrackedChange {
        table: row.0,
        key: row.1,
        before: before.0,
        after: after.0,
        remainders: (before.1, after.1),
        is_recreated,
    })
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
            self.record_write(table, key, false);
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

    fn end_writes(&mut self) {
        if let Err(error) = self.record_command() {
            self.error = self.error.take().or(Some(error));
        }
        self.txn.end_writes();
    }
}

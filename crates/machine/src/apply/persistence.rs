//! Loads the machine from the system table, and saves it at a checkpoint.

use std::sync::Arc;

use crate::apps::model::usage::UsageStore;
use crate::log::codec::Codec;
use crate::state::sessions::Sessions;
use crate::state::system::{
    CATALOG_KEY, COMPARISON_KEY, POSITION_KEY, SESSION_PREFIX, STARTS_KEY, TABLE_DIGESTS_KEY, put_system, system_row,
};
use crate::streams::model::ConsumerStore;
use crate::tables::model::timers::next_due;
use crate::{Machine, SYSTEM_TABLE, StateError, StateRead, StateTxn};

impl Machine {
    /// Loads the saved state machine, or returns a new one if none was saved.
    ///
    /// # Errors
    /// Fails on an I/O error, or if the rows cannot be decoded.
    pub fn load(rows: &dyn StateRead) -> Result<Machine, StateError> {
        let mut machine = Machine {
            sessions: Sessions::load(rows)?,
            request_keys: crate::request_keys::model::Summary::load(rows)?,
            consumers: ConsumerStore::load(rows)?,
            usage: UsageStore::load(rows)?,
            kafka: crate::kafka::State::load(rows)?,
            tiering: Arc::new(crate::tiering::State::load(rows)?),
            calls: Arc::new(crate::calls::State::load(rows)?),
            timer_next: next_due(rows)?,
            ..Machine::default()
        };
        if let Some(position) = system_row(rows, POSITION_KEY)? {
            machine.position = position;
        }
        if let Some(catalog) = system_row(rows, CATALOG_KEY)? {
            machine.catalog = Arc::new(catalog);
            machine.deadline = machine.catalog.deadline();
            machine.rehearsing = machine.catalog.is_rehearsing();
            machine.watches_writes = !machine.catalog.repair_holds.is_empty();
            machine.has_incoming_migration = machine.catalog.importing_applications().next().is_some();
        }
        if let Some(comparison) = system_row(rows, COMPARISON_KEY)? {
            machine.comparison = Arc::new(comparison);
        }
        if let Some(starts) = system_row(rows, STARTS_KEY)? {
            machine.starts = starts;
        }
        if let Some((tables, digests)) = system_row(rows, TABLE_DIGESTS_KEY)? {
            (machine.tracking.tables, machine.tracking.digests) = (Arc::new(tables), digests);
        }
        #[cfg(any(test, feature = "record-pins"))]
        machine.recorder.loaded(rows, machine.catalog.table_next);
        Ok(machine)
    }

    /// Like [`Machine::load`], but loads only the state that gets and scans need.
    ///
    /// # Errors
    /// See [`Machine::load`].
    pub fn load_for_reads(rows: &dyn StateRead) -> Result<Machine, StateError> {
        Ok(Machine {
            position: system_row(rows, POSITION_KEY)?.unwrap_or_default(),
            catalog: Arc::new(system_row(rows, CATALOG_KEY)?.unwrap_or_default()),
            ..Machine::default()
        })
    }

    /// Writes the machine's own rows, so that they become durable with the tables at the next checkpoint.
    pub fn save(&mut self, txn: &mut dyn StateTxn) {
        if std::mem::take(&mut self.catalog_dirty) {
            put_system(txn, CATALOG_KEY, self.catalog.to_bytes());
        }
        for (id, session) in self.sessions.take_dirty() {
            let key = [SESSION_PREFIX, &id.0.to_be_bytes()].concat();
            match session {
                Some(bytes) => put_system(txn, &key, bytes),
                None => txn.delete(SYSTEM_TABLE, &key),
            }
        }
        if std::mem::take(&mut self.comparison_dirty) {
            put_system(txn, COMPARISON_KEY, self.comparison.to_bytes());
        }
        if std::mem::take(&mut self.starts_dirty) {
            put_system(txn, STARTS_KEY, self.starts.to_bytes());
        }
        if std::mem::take(&mut self.tracking.is_dirty) {
            let bytes = [self.tracking.tables.to_bytes(), self.tracking.digests.to_bytes()].concat();
            put_system(txn, TABLE_DIGESTS_KEY, bytes);
        }
        let consumers = self.consumers.take_dirty().into_iter();
        for (key, row) in consumers.chain(self.usage.take_dirty()) {
            match row {
                Some(bytes) => put_system(txn, &key, bytes),
                None => txn.delete(SYSTEM_TABLE, &key),
            }
        }
        put_system(txn, POSITION_KEY, self.position.to_bytes());
    }
}

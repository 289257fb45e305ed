//! The items that a pre-copy follows: timers, their failure records, calls, and Kafka producers and offsets. They share one
//! space of keys, in that order.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::offsets::{OFFSET, names_in};
use crate::calls::model::copies::{self, COPY};
use crate::calls::model::rows::{CALL_TABLE, split_name};
use crate::kafka::copied_producers as producers;
use crate::state::machine::{Machine, World};
use crate::state::system::{KAFKA_TABLE, PRECOPY_TABLE};
use crate::tables::model::timers::{TIMER_TABLE, application_in};
use crate::tables::timers::scan_timers;
use crate::{Catalog, StateError, StateRead, Stop, TableId};

/// Returns the key of the item that a stored row contains, if any.
pub(crate) fn key_for(table: TableId, key: &[u8]) -> Option<Bytes> {
    match table {
        TIMER_TABLE => application_in(key).map(|_| Bytes::copy_from_slice(key)),
        CALL_TABLE => copies::key_for(key).map(Bytes::from),
        KAFKA_TABLE => producers::key_for(key).map(Bytes::from),
        _ => None,
    }
}

/// A key after all timers and calls, and before the other items.
pub(crate) const SCHEDULE_END: Bytes = Bytes::from_static(&[producers::COPY]);

/// Returns the application of a timer, a failure record or a call.
pub(crate) fn application_of(key: &[u8]) -> Option<&str> {
    match key {
        [COPY, name @ ..] => Some(split_name(name)?.0),
        _ => application_in(key),
    }
}

/// Returns an item's value. It does not keep a buffer of the store alive.
pub(crate) fn load(catalog: &Catalog, state: &dyn StateRead, key: &[u8]) -> Result<Option<Bytes>, StateError> {
    match key {
        [COPY, name @ ..] => copies::load(state, &catalog.cluster.calls, name),
        [producers::COPY, key @ ..] => producers::load(catalog, state, key),
        _ => Ok(state
            .get(TIMER_TABLE, key)?
            .map(|row| Bytes::copy_from_slice(&row.document))),
    }
}

/// Returns whether a pre-copy of these applications includes an item.
pub(super) fn is_copied(applications: &BTreeSet<String>, key: &[u8]) -> bool {
    key.starts_with(&[producers::COPY])
        || names_in(key).is_some()
        || application_of(key).is_some_and(|it| applications.contains(it))
}

#[derive(Clone, Copy)]
pub(super) enum Side {
    Source,
    Target,
}

impl Machine {
    /// Visits the applications' timers and calls in key order after `after`. Returns false as soon as `visit` does.
    pub(in crate::migration) fn scan_schedules(
        &self,
        state: &dyn StateRead,
        applications: &BTreeSet<String>,
        after: &[u8],
        visit: &mut dyn FnMut(&[u8], &Bytes) -> bool,
    ) -> Result<bool, StateError> {
        let mut continues = true;
        scan_timers(state, applications, after, &mut |key, row| {
            continues = visit(key, row);
            continues
        })?;
        for name in applications {
            continues = continues && copies::scan(state, &self.catalog.cluster.calls, name, after, visit)?;
        }
        Ok(continues)
    }

    /// Visits the items in key order after `after`, until `visit` returns false.
    pub(super) fn scan_items(
        &self,
        side: Side,
        state: &dyn StateRead,
        applications: &BTreeSet<String>,
        after: &[u8],
        visit: &mut dyn FnMut(&[u8], &Bytes) -> bool,
    ) -> Result<(), StateError> {
        let mut continues = self.scan_schedules(state, applications, after, visit)?;
        if continues && after.first() <= Some(&producers::COPY) {
            let visit = &mut |key: &[u8], row: &Bytes| {
                continues = visit(key, row);
                continues
            };
            match side {
                Side::Source => producers::scan(&self.catalog, state, after, visit)?,
                Side::Target => {
                    let start = [after, &[0]].concat().max(vec![producers::COPY]);
                    state.scan(PRECOPY_TABLE, &start, None, false, &mut |key, row| {
                        visit(key, &row.document)
                    })?;
                }
            }
        }
        if continues {
            self.scan_offsets(side, after, visit);
        }
        Ok(())
    }

    /// Returns the target's copy of an item.
    pub(super) fn load_copy(&self, state: &dyn StateRead, key: &[u8]) -> Result<Option<Bytes>, StateError> {
        match key {
            [producers::COPY, ..] => Ok(state.get(PRECOPY_TABLE, key)?.map(|row| row.document)),
            [OFFSET, ..] => Ok(self.copied_offset(key)),
            _ => load(&self.catalog, state, key),
        }
    }

    /// Replaces or deletes an item.
    pub(in crate::migration) fn copy_item(
        &mut self,
        key: &[u8],
        value: Option<&Bytes>,
        world: &mut World<'_>,
    ) -> Result<(), Stop> {
        match key {
            [COPY, name @ ..] => self.copy_call(name, value, world),
            [producers::COPY, ..] => Ok(self.put_copy(key, value.cloned(), world)?),
            [OFFSET, ..] => {
                self.copy_offset(key, value);
                Ok(())
            }
            _ => self.copy_timer_row(key, value, world),
        }
    }
}

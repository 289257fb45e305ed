//! The items that a pre-copy follows: timers, their failure records and calls. They share one space of keys, in that order.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::calls::model::copies::{self, COPY};
use crate::calls::model::rows::{CALL_TABLE, split_name};
use crate::state::machine::{Machine, World};
use crate::tables::model::timers::{TIMER_TABLE, application_in};
use crate::tables::timers::scan_timers;
use crate::{Catalog, StateError, StateRead, Stop, TableId};

/// Returns the key of the item that a stored row contains, if any.
pub(crate) fn key_for(table: TableId, key: &[u8]) -> Option<Bytes> {
    match table {
        TIMER_TABLE => application_in(key).map(|_| Bytes::copy_from_slice(key)),
        CALL_TABLE => copies::key_for(key).map(Bytes::from),
        _ => None,
    }
}

pub(super) fn application_of(key: &[u8]) -> Option<&str> {
    match key {
        [COPY, name @ ..] => Some(split_name(name)?.0),
        _ => application_in(key),
    }
}

/// Returns an item's value. It does not keep a buffer of the store alive.
pub(crate) fn load(catalog: &Catalog, state: &dyn StateRead, key: &[u8]) -> Result<Option<Bytes>, StateError> {
    match key {
        [COPY, name @ ..] => copies::load(state, &catalog.cluster.calls, name),
        _ => Ok(state
            .get(TIMER_TABLE, key)?
            .map(|row| Bytes::copy_from_slice(&row.document))),
    }
}

impl Machine {
    /// Visits the applications' items in key order after `after`, until `visit` returns false.
    pub(super) fn scan_items(
        &self,
        state: &dyn StateRead,
        applications: &BTreeSet<String>,
        after: &[u8],
        visit: &mut dyn FnMut(&[u8], &Bytes) -> bool,
    ) -> Result<(), StateError> {
        let mut continues = true;
        scan_timers(state, applications, after, &mut |key, row| {
            continues = visit(key, row);
            continues
        })?;
        for name in applications {
            continues = continues && copies::scan(state, &self.catalog.cluster.calls, name, after, visit)?;
        }
        Ok(())
    }

    /// Replaces or deletes an item.
    pub(super) fn copy_item(&mut self, key: &[u8], value: Option<&Bytes>, world: &mut World<'_>) -> Result<(), Stop> {
        match key {
            [COPY, name @ ..] => self.copy_call(name, value, world),
            _ => self.copy_timer_row(key, value, world),
        }
    }
}

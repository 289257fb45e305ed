//! Records that a read has met damage. Its error goes only to a client, so the node would otherwise wait for its next scrub.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use machine::{Row, StateError, StateRead, TableId};

use super::files::{Origin, StateFile};
use super::{Error, RowRange, View};

#[derive(Clone, Default)]
pub(super) struct DamageFlag(Arc<AtomicBool>);

impl DamageFlag {
    pub fn watch<T>(&self, read: Result<T, Error>) -> Result<T, Error> {
        read.inspect_err(|error| self.set_if(matches!(error, Error::Damaged { .. })))
    }

    fn watch_state<T>(&self, read: Result<T, StateError>) -> Result<T, StateError> {
        read.inspect_err(|error| self.set_if(matches!(error, StateError::Damaged(_))))
    }

    fn set_if(&self, is_damage: bool) {
        self.0.fetch_or(is_damage, Ordering::Relaxed);
    }

    pub fn take(&self) -> bool {
        self.0.swap(false, Ordering::Relaxed)
    }
}

pub(super) struct WatchedView(pub Arc<dyn View>, pub DamageFlag);

impl StateRead for WatchedView {
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Row>, StateError> {
        self.1.watch_state(self.0.get(table, key))
    }

    fn scan(
        &self,
        table: TableId,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &Row) -> bool,
    ) -> Result<(), StateError> {
        self.1.watch_state(self.0.scan(table, start, end, reverse, visit))
    }
}

impl View for WatchedView {
    fn rows(&self, visit: &mut dyn FnMut(TableId, &[u8], &Row) -> bool) -> Result<(), Error> {
        self.1.watch(self.0.rows(visit))
    }

    fn rows_in(&self, range: &RowRange, visit: &mut dyn FnMut(TableId, &[u8], &Row) -> bool) -> Result<(), Error> {
        self.1.watch(self.0.rows_in(range, visit))
    }

    fn files(&self) -> Option<Vec<(StateFile, Origin)>> {
        self.0.files()
    }
}

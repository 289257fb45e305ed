//! Row expiry within a command. A row's expiry time is accessed under its key in a virtual table, and is cleared
//! whenever the row is written.

use bytes::Bytes;

use crate::command::buffer::{RowBuffer, expiry_time, has_holds};
use crate::command::timers::Timers;
use crate::tables::model::timers::{self, TIMER_TABLE, holds};
use crate::{EXPIRY, Feature, Misuse, TableId, TimeMs, limits};

/// The expiry times that a set of writes has changed.
#[derive(Default)]
pub(crate) struct RowExpiry {
    /// The tables in which an expiry time was set, without duplicates.
    tables: Vec<TableId>,
    /// The time of the expiry that causes the writes, instead of a command.
    due: Option<TimeMs>,
}

impl RowExpiry {
    pub(crate) fn due(&self) -> Option<TimeMs> {
        self.due
    }

    pub(crate) fn set_due(&mut self, due: TimeMs) {
        self.due = Some(due);
    }

    /// Records that a table's rows may expire.
    pub(crate) fn add_table(&mut self, table: TableId) {
        if !self.tables.contains(&table) {
            self.tables.push(table);
        }
    }

    #[inline]
    pub(crate) fn has_set_times(&self) -> bool {
        !self.tables.is_empty()
    }

    pub(crate) fn take_tables(&mut self) -> Vec<TableId> {
        std::mem::take(&mut self.tables)
    }

    /// Clears the expiry time of a row that is being rewritten or deleted.
    pub(crate) fn clear_expiry(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        timers: &mut Timers,
        table: TableId,
        key: &[u8],
    ) -> Result<(), Misuse> {
        if self.has_expiring(buffer, table) {
            self.put_expiry(buffer, timers, table, key, None)
        } else {
            Ok(())
        }
    }

    pub(crate) fn has_expiring(&self, buffer: &RowBuffer<'_>, table: TableId) -> bool {
        buffer.tables.catalog.expiring.contains(&table) || self.tables.contains(&table)
    }

    /// Like `expires_at`, but needs no read for a table without expiring rows.
    pub(crate) fn expiry_of(
        &self,
        buffer: &RowBuffer<'_>,
        table: TableId,
        key: &[u8],
    ) -> Result<Option<TimeMs>, Misuse> {
        if self.has_expiring(buffer, table) {
            expires_at(buffer, table, key)
        } else {
            Ok(None)
        }
    }

    pub(crate) fn put_expiry(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        timers: &mut Timers,
        table: TableId,
        key: &[u8],
        at: Option<TimeMs>,
    ) -> Result<(), Misuse> {
        let owner = timers::owner_of_rows(buffer.application(), table);
        let stamped = at.filter(|_| has_holds(buffer.tables.catalog, buffer.application()));
        let stamp = stamped.map_or_else(Vec::new, |at| holds::stamp(at.max(buffer.time), buffer.index));
        timers.put_timer(buffer, &owner, key, at.map(|at| (at, &stamp[..])))?;
        if at.is_some() {
            self.add_table(table);
        }
        Ok(())
    }
}

/// If `table` names a virtual expiry table, returns the id of the underlying table.
pub(crate) fn expiry_table(buffer: &RowBuffer<'_>, table: &str) -> Option<TableId> {
    let table = table.strip_prefix(EXPIRY)?;
    let (id, _) = buffer.tables.find(table).ok()?;
    buffer.tables.catalog.has(Feature::Timers).then_some(id)
}

/// Returns a row's expiry time in milliseconds, as a decimal string. Returns `None` if the row does not expire.
pub(crate) fn expiry_text(buffer: &RowBuffer<'_>, table: TableId, key: &[u8]) -> Result<Option<Bytes>, Misuse> {
    if key.len() > limits::KEY_BYTES_MAX || buffer.is_expired(table, key)? {
        return Ok(None);
    }
    let owner = timers::owner_of_rows(buffer.application(), table);
    let Some(timer) = buffer.row(TIMER_TABLE, &timers::key_of(&owner, key))? else {
        return Ok(None);
    };
    let at = buffer.effective_expiry((table, key), &timer)?;
    Ok(at.map(|at| at.0.to_string().into()))
}

pub(crate) fn expires_at(buffer: &RowBuffer<'_>, table: TableId, key: &[u8]) -> Result<Option<TimeMs>, Misuse> {
    let owner = timers::owner_of_rows(buffer.application(), table);
    let timer = buffer.row(TIMER_TABLE, &timers::key_of(&owner, key))?;
    Ok(timer.and_then(|timer| expiry_time(&timer.document)))
}

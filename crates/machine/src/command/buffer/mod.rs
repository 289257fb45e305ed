//! The reads, the buffered writes and the budgets of one command, read or batch.

mod changed_rows;
mod conversions;
mod expired;
mod expiry_times;
mod scans;

use self::changed_rows::ChangedRows;
use self::expired::ExpiryClock;
use crate::command::tables::Tables;
use crate::outcome::failure::Oversize;
use crate::state::effects::{Effects, Writes};
use crate::tables::model::remainders::Store;
use crate::{Applications, Caller, Cause, Index, Misuse, Row, StateRead, TableId, TimeMs, limits};

pub(crate) use conversions::NoContext;
pub(crate) use expiry_times::{effective_expiry, expiry_time, has_holds};

/// The location of a row.
#[derive(Clone, Copy)]
pub(crate) struct RowId<'r> {
    /// The table's name, which selects the conversions.
    pub(crate) table: &'r str,
    pub(crate) id: TableId,
    pub(crate) key: &'r [u8],
}

impl<'r> RowId<'r> {
    #[inline]
    pub(crate) fn new(table: &'r str, id: TableId, key: &'r [u8]) -> RowId<'r> {
        RowId { table, id, key }
    }
}

/// The size of the remainders and their rows above which a command fails. Changing it requires a new level.
pub(crate) const REMAINDER_BYTES_MAX: usize = 128 << 20;

/// The state, overlaid with writes that are not committed yet. It calls no feature.
///
/// Invariant: a buffer that is not writable has no writes.
pub(crate) struct RowBuffer<'a> {
    pub(crate) tables: &'a Tables<'a>,
    pub(crate) converter: &'a mut dyn Applications,
    /// The log time.
    pub(crate) time: TimeMs,
    /// The index of the entry, or the applied index for a read.
    pub(crate) index: Index,
    /// The client that sent the command.
    pub(crate) caller: Option<&'a Caller>,
    state: &'a dyn StateRead,
    effects: Effects,
    /// Boxed because few commands have any.
    changed: Option<Box<ChangedRows>>,
    is_writable: bool,
    expiry_clock: ExpiryClock,
}

impl<'a> RowBuffer<'a> {
    /// Creates a buffer that rejects writes.
    #[inline]
    pub(crate) fn new(
        tables: &'a Tables<'a>,
        state: &'a dyn StateRead,
        converter: &'a mut dyn Applications,
        time: TimeMs,
        index: Index,
    ) -> Self {
        RowBuffer {
            tables,
            converter,
            time,
            index,
            caller: None,
            state,
            effects: Effects::default(),
            changed: None,
            is_writable: false,
            expiry_clock: ExpiryClock::at(time),
        }
    }

    #[inline]
    pub(crate) fn allow_writes(&mut self) {
        self.is_writable = true;
    }

    pub(crate) fn is_writable(&self) -> bool {
        self.is_writable
    }

    /// Exchanges the writes and events with `effects`, so that the next command can reuse their memory.
    #[inline]
    pub(crate) fn swap_effects(&mut self, effects: &mut Effects) {
        std::mem::swap(&mut self.effects, effects);
    }

    /// Returns the state without the buffered writes.
    pub(crate) fn stored(&self) -> &'a dyn StateRead {
        self.state
    }

    pub(crate) fn writes(&self) -> &Writes {
        &self.effects.writes
    }

    /// Buffers a write or a deletion as it is. An application's rows must go through `RowWriter` instead.
    #[inline]
    pub(crate) fn insert(&mut self, table: TableId, key: &[u8], row: Option<Row>) {
        debug_assert!(self.is_writable, "a read buffers no writes");
        self.effects.writes.insert(table, key, row);
    }

    #[inline]
    pub(crate) fn emit(&mut self, stream: &str, key: Option<&[u8]>, value: &[u8]) -> Result<(), Misuse> {
        self.require_writing()?;
        let Some(position) = self.tables.stream(stream) else {
            return Err(Misuse::Failed(Cause::undeclared_stream(stream)));
        };
        let bytes = value.len() + key.map_or(0, <[u8]>::len);
        if bytes > limits::EVENT_BYTES_MAX {
            let bytes = bytes as u64;
            return Err(Misuse::Failed(Oversize::Event { bytes }.failure()));
        }
        self.charge(bytes)?;
        self.effects.events.push(position, key, value);
        Ok(())
    }

    /// Records that the application has drawn from the generator that has no secret.
    pub(crate) fn record_predictable_number(&mut self) {
        self.effects.has_predictable_numbers = true;
    }

    /// Returns the number of bytes that count towards [`limits::EFFECTS_BYTES_MAX`].
    pub(crate) fn written_bytes(&self) -> usize {
        self.effects.bytes
    }

    /// Counts bytes like [`RowBuffer::charge`], but leaves the check to a later call.
    pub(crate) fn count_bytes(&mut self, bytes: usize) {
        self.effects.bytes += bytes;
    }

    /// Replaces the count of written bytes, and returns the previous one. Derived writes have a separate budget.
    pub(crate) fn replace_written_bytes(&mut self, bytes: usize) -> usize {
        std::mem::replace(&mut self.effects.bytes, bytes)
    }

    /// Returns the number of bytes that count towards [`REMAINDER_BYTES_MAX`].
    pub(crate) fn remainder_bytes(&self) -> usize {
        self.effects.remainder_bytes
    }

    pub(crate) fn count_remainder_bytes(&mut self, bytes: usize) {
        self.effects.remainder_bytes += bytes;
    }

    pub(crate) fn reset_remainder_bytes(&mut self) {
        self.effects.remainder_bytes = 0;
    }

    pub(crate) fn application(&self) -> &'a str {
        &self.tables.version.manifest.application
    }

    #[inline]
    pub(crate) fn stores(&self) -> &'a [Store] {
        self.tables.catalog.stores(&self.tables.version.manifest.application)
    }

    #[inline]
    pub(crate) fn charge(&mut self, bytes: usize) -> Result<(), Misuse> {
        self.effects.bytes += bytes;
        if self.effects.bytes > limits::EFFECTS_BYTES_MAX {
            return Err(Misuse::Failed(Oversize::Effects.failure()));
        }
        Ok(())
    }

    pub(crate) fn require_writing(&self) -> Result<(), Misuse> {
        if self.is_writable {
            return Ok(());
        }
        Err(Misuse::Failed(Cause::WritingQuery.into()))
    }

    #[inline]
    pub(crate) fn row(&self, table: TableId, key: &[u8]) -> Result<Option<Row>, Misuse> {
        if let Some(row) = self.effects.writes.get(table, key) {
            return Ok(row.clone());
        }
        self.state.get(table, key).map_err(Misuse::from)
    }
}

/// Turns a failure of the application's code into `None`. Code that runs only to maintain a remainder must never fail
/// a command, because it may be the reason for a revert.
pub(crate) fn attempt<T>(result: Result<T, Misuse>) -> Result<Option<T>, Misuse> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(Misuse::Failed(_)) => Ok(None),
        Err(stop @ Misuse::Stop(_)) => Err(stop),
    }
}

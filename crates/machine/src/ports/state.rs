use bytes::Bytes;

use crate::{Offset, Row, RowHash, TableId, TimeMs};

/// A storage error, after which no more entries can be applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StateError {
    /// The stored data is corrupt.
    #[error("the state could not be read or written: {0}")]
    Damaged(String),
    /// The disk or the operating system failed. The stored data may be intact.
    #[error("the state could not be read or written: {0}")]
    Failed(String),
}

/// Rows as of one applied index.
pub trait StateRead {
    /// Returns the row under `key`.
    ///
    /// # Errors
    /// Fails if the state cannot be read.
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Row>, StateError>;

    /// Visits rows in key order, or in descending order if `reverse` is set, until `visit` returns false. `start` is
    /// inclusive and `end` is exclusive. Without `end`, the range extends to the end of the table.
    ///
    /// # Errors
    /// Fails if the state cannot be read.
    fn scan(
        &self,
        table: TableId,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &Row) -> bool,
    ) -> Result<(), StateError>;
}

/// The rows that an entry may modify. Writes are immediately visible to later reads, and become durable with the system
/// rows at the next checkpoint.
pub trait StateTxn: StateRead {
    /// Writes a row.
    fn put(&mut self, table: TableId, key: &[u8], row: Row);
    /// Writes a row under a key that the caller knows to have none.
    fn insert(&mut self, table: TableId, key: &[u8], row: Row) {
        debug_assert!(
            !matches!(self.get(table, key), Ok(Some(_))),
            "the key already has a row"
        );
        self.put(table, key, row);
    }
    /// Removes a row.
    fn delete(&mut self, table: TableId, key: &[u8]);
    /// Writes a row with its precomputed hash, or deletes the row. Returns the hash of the previous row.
    ///
    /// An implementation may return `None` instead of reading the previous row. Its owner must then subtract that row from
    /// every digest that the state machine reports or saves, so apply must never depend on the sum of the rows.
    ///
    /// # Errors
    /// Fails if the previous row cannot be read. In that case, nothing is written.
    fn replace(
        &mut self,
        table: TableId,
        key: &[u8],
        row: Option<(Row, RowHash)>,
    ) -> Result<Option<RowHash>, StateError> {
        let before = self.get(table, key)?;
        match row {
            Some((row, _)) => self.put(table, key, row),
            None => self.delete(table, key),
        }
        Ok(before.map(|before| RowHash::of(table, key, &before)))
    }

    /// Like [`StateTxn::replace`], for a caller that knows the previous row, so that it need not be read.
    ///
    /// # Errors
    /// Fails if the previous row is read anyway, and that fails.
    fn replace_known(
        &mut self,
        table: TableId,
        key: &[u8],
        row: Option<(Row, RowHash)>,
        before: Option<RowSummary>,
    ) -> Result<Option<RowHash>, StateError> {
        let found = self.replace(table, key, row)?;
        debug_assert!(
            found.is_none_or(|hash| Some(hash) == before.map(|it| it.hash)),
            "the previous row is the known one"
        );
        Ok(found)
    }
    /// Appends an event to a stream, after the events of all earlier entries.
    fn emit(&mut self, stream: &str, event: crate::EventView<'_>);
    /// Appends a producer's record batch to a partition, with its first record at offset `base`. The default
    /// implementation does nothing, and is for types that store no streams.
    fn emit_batch(&mut self, _stream: &str, _base: crate::Offset, _batch: Bytes) {}
    /// Marks the end of the writes of one command, timer or batch of background work. Only the transaction that fills
    /// the journals needs this.
    fn end_writes(&mut self) {}
}

/// A record of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// The event's position in its stream. Offsets have no gaps.
    pub offset: Offset,
    /// The log time of the entry that emitted the event.
    pub time: TimeMs,
    /// The key, if the application provided one.
    pub key: Option<Bytes>,
    pub value: Bytes,
    /// The version of the value's format.
    pub version: u16,
}

/// An event that borrows its key and value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EventView<'a> {
    /// See [`Event::offset`].
    pub offset: Offset,
    /// See [`Event::time`].
    pub time: TimeMs,
    /// See [`Event::key`].
    pub key: Option<&'a [u8]>,
    /// See [`Event::value`].
    pub value: &'a [u8],
    /// See [`Event::version`].
    pub version: u16,
}

impl Event {
    /// Returns a borrowed view of the event.
    #[must_use]
    #[inline]
    pub fn view(&self) -> EventView<'_> {
        EventView {
            offset: self.offset,
            time: self.time,
            key: self.key.as_deref(),
            value: &self.value,
            version: self.version,
        }
    }
}

impl EventView<'_> {
    /// Copies the view into an owned event.
    #[must_use]
    pub fn to_event(&self) -> Event {
        Event {
            offset: self.offset,
            time: self.time,
            key: self.key.map(Bytes::copy_from_slice),
            value: Bytes::copy_from_slice(self.value),
            version: self.version,
        }
    }
}

/// The facts about a row that the digest and the state's size depend on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RowSummary {
    pub hash: RowHash,
    pub shape: crate::Shape,
    pub document_bytes: u64,
}

use bytes::Bytes;

use crate::{RowHash, Shape, TableId};

/// One stored document, in the shape in which it was last written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    /// The document's shape.
    pub shape: Shape,
    pub document: Bytes,
}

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
    /// Removes a row.
    fn delete(&mut self, table: TableId, key: &[u8]);
    /// Writes a row with its precomputed hash, or deletes the row. Returns the hash of the previous row.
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
    /// Appends an event to a stream, after the events of all earlier entries.
    fn emit(&mut self, stream: &str, event: crate::EventView<'_>);
    /// Appends a producer's record batch to a partition, with its first record at offset `base`. The default
    /// implementation does nothing, and is for types that store no streams.
    fn emit_batch(&mut self, _stream: &str, _base: crate::Offset, _batch: Bytes) {}
}

use bytes::Bytes;

use crate::{RowHash, Shape, TableId};

/// One stored document, in the shape in which it was last written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    /// The document's shape.
    pub shape: Shape,
    /// Its bytes.
    pub document: Bytes,
}

/// Why nothing more can be applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StateError {
    /// What lies there is not what was written.
    #[error("the state could not be read or written: {0}")]
    Damaged(String),
    /// The disk, or the system over it, failed. What lies there may be as good as ever.
    #[error("the state could not be read or written: {0}")]
    Failed(String),
}

/// Rows as of one applied index.
pub trait StateRead {
    /// The row under `key`.
    ///
    /// # Errors
    /// The disk failed.
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Row>, StateError>;

    /// Visits rows in order of key, from `start` (included) to `end` (excluded; none: to the end of the table), or the
    /// other way round, until `visit` gives false.
    ///
    /// # Errors
    /// The disk failed.
    fn scan(
        &self,
        table: TableId,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &Row) -> bool,
    ) -> Result<(), StateError>;
}

/// Rows that one entry may change. What is written is seen by later reads at once, and becomes durable together with
/// the machine's own rows at the next checkpoint.
pub trait StateTxn: StateRead {
    /// Writes a row.
    fn put(&mut self, table: TableId, key: &[u8], row: Row);
    /// Removes a row.
    fn delete(&mut self, table: TableId, key: &[u8]);
    /// Writes a row, whose hash comes with it, or removes it; gives the hash of what was there before.
    ///
    /// # Errors
    /// The disk failed; nothing was written.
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
    /// Appends an event to a stream, after all those of earlier entries.
    fn emit(&mut self, stream: &str, event: crate::EventView<'_>);
    /// Appends a producer's record batch to a partition, where its first record gets the offset `base`. Whoever keeps no streams
    /// has nothing to do.
    fn emit_batch(&mut self, _stream: &str, _base: crate::Offset, _batch: Bytes) {}
}

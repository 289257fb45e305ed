//! Reads the rows that one entry of a conversion or backfill processes.

use bytes::Bytes;

use crate::{Row, StateError, StateRead, TableId, limits};

/// The rows that one entry examines.
#[derive(Default)]
pub(crate) struct RowBatch {
    pub(crate) rows: Vec<(Bytes, Row)>,
    /// Whether more rows follow.
    pub(crate) more: bool,
}

/// The state, with a batch of one table's rows that has just been read from it. A scan does not fill the row cache, so each
/// row would otherwise be read from the storage engine again.
pub(crate) struct Prefetched<'a> {
    pub(crate) state: &'a dyn StateRead,
    pub(crate) table: TableId,
    pub(crate) batch: &'a RowBatch,
}

impl StateRead for Prefetched<'_> {
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Row>, StateError> {
        let rows = &self.batch.rows;
        if table == self.table
            && let Ok(position) = rows.binary_search_by(|(other, _)| other[..].cmp(key))
        {
            return Ok(Some(rows[position].1.clone()));
        }
        self.state.get(table, key)
    }

    fn scan(
        &self,
        table: TableId,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &Row) -> bool,
    ) -> Result<(), StateError> {
        self.state.scan(table, start, end, reverse, visit)
    }
}

/// Returns up to `rows` rows after the key `after`, within the limits of one entry.
pub(crate) fn next_rows(
    state: &dyn StateRead,
    table: TableId,
    after: &[u8],
    rows: u64,
) -> Result<RowBatch, StateError> {
    let max = usize::try_from(rows).unwrap_or(usize::MAX);
    let max = max.min(limits::CONVERT_ROWS_MAX);
    let mut start = after.to_vec();
    if !start.is_empty() {
        // Appending a zero byte gives the smallest key that is greater than `after`.
        start.push(0);
    }
    let mut found = RowBatch::default();
    let mut bytes = 0;
    state.scan(table, &start, None, false, &mut |key, row| {
        found.more = found.rows.len() == max || bytes >= limits::CONVERT_BYTES_MAX;
        if found.more {
            return false;
        }
        bytes += key.len() + row.document.len();
        found.rows.push((Bytes::copy_from_slice(key), row.clone()));
        true
    })?;
    Ok(found)
}

//! Reads the rows that one entry of a conversion or backfill processes.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::state::machine::Machine;
use crate::{Catalog, Feature, Row, StateError, StateRead, TableId, limits};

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
    rows_before(state, table, after, None, rows)
}

fn rows_before(
    state: &dyn StateRead,
    table: TableId,
    after: &[u8],
    end: Option<&[u8]>,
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
    state.scan(table, &start, end, false, &mut |key, row| {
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

impl Machine {
    /// Returns the next rows of the background scan `scan`, which is a key of [`Catalog::scan_ends`]. The scan ends at the
    /// key that was the table's last at its first batch, because commands process the rows that they write.
    pub(crate) fn scan_batch(
        &mut self,
        scan: (TableId, u64),
        state: &dyn StateRead,
        table: TableId,
        after: &[u8],
        rows: u64,
    ) -> Result<RowBatch, StateError> {
        if !self.catalog.has(Feature::RowChecks) {
            return next_rows(state, table, after, rows);
        }
        let last = match self.catalog.scan_ends.get(&scan) {
            Some(last) if !after.is_empty() => last.clone(),
            Some(_) | None => {
                let mut last = Bytes::new();
                state.scan(table, &[], None, true, &mut |key, _| {
                    last = Bytes::copy_from_slice(key);
                    false
                })?;
                self.catalog_mut().scan_ends.insert(scan, last.clone());
                last
            }
        };
        if after >= &last[..] {
            return Ok(RowBatch::default());
        }
        rows_before(state, table, after, Some(&[&last[..], &[0]].concat()), rows)
    }
}

impl Catalog {
    /// Removes the last keys of the scans that have finished or were cancelled.
    pub(crate) fn forget_ended_scans(&mut self) {
        if self.scan_ends.is_empty() {
            return;
        }
        let mut running = BTreeSet::new();
        let indexes = self.indexes.values().flat_map(|indexes| &indexes.stored);
        running.extend(indexes.filter(|(_, it)| it.done.is_none()).map(|(id, _)| (*id, 0)));
        let checks = self.row_checks.values().chain(self.background_checks.values());
        let checks = checks.flat_map(|checks| &checks.tables);
        running.extend(checks.filter(|(_, it)| !it.done).map(|(id, _)| (*id, 0)));
        for moving in self.moves.values().filter_map(|moves| moves.running.as_ref()) {
            let moves = moving.moves.iter().zip(0..).filter(|(it, _)| it.done.is_none());
            running.extend(moves.map(|(_, number)| (moving.links, number)));
        }
        running.extend(
            self.steps
                .values()
                .flat_map(|it| it.open())
                .map(|it| (it.ledger, it.scan)),
        );
        for (name, conversions) in self.conversions.iter() {
            let tables = conversions.iter().filter(|(_, it)| it.done.is_none());
            let ids = tables.filter_map(|(table, _)| self.applications.get(name)?.tables.get(table));
            running.extend(ids.map(|id| (*id, 0)));
        }
        self.scan_ends.retain(|scan, _| running.contains(scan));
    }
}

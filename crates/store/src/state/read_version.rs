//! Reads of one version of the state, beside later writes and checkpoints (docs/adr/0049).

use std::sync::Arc;

use machine::{Row, StateError, StateRead, TableId};
use parking_lot::{Mutex, RwLock};

use super::gaps::{Gaps, KeyRange};
use super::key::HashedKey;
use super::layer::Layer;
use super::old_rows::{OldRows, Sealed};
use super::scan::Scan;
use super::{Backend, ColdReads, Memory, State, Walk};

/// The number of dirty rows that a scan copies first. Most scans need few rows.
const FIRST_PAGE_ROWS: usize = if cfg!(test) { 2 } else { 32 };
/// The number of dirty rows that a scan copies at most while it excludes the writer.
const PAGE_ROWS_MAX: usize = 1024;

/// The rows as of one moment. It does not borrow the state, and holds no lock that the writer needs while it reads the
/// backend or calls a visitor.
///
/// It retains at most the rows that were not durable at that moment, the remainder of their checkpoint, and one view of the backend.
pub struct ReadVersion {
    memory: Arc<RwLock<Memory>>,
    backend: Arc<dyn Backend>,
    cold_reads: Option<Arc<ColdReads>>,
    old_rows: Arc<OldRows>,
    /// The rows of the checkpoint that was in progress. The backend may or may not have them yet.
    frozen: Option<Arc<Layer>>,
    /// A private copy, because a later deletion can create a gap that hides a row of this version.
    gaps: Mutex<Gaps>,
}

impl State {
    /// Returns the current version of the rows. Its cost does not depend on their number.
    #[must_use]
    pub fn read_version(&self) -> ReadVersion {
        let memory = self.memory.read();
        let gaps = memory.gaps.lock().clone();
        ReadVersion {
            memory: self.memory.clone(),
            backend: self.backend.clone(),
            cold_reads: None,
            old_rows: memory.rows.retain_old_rows(),
            frozen: self.frozen.clone(),
            gaps: Mutex::new(gaps),
        }
    }
}

impl ReadVersion {
    /// Counts this version's slow reads like those of the writer.
    #[must_use]
    pub fn counted_in(self, cold_reads: Arc<ColdReads>) -> ReadVersion {
        let cold_reads = Some(cold_reads);
        ReadVersion { cold_reads, ..self }
    }

    fn get_sealed(&self, sealed: &Sealed, table: TableId, key: &[u8]) -> Result<Option<Row>, StateError> {
        let position = sealed.layer.position_of(table, key);
        match position.and_then(|position| self.old_rows.row(&sealed.layer, position)) {
            Some(row) => Ok(row.map(|(row, _)| row)),
            None => sealed.below.get(table, key),
        }
    }

    /// Copies the first `count` dirty rows of `rest`. Returns them with the range that they cover, and removes that range
    /// from `rest`.
    fn next_page(&self, table: TableId, rest: &mut KeyRange, reverse: bool, count: usize) -> (Layer, KeyRange) {
        let copy = |layer: &Layer| layer.excerpt(table, rest, reverse, count, |at| self.old_rows.row(layer, at));
        let memory = self.memory.read();
        let (page, next_key) = match self.old_rows.sealed() {
            Some(sealed) => {
                drop(memory);
                copy(&sealed.layer)
            }
            None => copy(memory.rows.dirty()),
        };
        (page, rest.take_before(next_key.as_deref(), reverse))
    }

    /// Walks the rows of the earlier checkpoints. The backend has them until a later checkpoint is written, so each row is
    /// used only if no such checkpoint had begun when it was read.
    fn walk_stored(
        &self,
        table: TableId,
        range: &KeyRange,
        reverse: bool,
        visit: &mut Walk<'_>,
    ) -> Result<(), StateError> {
        let mut rest = range.clone();
        let mut sealed = self.old_rows.sealed();
        if sealed.is_none() {
            let (start, end) = range.bounds();
            self.backend.walk(table, start, end, reverse, &mut |removed, item| {
                sealed = self.old_rows.sealed();
                if let (None, Some((key, _))) = (sealed, item) {
                    rest.start_after(key, reverse);
                }
                sealed.is_none() && visit(removed, item)
            })?;
        }
        let Some(sealed) = sealed else {
            return Ok(());
        };
        let mut wants_more = true;
        if !rest.is_empty() {
            let (start, end) = rest.bounds();
            sealed.below.scan(table, start, end, reverse, &mut |key, row| {
                wants_more = visit(0, Some((key, row)));
                wants_more
            })?;
        }
        if wants_more {
            visit(0, None);
        }
        Ok(())
    }

    /// Records a gap of this version, and shares it with later reads if it is still empty.
    fn record_gap(&self, table: TableId, range: KeyRange, removed: u64) {
        self.gaps.lock().add(table, range.clone(), removed);
        let memory = self.memory.read();
        if self.old_rows.sealed().is_none() && !self.old_rows.may_have_changed(memory.rows.dirty(), table, &range) {
            memory.gaps.lock().add(table, range, removed);
        }
    }

    #[cfg(test)]
    pub(super) fn saved_rows(&self) -> usize {
        self.old_rows.saved_rows()
    }
}

impl StateRead for ReadVersion {
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Row>, StateError> {
        let full_key = HashedKey::new(table, key);
        let memory = self.memory.read();
        if let Some(sealed) = self.old_rows.sealed() {
            drop(memory);
            return self.get_sealed(sealed, table, key);
        }
        let position = memory.rows.dirty_position(&full_key);
        let found = match position {
            Some(position) => self.old_rows.row(memory.rows.dirty(), position),
            None => memory.rows.get(&full_key).map(Option::<&_>::cloned),
        };
        if let Some(row) = found {
            return Ok(row.map(|(row, _)| row));
        }
        if let Some(row) = memory.cache.get(&full_key) {
            return Ok(row);
        }
        drop(memory);
        // The index has only the later write of this key, so it does not lead to the checkpoint in progress.
        if let Some(frozen) = self.frozen.as_ref().filter(|_| position.is_some())
            && let Some(position) = frozen.position_of(table, key)
        {
            return Ok(frozen.row(position).map(|(row, _)| row.clone()));
        }
        let read = || self.backend.get(table, key);
        let row = self
            .cold_reads
            .as_ref()
            .map_or_else(read, |counter| counter.time(read))?;
        let memory = self.memory.read();
        if let Some(sealed) = self.old_rows.sealed() {
            drop(memory);
            return sealed.below.get(table, key);
        }
        // The cache may have only current rows.
        if memory.rows.get(&full_key).is_none() {
            memory.cache.set(&full_key, row.clone());
        }
        Ok(row)
    }

    fn scan(
        &self,
        table: TableId,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &Row) -> bool,
    ) -> Result<(), StateError> {
        let mut rest = KeyRange::new(start, end);
        let mut count = FIRST_PAGE_ROWS;
        let mut wants_more = true;
        while wants_more && !rest.is_empty() {
            self.gaps.lock().cut(table, &mut rest, reverse);
            if rest.is_empty() {
                break;
            }
            let (page, range) = self.next_page(table, &mut rest, reverse, count);
            let layers = [
                page.ordered_if_has(table),
                self.frozen.as_ref().and_then(|frozen| frozen.ordered_if_has(table)),
            ];
            let scan = Scan {
                stored: &|range, visit| self.walk_stored(table, range, reverse, visit),
                layers: &layers,
                gaps: &self.gaps,
                record_gap: &|range, removed| self.record_gap(table, range, removed),
                table,
                reverse,
            };
            scan.run(range, &mut |key, row| {
                wants_more = visit(key, row);
                wants_more
            })?;
            count = PAGE_ROWS_MAX.min(4 * count);
        }
        Ok(())
    }
}

//! Loads scanned rows into a key range that has neither local rows nor records, as in a first copy.
//!
//! The result is the same as that of [`Machine::apply_each`]. However, one scan of the range replaces the reads of each
//! row and its record, and no row can have a rival.

use bytes::Bytes;

use super::batch::CHUNK_ROWS;
use super::ledger::{Kind, Listed, Record};
use super::pass::Pass;
use crate::command::imports::Imports;
use crate::command::tables::Tables;
use crate::command::write_path::{WriteCause, WriteOrigin, WritePath};
use crate::migration::model::journal::SourceRow;
use crate::state::machine::{Machine, World};
use crate::state::system::ORIGIN_TABLE;
use crate::{EventView, Misuse, Offset, Row, RowHash, StateError, StateRead, StateTxn, Stop, TableId};

impl Machine {
    /// Loads a prefix of `rows`, and returns its length. The caller must apply the rest in the general way, and must have
    /// checked that the rows have no records.
    pub(super) fn bulk_load(
        &mut self,
        pass: &mut Pass<'_>,
        position: usize,
        rows: &[(Bytes, SourceRow)],
        world: &mut World<'_>,
    ) -> Result<usize, Stop> {
        let Some(table) = vacant_table(pass, position, rows, &*world.txn)? else {
            return Ok(0);
        };
        let mut loaded = 0;
        for chunk in rows.chunks(CHUNK_ROWS) {
            if !self.load_chunk(pass, position, table, chunk, world)? {
                break;
            }
            loaded += chunk.len();
        }
        Ok(loaded)
    }

    /// Writes rows with their records. Returns false, and changes nothing, if one of them needs a decision.
    fn load_chunk(
        &mut self,
        pass: &mut Pass<'_>,
        position: usize,
        table: TableId,
        rows: &[(Bytes, SourceRow)],
        world: &mut World<'_>,
    ) -> Result<bool, Stop> {
        let (catalog, plan) = (self.catalog.clone(), pass.plan);
        let name = &plan.tables[position].to;
        // A running move could write other rows into the range.
        let tables = Tables::of(&catalog, &plan.application).filter(|tables| tables.moving().is_none());
        let Some(tables) = tables.filter(|tables| tables.id(name) == Some(table)) else {
            return Ok(false);
        };
        let origin = WriteOrigin {
            cause: WriteCause::Replication,
            index: pass.index,
            position: pass.batches,
        };
        let mut imports = Imports::new(WritePath::new(
            &origin,
            &tables,
            &*world.txn,
            world.converter,
            pass.time,
        ));
        let written = match write_rows(&mut imports, name, rows, pass.is_upgrade()) {
            Ok(Some(written)) => written,
            Ok(None) | Err(Misuse::Failed(_)) => return Ok(false),
            Err(Misuse::Stop(stop)) => return Err(stop),
        };
        let mut writes = imports.into_path().take_writes();
        let txn = &mut *world.txn;
        self.commit(&mut writes, &origin, &tables, &mut Inserting { txn, table })?;

        let source = &mut pass.state.sources[position];
        let mut record_key = pass.ledger.key(Kind::Record, source.space, &[]);
        let prefix_bytes = record_key.len();
        for ((key, row), hash) in rows.iter().zip(&written.hashes) {
            record_key.truncate(prefix_bytes);
            record_key.extend_from_slice(key);
            let record = Row::system(Record::pack_in_place(row.hash, *hash));
            (self.position.digest).add(RowHash::of(ORIGIN_TABLE, &record_key, &record));
            world.txn.insert(ORIGIN_TABLE, &record_key, record);
            source.consumed.replace(None, Some(row.hash));
        }
        source.scan = rows.last().map(|(key, _)| key.clone());
        source.transformed += written.converted;
        if let Some(target) = pass.state.targets.get_mut(name) {
            for hash in written.hashes {
                target.produced.replace(None, Some(hash));
            }
        }
        pass.progress[position].read += rows.len() as u64;
        pass.progress[position].written += rows.len() as u64;
        pass.batches += 1;
        Ok(true)
    }
}

/// Returns the local table, if the rows keep their table and key, and it has no row in their key range.
fn vacant_table(
    pass: &Pass<'_>,
    position: usize,
    rows: &[(Bytes, SourceRow)],
    state: &dyn StateRead,
) -> Result<Option<TableId>, StateError> {
    let (source, spec) = (&pass.state.sources[position], &pass.plan.tables[position]);
    let is_plain = pass.state.mapping.is_identity(spec, position)
        && !pass.retains_rows(position)
        && !pass.is_reverse()
        && rows.iter().all(|(_, row)| row.later.is_none())
        && pass.state.skips.is_empty();
    let target = pass.state.targets.get(&spec.to);
    let table = target.filter(|target| is_plain && target.space == source.space);
    let Some((table, (last, _))) = table.and_then(|target| target.table).zip(rows.last()) else {
        return Ok(None);
    };
    let range = (source.scan.as_deref().unwrap_or_default(), Some(&last[..]));
    let existing = Listed::scan(state, table, &[], range, 1)?;
    Ok(existing.rows.is_empty().then_some(table))
}

/// The rows that an import has buffered.
struct Written {
    /// The hash of each row as it will be stored.
    hashes: Vec<u128>,
    /// The number of rows that were converted to another shape.
    converted: u64,
}

/// Buffers the rows and their index entries. Returns `None` if they add a duplicate to a unique index.
fn write_rows(
    imports: &mut Imports<'_>,
    table: &str,
    rows: &[(Bytes, SourceRow)],
    is_upgrade: bool,
) -> Result<Option<Written>, Misuse> {
    let (mut hashes, mut converted) = (Vec::with_capacity(rows.len()), 0);
    for (key, row) in rows {
        let stored = imports.put_image(table, key, &row.image)?;
        if is_upgrade {
            imports.require_readable_image(table, key, &stored)?;
        }
        if stored.shape != row.image.shape {
            imports.retain_original(table, key, row.image.shape, Some(&row.image.document))?;
        }
        hashes.push(stored.hash(key));
        converted += u64::from(stored.shape != row.image.shape);
    }
    let is_unique = imports.finish_replication()?.is_empty();
    Ok(is_unique.then_some(Written { hashes, converted }))
}

/// A transaction whose writes to `table` all create rows, so that it need not read the rows that they replace.
struct Inserting<'t> {
    txn: &'t mut dyn StateTxn,
    table: TableId,
}

impl StateRead for Inserting<'_> {
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Row>, StateError> {
        self.txn.get(table, key)
    }

    fn scan(
        &self,
        table: TableId,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &Row) -> bool,
    ) -> Result<(), StateError> {
        self.txn.scan(table, start, end, reverse, visit)
    }
}

impl StateTxn for Inserting<'_> {
    fn put(&mut self, table: TableId, key: &[u8], row: Row) {
        self.txn.put(table, key, row);
    }

    fn delete(&mut self, table: TableId, key: &[u8]) {
        self.txn.delete(table, key);
    }

    fn replace(
        &mut self,
        table: TableId,
        key: &[u8],
        row: Option<(Row, RowHash)>,
    ) -> Result<Option<RowHash>, StateError> {
        match row {
            Some((row, _)) if table == self.table => {
                self.txn.insert(table, key, row);
                Ok(None)
            }
            row => self.txn.replace(table, key, row),
        }
    }

    fn emit(&mut self, stream: &str, event: EventView<'_>) {
        self.txn.emit(stream, event);
    }

    fn emit_batch(&mut self, stream: &str, base: Offset, batch: Bytes) {
        self.txn.emit_batch(stream, base, batch);
    }
}

//! Applies one batch of a row conversion per entry.

use bytes::Bytes;

use super::next_batch;
use crate::command::buffer::RowId;
use crate::command::tables::Tables;
use crate::command::write_path::{WriteCause, WriteOrigin, WritePath};
use crate::log::codec::Codec;
use crate::state::digested_rows::replace_row;
use crate::state::effects::Writes;
use crate::state::machine::{Machine, World};
use crate::{ConvertRows, Decision, Failure, Feature, Index, Misuse, Row, Stop, TableId, limits, refused};

/// The result of converting a batch.
#[derive(Default)]
struct Converted {
    rows: Vec<(Bytes, Row)>,
    failed: Vec<(Bytes, Failure)>,
    /// The number of rows examined before the output reached the entry's size limit.
    examined: u64,
    /// The key of the last examined row.
    last: Option<Bytes>,
}

impl Machine {
    /// Converts the next batch of a table's rows, or rejects the entry.
    pub(crate) fn convert_rows(
        &mut self,
        index: Index,
        convert: &ConvertRows,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        let name = &convert.application;
        // Apply determines the next batch, identically on every node. The entry only chooses its size.
        let due = next_batch(&self.catalog, name, convert.rows);
        let catalog = self.catalog.clone();
        let known = Tables::of(&catalog, name).and_then(|tables| Some((tables.id(&convert.table)?, tables)));
        let Some((id, tables)) = known.filter(|_| due.as_ref() == Some(convert)) else {
            let reason = format!(
                "the conversion batch for {name} is stale: the conversion has changed since the batch was proposed"
            );
            return Ok(refused("no_conversion", reason));
        };
        let found = self.scan_batch((id, 0), &*world.txn, id, &convert.after, convert.rows)?;
        let all = found.rows.len();
        let origin = WriteOrigin::of_entry(WriteCause::Conversion, index);
        let mut path = WritePath::new(&origin, &tables, &*world.txn, world.converter, self.position.time);
        let converted = convert_batch(&mut path, id, convert, found.rows)?;
        let mut writes = path.finish_batch()?;
        world.converter.end_entry();
        let (examined, count) = (converted.examined, converted.rows.len() as u64);
        let more = found.more || examined < all as u64;
        // Remainders are updated against the stored rows, so the converted rows bypass the buffer.
        for (key, row) in converted.rows {
            replace_row(&mut self.position.digest, world.txn, id, &key, Some(row))?;
        }
        self.commit(&mut writes, &origin, &tables, world.txn)?;
        let time = self.position.time;
        let known = self.catalog_mut().conversions.get_mut(name);
        if let Some(conversion) = known.and_then(|conversions| conversions.get_mut(&convert.table)) {
            conversion.reached = converted.last.unwrap_or_else(|| convert.after.clone());
            conversion.examined += examined;
            conversion.converted += count;
            conversion.done = (!more).then_some(time);
            for (key, failure) in converted.failed {
                conversion.record_failure(key, failure.to_string());
            }
            // The progress is part of the digest that the nodes compare. Human-readable reasons are not, from
            // `WordlessDigests` on.
            let mut compared = conversion.clone();
            if catalog.has(Feature::WordlessDigests) {
                compared.samples.clear();
            }
            self.position.digest.chain(&compared.to_bytes());
        }
        self.catalog_mut().forget_ended_scans();
        if !more {
            self.convert_correct_rows(convert, (id, &origin), &tables, world);
            self.remove_idle_stores(name, &*world.txn)?;
        }
        Ok(Decision::Done { index })
    }
}

/// Returns the writes that convert one row.
pub(crate) fn convert_row(
    mut path: WritePath<'_>,
    id: TableId,
    convert: &ConvertRows,
    row: (Bytes, Row),
) -> Result<Writes, Misuse> {
    let mut converted = convert_batch(&mut path, id, convert, vec![row]).map_err(Misuse::Stop)?;
    if let Some((_, failure)) = converted.failed.pop() {
        return Err(Misuse::Failed(failure));
    }
    let mut writes = path.finish_batch().map_err(Misuse::Stop)?.effects.writes;
    for (key, row) in converted.rows {
        writes.insert(id, &key, Some(row));
    }
    Ok(writes)
}

/// Converts those rows that are not in the target shape yet. Updates their index entries, which another version's converter
/// may have produced.
fn convert_batch(
    path: &mut WritePath<'_>,
    id: TableId,
    convert: &ConvertRows,
    rows: Vec<(Bytes, Row)>,
) -> Result<Converted, Stop> {
    let mut converted = Converted::default();
    let mut bytes = 0;
    for (key, row) in rows {
        if bytes >= limits::CONVERT_BYTES_MAX {
            break;
        }
        converted.examined += 1;
        converted.last = Some(key.clone());
        let at = RowId::new(&convert.table, id, &key);
        let is_current = row.shape == convert.to;
        // A row that is already converted can still have a remainder that the finalization has discarded.
        let row = path
            .remainders
            .in_shape(&mut path.buffer, at, &row, convert.to)
            .map(|it| Row::new(convert.to, it));
        match row.and_then(|row| path.remainders.rebase(&mut path.buffer, at, &row, None).map(|()| row)) {
            Ok(_) if is_current => {}
            Ok(row) => {
                bytes += row.document.len();
                path.indexes
                    .reindex_row(&mut path.buffer, &mut path.remainders, &mut path.checks, id, &key, &row)?;
                converted.rows.push((key, row));
            }
            Err(Misuse::Failed(failure)) => converted.failed.push((key, failure)),
            Err(Misuse::Stop(stop)) => return Err(stop),
        }
    }
    Ok(converted)
}

//! Maintains the rows that differ from the stored ones, and reads the result.
//!
//! Invariant: after each set of writes, the overlay has exactly the keys whose correct row differs from the stored one. It includes expiry
//! times, and rows that have expired are hidden but never deleted in it. Other timers and calls are never in it, because the commands that
//! they ran are part of the history.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::model::{Corrected, Correction, RowChange};
use super::overlay::Overlaid;
use crate::apps::conversion::convert_row;
use crate::calls::model::rows::CALL_TABLE;
use crate::command::tables::Tables;
use crate::command::write_path::{WriteCause, WriteOrigin, WritePath};
use crate::repair::RepairRange;
use crate::state::effects::Writes;
use crate::tables::model::timers::{self, TIMER_TABLE};
use crate::{
    Applications, Catalog, ConvertRows, EXPIRY, Index, Machine, Misuse, Row, StateError, StateRead, TableId, TimeMs,
    World,
};

/// The memory of a row in the overlay, without its key and document.
const OVERLAY_ROW_BYTES: usize = 160;

/// The limit on the current and the correct documents of all wrong rows.
const CORRECTED_BYTES_MAX: usize = 36 << 20;

fn rows_of(writes: &Writes) -> impl Iterator<Item = (TableId, &[u8], &Option<Row>)> {
    writes.all().filter(|(table, key, _)| {
        *table != CALL_TABLE && (*table != TIMER_TABLE || timers::expiring_row(key).is_some())
    })
}

/// Returns the distinct rows among `keys`, with each expiry time replaced by its row.
pub(super) fn affected_rows<'k>(keys: impl Iterator<Item = (TableId, &'k [u8])>) -> BTreeSet<(TableId, &'k [u8])> {
    let row_of = |(id, key)| {
        if id == TIMER_TABLE {
            timers::expiring_row(key)
        } else {
            Some((id, key))
        }
    };
    keys.filter_map(row_of).collect()
}

/// Returns a copy of a catalog in which every table of an application may have expiring rows, because the correct ones may.
pub(super) fn with_expiry(real: &Catalog, application: &str) -> Catalog {
    let mut catalog = real.clone();
    catalog.expiring.extend(real.tables_of(application));
    catalog
}

impl Correction {
    pub(super) fn is_empty(&self) -> bool {
        self.overlay.is_empty()
    }

    fn differs(&self, table: TableId, key: &[u8]) -> bool {
        self.overlay.get(&table).is_some_and(|rows| rows.contains_key(key))
    }

    pub(super) fn stop(&mut self, index: Index, reason: impl std::fmt::Display) {
        self.obstacle
            .get_or_insert_with(|| format!("at entry {index}, {reason}"));
    }

    /// Returns whether an earlier repair or compensation is a part of this correction.
    pub(super) fn includes(&mut self, index: Index, earlier: &RepairRange) -> bool {
        if self.range.overlaps(earlier) && !self.range.contains(earlier) {
            self.stop(
                index,
                format!("{earlier} were repaired together: include all of them in the plan, or none"),
            );
        }
        self.range.contains(earlier)
    }

    /// Returns the obstacle if the running version can read something that was derived from wrong rows.
    pub(super) fn derived_obstacle(&self, tables: &Tables<'_>) -> Option<String> {
        let (catalog, name) = (tables.catalog, &tables.version.manifest.application);
        let switched = catalog.applications.get(name).and_then(|it| it.history.last());
        self.tainted.iter().find_map(|(id, index)| {
            let is_index = catalog.indexes.get(name).is_some_and(|it| it.stored.contains_key(id));
            let what = match tables.name(*id) {
                Some(_) => "a migration converted the wrong rows",
                None if is_index && switched.is_some_and(|(at, _)| at > index) => {
                    "an index was built from the wrong rows"
                }
                None => return None,
            };
            Some(format!(
                "at entry {index}, {what}: correct them with commands of the application"
            ))
        })
    }

    /// Returns the table for which `id` retains rows or values that the active version does not read.
    fn retained_name<'a>(
        &'a self,
        catalog: &'a Catalog,
        application: &str,
        id: TableId,
        existing: &BTreeSet<TableId>,
    ) -> Option<&'a String> {
        let store = catalog.stores(application).iter().find(|it| it.id == id);
        store
            .map(|it| &it.table)
            .or(self.tables.get(&id).filter(|_| existing.contains(&id)))
    }

    /// Updates the overlay for `real` writes that are about to be stored, where `correct` should have been.
    pub(super) fn settle(
        &mut self,
        real: &Writes,
        correct: &Writes,
        tables: &Tables<'_>,
        state: &dyn StateRead,
    ) -> Result<(), StateError> {
        let overlay = &mut self.overlay;
        let mut updates = Vec::new();
        for (table, key, _) in rows_of(real).chain(rows_of(correct)) {
            let stored = real
                .get(table, key)
                .cloned()
                .map_or_else(|| state.get(table, key), Ok)?;
            let unchanged = || Overlaid { overlay, stored: state }.get(table, key);
            let row = correct.get(table, key).cloned().map_or_else(unchanged, Ok)?;
            updates.push((table, key, (row != stored).then_some(row)));
        }
        for (table, key, row) in updates {
            let rows = overlay.entry(table).or_default();
            let size =
                |row: &Option<Row>| OVERLAY_ROW_BYTES + key.len() + row.as_ref().map_or(0, |it| it.document.len());
            self.bytes -= rows.remove(key).as_ref().map_or(0, size);
            let Some(row) = row else { continue };
            self.bytes += size(&row);
            rows.insert(Bytes::copy_from_slice(key), row);
            if let Some(name) = tables.name(table) {
                self.tables.entry(table).or_insert_with(|| name.to_owned());
            }
        }
        overlay.retain(|_, rows| !rows.is_empty());
        Ok(())
    }

    /// Follows writes that no command has made.
    pub(super) fn follow(
        &mut self,
        writes: &Writes,
        origin: &WriteOrigin<'_>,
        tables: &Tables<'_>,
        state: &dyn StateRead,
    ) -> Result<(), StateError> {
        let is_affected = rows_of(writes).any(|(table, key, _)| self.differs(table, key));
        let reason = match origin.cause {
            WriteCause::Repair(range) if self.includes(origin.index, range) => {
                return self.settle(writes, &Writes::default(), tables, state);
            }
            _ if self.is_empty() => return Ok(()),
            WriteCause::Expiry => return self.follow_expiry(writes, tables, state),
            WriteCause::MoveBackfill | WriteCause::StepBackfill | WriteCause::IndexBackfill => {
                for (table, ..) in rows_of(writes) {
                    self.tainted.entry(table).or_insert(origin.index);
                }
                self.obstacle = self.obstacle.take().or_else(|| self.derived_obstacle(tables));
                return Ok(());
            }
            _ if !is_affected => return Ok(()),
            WriteCause::Repair(range) => {
                format!("the repair of {range} changed a wrong row: include them in the plan, with their fixed code")
            }
            WriteCause::Import | WriteCause::Replication => "an import replaced a wrong row".to_owned(),
            _ => "a migration converted a wrong row".to_owned(),
        };
        self.stop(origin.index, reason);
        Ok(())
    }

    /// Follows the deletion of an expired row, whose expiry time has already left the state.
    fn follow_expiry(&mut self, writes: &Writes, tables: &Tables<'_>, state: &dyn StateRead) -> Result<(), StateError> {
        let (mut correct, mut remains) = (Writes::default(), false);
        for (table, key, _) in rows_of(writes).filter(|(table, ..)| tables.name(*table).is_some()) {
            let timer = timers::key_of(&timers::owner_of_rows(&tables.version.manifest.application, table), key);
            if self.differs(TIMER_TABLE, &timer) {
                remains = true;
            } else if self.differs(table, key) {
                // The correct row expires now too. Deleting it would leave its own index entries behind.
                correct.insert(TIMER_TABLE, &timer, Some(Row::system(timers::row_of(TimeMs(0), &[]))));
                remains = true;
            }
        }
        self.settle(writes, if remains { &correct } else { writes }, tables, state)
    }
}

impl Machine {
    /// Converts a table's correct rows once its stored rows are converted, because a later version may not read their shape.
    pub(crate) fn convert_correct_rows(
        &mut self,
        convert: &ConvertRows,
        (id, origin): (TableId, &WriteOrigin<'_>),
        tables: &Tables<'_>,
        world: &mut World<'_>,
    ) {
        let Some(correction) = self.observer.as_mut().and_then(|it| it.correction.as_mut()) else {
            return;
        };
        let keys = Vec::from_iter(
            correction
                .overlay
                .get(&id)
                .into_iter()
                .flat_map(|it| it.keys().cloned()),
        );
        for key in keys {
            let (overlay, stored) = (&correction.overlay, &*world.txn as &dyn StateRead);
            let Some(row) = overlay.get(&id).and_then(|rows| rows.get(&key)?.clone()) else {
                continue;
            };
            let state = Overlaid { overlay, stored };
            let path = WritePath::new(origin, tables, &state, world.converter, self.position.time);
            let settled = convert_row(path, id, convert, (key.clone(), row)).and_then(|writes| {
                let settled = correction.settle(&Writes::default(), &writes, tables, stored);
                settled.map_err(|error| Misuse::Stop(error.into()))
            });
            world.converter.end_entry();
            // A later command may replace a row that cannot be converted.
            if let Err(error @ Misuse::Stop(_)) = settled {
                return correction.stop(origin.index, unreadable(&convert.table, &key, error));
            }
        }
    }

    /// Returns the current and the correct value of each wrong row, as the active version reads them.
    ///
    /// # Errors
    /// Returns the reason why the correct rows are unknown.
    pub fn corrected_rows(&self, state: &dyn StateRead, converter: &mut dyn Applications) -> Result<Corrected, String> {
        let (observer, mut corrected) = (self.observer.as_ref(), Corrected::default());
        let Some((name, correction)) =
            observer.and_then(|it| Some((it.application.as_ref()?, it.correction.as_ref()?)))
        else {
            return Ok(corrected);
        };
        let (catalog, existing) = (with_expiry(&self.catalog, name), self.catalog.tables_of(name));
        let tables = Tables::of(&catalog, name).ok_or_else(|| format!("{name} has been removed"))?;
        if let Some(obstacle) = correction
            .obstacle
            .clone()
            .or_else(|| correction.derived_obstacle(&tables))
        {
            return Err(obstacle);
        }
        let overlaid = Overlaid {
            overlay: &correction.overlay,
            stored: state,
        };
        let keys = correction
            .overlay
            .iter()
            .flat_map(|(id, rows)| rows.keys().map(|key| (*id, &key[..])));
        let mut bytes = 0;
        for (id, key) in affected_rows(keys) {
            let Some(table) = tables.name(id) else {
                if let Some(table) = correction.retained_name(&catalog, name, id, &existing) {
                    *corrected.retained.entry(table.clone()).or_default() += 1;
                }
                continue;
            };
            let mut read = |state| {
                self.row_with_expiry(&tables, state, converter, table, key)
                    .map_err(|error| unreadable(table, key, error))
            };
            let (current, correct) = (read(state)?, read(&overlaid)?);
            let shape = tables.version.manifest.table(table).map(|it| it.shape);
            let stored = correction.overlay.get(&id).and_then(|rows| rows.get(key)?.as_ref());
            // The row can have wrong fields that the active shape lacks.
            if current == correct && current.1.is_some() && stored.is_some_and(|row| Some(row.shape) > shape) {
                *corrected.retained.entry(table.to_owned()).or_default() += 1;
            }
            if current != correct {
                bytes += current.1.iter().chain(&correct.1).map(Bytes::len).sum::<usize>();
                if bytes > CORRECTED_BYTES_MAX {
                    return Err(format!(
                        "the wrong rows exceed {CORRECTED_BYTES_MAX} bytes: repair a part of the range"
                    ));
                }
                let (table, key) = (table.to_owned(), Bytes::copy_from_slice(key));
                corrected.rows.push(RowChange {
                    table,
                    key,
                    expiries: [current.0, correct.0],
                    before: current.1,
                    after: correct.1,
                });
            }
        }
        converter.end_entry();
        corrected
            .rows
            .sort_by(|a, b| (&a.table, &a.key).cmp(&(&b.table, &b.key)));
        Ok(corrected)
    }

    /// Returns a row's expiry time and document, as a command would read them.
    pub(super) fn row_with_expiry(
        &self,
        tables: &Tables<'_>,
        state: &dyn StateRead,
        converter: &mut dyn Applications,
        table: &str,
        key: &[u8],
    ) -> Result<(Option<TimeMs>, Option<Bytes>), Misuse> {
        let mut path = WritePath::read_only(tables, state, converter, self.position.time, self.position.applied);
        path.buffer.hide_expired_at(self.position.time);
        let (document, expiry) = (path.get(table, key)?, path.get(&format!("{EXPIRY}{table}"), key)?);
        let expiry = expiry.and_then(|text| std::str::from_utf8(&text).ok()?.parse().ok().map(TimeMs));
        Ok((expiry.filter(|_| document.is_some()), document))
    }
}

fn unreadable(table: &str, key: &[u8], error: Misuse) -> String {
    let key = String::from_utf8_lossy(key);
    format!("row {key:?} of table {table} cannot be read: {}", reason_of(error))
}

pub(super) fn reason_of(error: Misuse) -> String {
    match error {
        Misuse::Failed(failure) => failure.message(),
        Misuse::Stop(stop) => stop.reason().to_owned(),
    }
}

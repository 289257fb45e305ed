//! Counts the values that an upgrade discards if it is finalized at its switch. Such a change is never open, so the scans
//! that prepare it must do the counting.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::Discards;
use crate::command::buffer::RowId;
use crate::command::tables::Tables;
use crate::command::write_path::WritePath;
use crate::state::machine::{Machine, World};
use crate::tables::batch::RowBatch;
use crate::tables::model::steps::spec::Layout;
use crate::{Feature, Misuse, Stop, TableId, truncate_middle};

// These values determine replicated state. Changing one requires a new level.

/// The number of rows per table that are examined.
const ROWS_MAX: u64 = 10_000;
/// The number of fields per table that are counted separately.
const FIELDS_MAX: usize = 50;
const POINTER_BYTES_MAX: usize = 200;

impl Machine {
    /// Counts the discarded values in a batch of one of the active version's tables. Returns the key after which
    /// the count continues, if it does. Only a step's rows can cost enough to end it within the batch.
    pub(crate) fn count_discards(
        &mut self,
        name: &str,
        id: TableId,
        batch: &RowBatch,
        world: &mut World<'_>,
    ) -> Result<Option<Bytes>, Stop> {
        let catalog = self.catalog.clone();
        let mut upcoming = catalog.upcoming_changes(name);
        let upcoming = upcoming.find(|(.., it)| it.finalize && catalog.has(Feature::Remainders));
        let Some(((change, _, upgrade), tables)) = upcoming.zip(Tables::of(&catalog, name)) else {
            return Ok(None);
        };
        let known = catalog.discards.get(name).filter(|it| it.change == change);
        let is_due = |table: &&str| {
            known
                .and_then(|it| it.tables.get(*table))
                .is_none_or(|it| it.examined < ROWS_MAX)
        };
        let Some(table) = tables.name(id).filter(is_due) else {
            return Ok(None);
        };
        let mut all = known.map_or_else(BTreeMap::new, |it| it.tables.clone());
        let counts = all.entry(table.to_owned()).or_default();
        let (time, index) = (self.position.time, self.position.applied);
        let mut path = WritePath::read_only(&tables, &*world.txn, world.converter, time, index);
        let has_step = catalog.has(Feature::StepDiscards)
            && catalog.open_steps(name).any(|it| it.name_in(Layout::Old, id).is_some());
        let (mut rows, mut last, mut group) = (batch.rows.iter(), None, Default::default());
        while counts.examined < ROWS_MAX
            && (!has_step || path.steps().may_convert_more())
            && let Some((key, row)) = rows.next()
        {
            last = Some(key.clone());
            let lost = if has_step {
                path.steps().values_only_in_old_layout(id, key, &mut group)
            } else {
                path.values_lost_in(upgrade.to, RowId::new(table, id, key), row, &mut counts.is_estimate)
            };
            // A row that cannot be converted blocks the switch instead.
            let lost = match lost {
                Err(Misuse::Stop(stop)) => return Err(stop),
                lost => lost.unwrap_or_default(),
            };
            counts.examined += 1;
            for item in lost.iter().filter(|item| item.value.is_some()) {
                let pointer = truncate_middle(&item.pointer, POINTER_BYTES_MAX);
                counts.values += 1;
                if counts.fields.len() < FIELDS_MAX || counts.fields.contains_key(&pointer) {
                    *counts.fields.entry(pointer).or_default() += 1;
                }
            }
        }
        counts.is_complete = !batch.more && rows.len() == 0;
        let continues = !counts.is_complete && counts.examined < ROWS_MAX;
        world.converter.end_entry();
        let discards = Discards { change, tables: all };
        self.catalog_mut().discards.insert(name.to_owned(), discards);
        Ok(last.filter(|_| continues))
    }
}

//! The part of steps that acts at each write: it records the previous content of each row that a step reads. `steps`
//! converts the affected groups at the end of the command.

mod reverted;
mod run;

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::command::buffer::RowBuffer;
use crate::command::expiry::RowExpiry;
use crate::command::remainders::Remainders;
use crate::tables::model::steps::Value;
use crate::tables::model::steps::spec::Layout;
use crate::{Misuse, Shape, TableId};

pub(crate) use reverted::{copy_reverted_steps, reverted_steps, step_remainder};
pub(crate) use run::{Run, step_run, step_runs, step_value, written_layout};

/// The rows that have changed since the steps last ran, in each shape that a step reads.
pub(crate) type Changes = BTreeMap<(TableId, Shape), BTreeMap<Bytes, Previous>>;

#[derive(Debug)]
pub(crate) struct Previous {
    pub(crate) value: Option<Value>,
    /// Whether the row was deleted or had expired, even if it exists again.
    pub(crate) has_ended: bool,
}

/// Collects [`Changes`].
#[derive(Default)]
pub(crate) struct StepChanges {
    /// Invariant: a map is never empty.
    changes: Option<Changes>,
}

impl StepChanges {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.changes.is_none()
    }

    pub(crate) fn take(&mut self) -> Option<Changes> {
        self.changes.take()
    }

    /// Returns the changed rows of a table in one shape.
    pub(crate) fn rows_of(&mut self, table: (TableId, Shape)) -> &mut BTreeMap<Bytes, Previous> {
        self.changes.get_or_insert_default().entry(table).or_default()
    }

    /// Records a row that is about to be written or deleted, if a step reads it.
    #[inline(never)]
    pub(crate) fn record_for_steps(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        expiry: &RowExpiry,
        remainders: &mut Remainders,
        table: TableId,
        key: &[u8],
        is_deleted: bool,
    ) -> Result<(), Misuse> {
        for run in step_runs(buffer) {
            let layouts: &[Layout] = match (written_layout(buffer, run), run.running) {
                (Layout::New, _)
                    if run
                        .bound
                        .old
                        .iter()
                        .any(|(name, it)| it.0 == table && run.aggregates(name)) =>
                {
                    &[Layout::Old, Layout::New]
                }
                (Layout::New, _) => &[Layout::New],
                (Layout::Old, Some(running)) if running.name_in(Layout::New, table).is_none() => {
                    &[Layout::Old, Layout::New]
                }
                (Layout::Old, None) => &[Layout::Old],
                _ => &[],
            };
            for layout in layouts {
                for (name, binding) in run.bound.bindings(*layout).iter().filter(|(_, (id, _))| *id == table) {
                    let has_ended = is_deleted || buffer.is_expired(table, key)?;
                    if let Some(known) = self.rows_of(*binding).get_mut(key) {
                        known.has_ended |= has_ended;
                        continue;
                    }
                    let name = (name.clone(), Bytes::copy_from_slice(key));
                    let mut value = step_value(buffer, expiry, remainders, run, *layout, &name)?;
                    // The timer of an expired row is deleted before the row.
                    if let Some(value) = value.as_mut().filter(|_| is_deleted) {
                        value.expires = value.expires.or(expiry.due());
                    }
                    self.rows_of(*binding).insert(name.1, Previous { value, has_ended });
                }
            }
        }
        Ok(())
    }
}

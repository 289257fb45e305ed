//! Converts the groups that a set of writes has changed to the layout of the inactive version (docs/adr/0040).

mod aggregates;
mod backward;
mod calls;
mod capture;
mod conflicts;
mod forward;
mod groups;
mod keys;
mod ledger;
mod lookups;
mod payloads;
mod queue;
mod regrouping;
mod remainders;
mod shared_rows;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::command::buffer::RowBuffer;
use crate::command::checks::Checks;
use crate::command::expiry::RowExpiry;
use crate::command::indexes::IndexUpdates;
use crate::command::move_groups::GroupChanges;
use crate::command::remainders::Remainders;
use crate::command::row_writer::RowWriter;
use crate::command::step_changes::{self, StepChanges};
use crate::command::tables::Tables;
use crate::command::timers::Timers;
use crate::tables::model::steps::Name;
use crate::tables::model::steps::spec::Layout;
use crate::tables::model::timers::stamp::Carrier;
use crate::{Misuse, StepStatus, TableId};

pub(crate) use backward::is_limit_failure;
pub(crate) use payloads::Subject;

/// The progress of the steps within one set of writes.
#[derive(Default)]
pub(crate) struct StepState {
    /// Boxed because few commands have any.
    work: Option<Box<StepWork>>,
}

#[derive(Debug, Default)]
struct StepWork {
    /// The keys of the groups to convert forward, each with its step's store.
    pending: BTreeSet<(TableId, Bytes)>,
    /// The writes of the new version, by their step's store.
    written: BTreeMap<TableId, capture::Written>,
    /// The work done so far: the bytes that the functions have read and returned, plus a constant for each call.
    cost: usize,
    /// The statuses to copy to the catalog.
    statuses: BTreeMap<TableId, StepStatus>,
    /// The rows of the other layout whose retained values are not displaced, because they follow their row.
    followed: BTreeSet<Name>,
    /// The timers and calls that the command has set, and that have no stamp yet.
    carriers: BTreeSet<(Carrier, Bytes)>,
}

impl StepState {
    #[inline]
    pub(crate) fn is_idle(&self) -> bool {
        self.work.is_none()
    }

    pub(crate) fn take_statuses(&mut self) -> BTreeMap<TableId, StepStatus> {
        self.work.take().map(|work| work.statuses).unwrap_or_default()
    }
}

/// Converts the changed groups of the running and the reverted steps.
pub(crate) struct Steps<'c, 'a> {
    state: &'c mut StepState,
    tables: &'a Tables<'a>,
    buffer: &'c mut RowBuffer<'a>,
    timers: &'c mut Timers,
    expiry: &'c mut RowExpiry,
    remainders: &'c mut Remainders,
    group_changes: &'c mut GroupChanges,
    step_changes: &'c mut StepChanges,
    checks: &'c mut Checks,
    indexes: &'c mut IndexUpdates,
}

impl<'c, 'a> Steps<'c, 'a> {
    pub(crate) fn new(
        state: &'c mut StepState,
        writer: RowWriter<'c, 'a>,
        checks: &'c mut Checks,
        indexes: &'c mut IndexUpdates,
    ) -> Self {
        Steps {
            state,
            tables: writer.buffer.tables,
            buffer: writer.buffer,
            timers: writer.timers,
            expiry: writer.expiry,
            remainders: writer.remainders,
            group_changes: writer.group_changes,
            step_changes: writer.step_changes,
            checks,
            indexes,
        }
    }

    fn writer(&mut self) -> RowWriter<'_, 'a> {
        RowWriter {
            buffer: self.buffer,
            timers: self.timers,
            expiry: self.expiry,
            remainders: self.remainders,
            group_changes: self.group_changes,
            step_changes: self.step_changes,
        }
    }
}

/// The reason why a group was not converted.
enum StepError {
    /// The message is replicated state.
    Failed(String),
    Host(Misuse),
}

impl From<String> for StepError {
    fn from(reason: String) -> StepError {
        StepError::Failed(reason)
    }
}

impl From<Misuse> for StepError {
    fn from(misuse: Misuse) -> StepError {
        StepError::Host(misuse)
    }
}

/// Separates a failure of the group from one of the command or the node.
fn outcome<T>(result: Result<T, StepError>) -> Result<Result<T, String>, Misuse> {
    match result {
        Ok(value) => Ok(Ok(value)),
        Err(StepError::Failed(reason)) => Ok(Err(reason)),
        Err(StepError::Host(misuse)) => Err(misuse),
    }
}

impl Steps<'_, '_> {
    fn step_work(&mut self) -> &mut StepWork {
        self.state.work.get_or_insert_default()
    }

    /// Converts the groups that the command has changed. A failure to convert forward only blocks the switch. A failure to
    /// convert back fails the command, because every write must be revertible.
    #[inline]
    pub(crate) fn propagate_steps(&mut self) -> Result<(), Misuse> {
        if self.state.work.is_none() && self.step_changes.is_empty() {
            return Ok(());
        }
        self.run_steps()
    }

    #[inline(never)]
    fn run_steps(&mut self) -> Result<(), Misuse> {
        // The resulting writes have their own limits.
        let own = self.buffer.replace_written_bytes(0);
        while let Some(changes) = self.step_changes.take() {
            for run in step_changes::step_runs(self.buffer) {
                self.update_aggregates(run, &changes)?;
                match step_changes::written_layout(self.buffer, run) {
                    Layout::Old => self.observe_old_writes(run, &changes)?,
                    Layout::New => self
                        .convert_new_writes(run, &changes)
                        .map_err(|it| self.redact_failure(run, it))?,
                }
            }
        }
        self.capture_written()?;
        self.convert_pending()?;
        self.stamp_carriers()?;
        self.indexes.update_indexes(self.buffer, self.remainders, self.checks)?;
        self.buffer.replace_written_bytes(own);
        Ok(())
    }
}

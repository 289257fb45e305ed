//! Steps within a command (docs/adr/0040). The context records the previous content of each row that a step reads. At
//! the end of the command, it converts the affected groups to the layout of the inactive version.

mod backward;
mod calls;
mod capture;
mod conflicts;
mod forward;
mod groups;
mod ledger;
mod lookups;
mod queue;
mod remainders;
mod shared_rows;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::CommandContext;
use crate::tables::model::remainders::Store;
use crate::tables::model::steps::spec::Layout;
use crate::tables::model::steps::{Name, Value};
use crate::{BoundStep, Misuse, RunningSteps, Shape, StateError, StepStatus, Stop, TableId, TableStep};

/// The rows that have changed since the steps last ran, in each shape that a step reads.
type Changes = BTreeMap<(TableId, Shape), BTreeMap<Bytes, Previous>>;

#[derive(Debug)]
struct Previous {
    value: Option<Value>,
    /// Whether the row was deleted or had expired, even if it exists again.
    has_ended: bool,
}

/// A command's pending work on steps.
#[derive(Debug, Default)]
pub(crate) struct StepWork {
    changes: Changes,
    /// The keys of the groups to convert forward, each with its step's store.
    pending: BTreeSet<(TableId, Bytes)>,
    /// The writes of the new version, by their step's store.
    written: BTreeMap<TableId, capture::Written>,
    /// The work done so far: the bytes that the functions have read and returned, plus a constant for each call.
    cost: usize,
    /// The statuses to copy to the catalog.
    pub(crate) statuses: BTreeMap<TableId, StepStatus>,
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

/// A step that is running, or whose version was reverted.
#[derive(Clone, Copy)]
struct Run<'a> {
    bound: &'a BoundStep,
    store: &'a Store,
    /// The steps of the change, unless it has ended.
    running: Option<&'a RunningSteps>,
    /// The position in `running`.
    number: usize,
}

impl<'a> Run<'a> {
    fn spec(self) -> &'a TableStep {
        &self.bound.spec
    }

    fn table(self, layout: Layout, name: &str) -> Result<(TableId, Shape), Misuse> {
        let unbound = || StateError::Damaged(format!("step {} has no table {name}", self.spec().name)).into();
        self.bound.bindings(layout).get(name).copied().ok_or_else(unbound)
    }

    fn ledger(self) -> Result<TableId, Misuse> {
        let ended = || Misuse::Stop(Stop::Fault(format!("step {} is not running", self.spec().name)));
        self.running.map(|it| it.ledger).ok_or_else(ended)
    }

    fn previous<'c>(self, changes: &'c Changes, layout: Layout, name: &Name) -> Option<&'c Previous> {
        changes.get(self.bound.bindings(layout).get(&name.0)?)?.get(&name.1)
    }

    /// Returns the changed rows that the step converts or looks up in `layout`.
    fn changed(self, changes: &Changes, layout: Layout) -> Vec<(Name, &Previous)> {
        let tables = self
            .bound
            .bindings(layout)
            .iter()
            .filter_map(|(name, table)| Some((name, changes.get(table)?)));
        tables
            .flat_map(|(name, rows)| {
                rows.iter()
                    .map(|(key, previous)| ((name.clone(), key.clone()), previous))
            })
            .collect()
    }
}

impl<'a> CommandContext<'a> {
    /// Returns the running steps in order, followed by the reverted ones.
    fn step_runs(&self) -> impl Iterator<Item = Run<'a>> + use<'a> {
        let (stores, open) = (self.stores(), self.tables.catalog.open_steps(self.application()));
        let writer = self
            .tables
            .candidate
            .is_none()
            .then_some(self.tables.version.manifest.version);
        let steps = open.flat_map(|running| running.steps.iter().enumerate().map(move |step| (running, step)));
        let steps = steps.filter_map(move |(running, (number, step))| {
            let store = stores.iter().find(|it| it.id == step.store)?;
            // An automatic revert runs the previous version before it updates the catalog.
            let is_reverting = running.switched
                && step.bound.spec.action.is_none()
                && writer.is_some_and(|it| it != step.bound.version);
            let running = Some(running).filter(|_| !is_reverting);
            Some(Run {
                bound: &step.bound,
                store,
                running,
                number,
            })
        });
        steps.chain(stores.iter().filter_map(|store| {
            Some(Run {
                bound: store.reverted_step()?,
                store,
                running: None,
                number: 0,
            })
        }))
    }

    fn step_run(&self, store: TableId) -> Option<Run<'a>> {
        self.step_runs().find(|it| it.store.id == store)
    }

    fn step_work(&mut self) -> &mut StepWork {
        self.indexing.get_or_insert_default().steps.get_or_insert_default()
    }

    fn written_layout(&self, run: Run<'_>) -> Layout {
        let is_new = run
            .bound
            .converted(Layout::New)
            .all(|(name, id)| self.tables.id(name) == Some(id));
        if is_new && run.running.is_some() {
            Layout::New
        } else {
            Layout::Old
        }
    }

    /// Records a row that is about to be written or deleted, if a step reads it.
    #[inline(never)]
    pub(super) fn record_for_steps(&mut self, table: TableId, key: &[u8], is_deleted: bool) -> Result<(), Misuse> {
        for run in self.step_runs() {
            let layouts: &[Layout] = match (self.written_layout(run), run.running) {
                (Layout::New, _) => &[Layout::New],
                (Layout::Old, Some(running)) if running.name_in(Layout::New, table).is_none() => {
                    &[Layout::Old, Layout::New]
                }
                (Layout::Old, None) => &[Layout::Old],
                _ => &[],
            };
            for layout in layouts {
                for (name, binding) in run.bound.bindings(*layout).iter().filter(|(_, (id, _))| *id == table) {
                    let has_ended = is_deleted || self.is_expired(table, key)?;
                    if let Some(known) = self.step_work().changes.entry(*binding).or_default().get_mut(key) {
                        known.has_ended |= has_ended;
                        continue;
                    }
                    let name = (name.clone(), Bytes::copy_from_slice(key));
                    let mut value = self.step_value(run, *layout, &name)?;
                    // The timer of an expired row is deleted before the row.
                    if let Some(value) = value.as_mut().filter(|_| is_deleted) {
                        value.expires = value.expires.or(self.due_expiry);
                    }
                    self.step_work()
                        .changes
                        .entry(*binding)
                        .or_default()
                        .insert(name.1, Previous { value, has_ended });
                }
            }
        }
        Ok(())
    }

    /// Converts the groups that the command has changed. A failure to convert forward only blocks the switch. A failure to
    /// convert back fails the command, because every write must be revertible.
    #[inline]
    pub(crate) fn propagate_steps(&mut self) -> Result<(), Misuse> {
        if self.indexing.as_ref().is_none_or(|it| it.steps.is_none()) {
            return Ok(());
        }
        self.run_steps()
    }

    #[inline(never)]
    fn run_steps(&mut self) -> Result<(), Misuse> {
        // The resulting writes have their own limits.
        let own = std::mem::take(&mut self.effects.bytes);
        while !self.step_work().changes.is_empty() {
            let changes = std::mem::take(&mut self.step_work().changes);
            for run in self.step_runs() {
                match self.written_layout(run) {
                    Layout::Old => self.observe_old_writes(run, &changes)?,
                    Layout::New => self
                        .convert_new_writes(run, &changes)
                        .map_err(|it| self.redact_failure(run, it))?,
                }
            }
        }
        self.capture_written()?;
        self.convert_pending()?;
        self.index_writes(false)?;
        self.effects.bytes = own;
        Ok(())
    }
}

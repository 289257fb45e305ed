//! The backfill of steps, at one batch per entry, and their blockers.

use std::collections::BTreeMap;

use crate::command::steps::Steps;
use crate::command::tables::Tables;
use crate::command::write_path::{WriteCause, WriteOrigin, WritePath, unexpected_failure};
use crate::log::codec::Codec;
use crate::state::machine::{Machine, World};
use crate::tables::batch::{Prefetched, RowBatch, next_rows};
use crate::tables::model::steps::Scan;
use crate::tables::model::steps::ledger::GroupKey;
use crate::tables::model::steps::remainder::StepRemainder;
use crate::tables::model::steps::spec::Layout;
use crate::{
    BlockerKind, BoundStep, Catalog, ChangeId, Decision, Feature, FillTable, Index, Misuse, PendingStep, RunningSteps,
    StateError, StateRead, StepStatus, Stop, TableId, limits,
};

impl Catalog {
    /// Returns the steps to which the application's next batch belongs.
    #[must_use]
    pub fn backfilled_steps(&self, name: &str) -> Option<&RunningSteps> {
        self.open_steps(name)
            .find(|it| !it.paused && (!it.is_current() || self.uncounted_table(it).is_some()))
    }

    /// Returns the old table whose discarded values are counted next, if the upgrade is finalized at its switch. These
    /// scans follow all others, because `down` can look up any converted row.
    fn uncounted_table(&self, running: &RunningSteps) -> Option<TableId> {
        let is_due = self.has(Feature::StepDiscards)
            && !running.switched
            && self.upgrade(running.change).is_some_and(|it| it.finalize)
            && running.steps.iter().all(|it| it.bound.spec.action.is_none())
            && !pending_steps(running, running.change).any(|it| is_blocking(running, &it));
        let counted = usize::try_from(running.scan).ok()?.checked_sub(running.scans().count());
        Some(running.converted(Layout::Old).nth(counted.filter(|_| is_due)?)?.1)
    }
}

/// Returns the next batch of at most `rows` rows, if one is due. Its number follows those of moves.
pub(crate) fn next_batch(catalog: &Catalog, name: &str, rows: u64) -> Option<FillTable> {
    let running = catalog.backfilled_steps(name)?;
    Some(FillTable {
        application: name.to_owned(),
        number: limits::MOVES_MAX as u64 + running.scan,
        after: running.reached.clone(),
        rows,
    })
}

fn of_change(catalog: &Catalog, change: ChangeId) -> Option<&RunningSteps> {
    catalog
        .stepping(&catalog.upgrade(change)?.application)
        .filter(|it| it.change == change)
}

pub(crate) fn blockers(catalog: &Catalog, change: ChangeId) -> Vec<BlockerKind> {
    let detached = catalog.upgrade(change).into_iter().flat_map(|upgrade| {
        let declared = catalog.declared_steps(&upgrade.application, upgrade.to).iter();
        declared
            .filter(|it| it.action == Some(crate::StepAction::Switch))
            .filter_map(|it| catalog.detached_step(&upgrade.application, &it.name))
    });
    detached
        .chain(of_change(catalog, change))
        .flat_map(|running| {
            let is_counting = catalog.uncounted_table(running).is_some();
            pending_steps(running, change).filter(move |it| is_counting || is_blocking(running, it))
        })
        .map(|pending| BlockerKind::Step { pending })
        .collect()
}

fn is_blocking(running: &RunningSteps, step: &PendingStep) -> bool {
    running.done.is_none() || step.status.queued > 0 || step.has_violations()
}

fn pending_steps(running: &RunningSteps, change: ChangeId) -> impl Iterator<Item = PendingStep> {
    running.steps.iter().map(move |step| {
        let mut status = step.status.clone();
        // Until then, a group can fail because a row that it looks up has not been converted.
        if running.done.is_none() {
            status = crate::StepStatus::default();
        }
        status.omit(running.approved, running.accepts_popular_rows);
        let (spec, paused) = (&step.bound.spec, running.paused);
        PendingStep {
            change,
            name: spec.name.clone(),
            tables: spec.table_names().cloned().collect(),
            scanned: step.scanned,
            paused,
            status,
        }
    })
}

pub(crate) fn waits_for_approval(catalog: &Catalog, change: ChangeId) -> bool {
    of_change(catalog, change)
        .filter(|it| it.done.is_some())
        .is_some_and(|it| {
            has_unapproved_removals(it) || !it.accepts_popular_rows && it.steps.iter().any(|it| it.status.popular > 0)
        })
}

fn has_unapproved_removals(running: &RunningSteps) -> bool {
    !running.approved && running.steps.iter().any(|it| it.status.removing > 0)
}

/// Accepts that the steps remove rows, or else their popular rows. Either approval includes rows that are written later.
pub(crate) fn approve(catalog: &mut Catalog, change: ChangeId) {
    let name = catalog
        .upgrade(change)
        .filter(|_| waits_for_approval(catalog, change))
        .map(|it| it.application.clone());
    if let Some(running) = name.and_then(|name| catalog.stepping_mut(&name)) {
        if has_unapproved_removals(running) {
            running.approved = true;
        } else {
            running.accepts_popular_rows = true;
        }
    }
}

/// Processes rows until the batch ends or has cost enough. Returns their number.
fn visit(mut steps: Steps<'_, '_>, running: &RunningSteps, batch: &RowBatch, rows: u64) -> Result<usize, Misuse> {
    let mut visited = 0;
    if let Some((number, _, scan)) = running.current_scan() {
        while let Some((key, _)) = batch.rows.get(visited).filter(|_| steps.may_convert_more()) {
            steps.backfill_step(running.steps[number].store, scan, key)?;
            visited += 1;
        }
    } else {
        steps.take_queued_groups(
            usize::try_from(rows)
                .unwrap_or(usize::MAX)
                .min(limits::CONVERT_ROWS_MAX),
        )?;
    }
    Ok(visited)
}

impl Machine {
    fn next_step_rows(
        &mut self,
        (tables, running): (&Tables<'_>, &RunningSteps),
        state: &dyn StateRead,
        rows: u64,
    ) -> Result<RowBatch, StateError> {
        let aggregates = |step: &BoundStep, table: &str| {
            let conversion = tables
                .contract_of(step.version)
                .and_then(|it| it.history.conversion(&step.spec.name));
            conversion.is_some_and(|it| it.aggregates.values().any(|it| it.table == table))
        };
        match running.current_scan() {
            Some((number, _, Scan::Aggregate(table))) if !aggregates(&running.steps[number].bound, table) => {
                Ok(RowBatch::default())
            }
            Some((_, store, Scan::Restore)) => {
                // This key follows the records of all old groups, whose ids never start with two such bytes.
                let first = StepRemainder::key_of(&GroupKey::new(Layout::Old, &[u8::MAX; 2]));
                next_rows(state, store, (&running.reached[..]).max(&first), rows)
            }
            Some((_, table, _)) => {
                self.scan_batch((running.ledger, running.scan), state, table, &running.reached, rows)
            }
            None => Ok(RowBatch::default()),
        }
    }

    /// Copies the statuses that a set of writes has changed to the catalog, by the id of each step's store.
    pub(crate) fn record_step_statuses(&mut self, name: &str, statuses: BTreeMap<TableId, StepStatus>) {
        for (store, status) in statuses {
            let mut steps = self
                .catalog_mut()
                .open_steps_mut(name)
                .flat_map(|running| &mut running.steps);
            if let Some(step) = steps.find(|step| step.store == store) {
                step.status = status;
            }
        }
    }

    fn count_step_discards(
        &mut self,
        fill: &FillTable,
        (table, ledger): (TableId, TableId),
        world: &mut World<'_>,
    ) -> Result<(), Stop> {
        let batch = next_rows(&*world.txn, table, &fill.after, fill.rows)?;
        let last = self.count_discards(&fill.application, table, &batch, world)?;
        let mut open = self.catalog_mut().open_steps_mut(&fill.application);
        if let Some(running) = open.find(|it| it.ledger == ledger) {
            running.scan += u64::from(last.is_none());
            running.reached = last.unwrap_or_default();
        }
        Ok(())
    }

    /// Applies a batch that [`next_batch`] has returned.
    pub(crate) fn fill_steps(
        &mut self,
        index: Index,
        fill: &FillTable,
        (tables, running): (&Tables<'_>, &RunningSteps),
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        if let Some(table) = self.catalog.uncounted_table(running) {
            self.count_step_discards(fill, (table, running.ledger), world)?;
            return Ok(Decision::Done { index });
        }
        let (batch, time) = (
            self.next_step_rows((tables, running), &*world.txn, fill.rows)?,
            self.position.time,
        );
        let scan = running.current_scan();
        let state = Prefetched {
            state: &*world.txn,
            table: scan.map_or(running.ledger, |(_, table, _)| table),
            batch: &batch,
        };
        let origin = WriteOrigin::of_entry(WriteCause::StepBackfill, index);
        let mut path = WritePath::new(&origin, tables, &state, world.converter, time);
        let visited = visit(path.steps(), running, &batch, fill.rows).map_err(unexpected_failure)?;
        let mut writes = path.finish_batch()?;
        world.converter.end_entry();
        self.commit(&mut writes, &origin, tables, world.txn)?;
        let stored = self
            .catalog_mut()
            .open_steps_mut(&fill.application)
            .find(|it| it.ledger == running.ledger);
        if let Some(((number, _, scan), running)) = scan.zip(stored) {
            if let Scan::Aggregate(_) | Scan::Convert(_) = scan {
                running.steps[number].scanned += visited as u64;
            }
            if !batch.more && visited == batch.rows.len() {
                running.scan += 1;
                running.reached.clear();
                running.done = running.current_scan().is_none().then_some(time);
            } else if let Some((last, _)) = batch.rows[..visited].last() {
                running.reached.clone_from(last);
            }
            let progress = (running.scan, running.reached.clone()).to_bytes();
            self.position.digest.chain(&progress);
        }
        self.catalog_mut().forget_ended_scans();
        Ok(Decision::Done { index })
    }
}

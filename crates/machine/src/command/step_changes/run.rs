//! The steps that observe writes.

use bytes::Bytes;

use super::{Changes, Previous};
use crate::command::buffer::{RowBuffer, RowId, attempt};
use crate::command::expiry::RowExpiry;
use crate::command::remainders::Remainders;
use crate::tables::model::remainders::Store;
use crate::tables::model::steps::spec::{Layout, is_derived};
use crate::tables::model::steps::{Name, Value};
use crate::{
    BoundStep, GroupConversion, Grouping, Misuse, RunningSteps, Shape, StateError, Stop, TableId, TableStep, limits,
};

/// A step that is running, or whose version was reverted.
#[derive(Clone, Copy)]
pub(crate) struct Run<'a> {
    pub(crate) bound: &'a BoundStep,
    pub(crate) store: &'a Store,
    /// The steps of the change, unless it has ended.
    pub(crate) running: Option<&'a RunningSteps>,
    /// The position in `running`.
    pub(crate) number: usize,
    /// The step's further declarations, if it is part of a migration.
    pub(crate) conversion: Option<&'a GroupConversion>,
}

impl<'a> Run<'a> {
    pub(crate) fn spec(self) -> &'a TableStep {
        &self.bound.spec
    }

    pub(crate) fn table(self, layout: Layout, name: &str) -> Result<(TableId, Shape), Misuse> {
        let unbound = || StateError::Damaged(format!("step {} has no table {name}", self.spec().name)).into();
        self.bound.bindings(layout).get(name).copied().ok_or_else(unbound)
    }

    /// Returns whether the step maintains an aggregate over an old table.
    pub(crate) fn aggregates(self, table: &str) -> bool {
        let conversion = self.running.and(self.conversion);
        conversion.is_some_and(|it| it.aggregates.values().any(|it| it.table == table))
    }

    pub(crate) fn ledger(self) -> Result<TableId, Misuse> {
        let ended = || Misuse::Stop(Stop::Fault(format!("step {} is not running", self.spec().name)));
        self.running.map(|it| it.ledger).ok_or_else(ended)
    }

    pub(crate) fn previous<'c>(self, changes: &'c Changes, layout: Layout, name: &Name) -> Option<&'c Previous> {
        changes.get(self.bound.bindings(layout).get(&name.0)?)?.get(&name.1)
    }

    /// Returns the changed rows that the step converts or looks up in `layout`.
    pub(crate) fn changed(self, changes: &Changes, layout: Layout) -> Vec<(Name, &Previous)> {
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

    /// Returns the group of a row, if it exists and belongs to one.
    pub(crate) fn group_id(self, layout: Layout, name: &Name, value: Option<&Value>) -> Option<Bytes> {
        let grouping = self
            .spec()
            .tables(layout)
            .get(&name.0)
            .filter(|it| **it != Grouping::Shared)?;
        Some(grouping.id(&name.0, &name.1, &value?.document))
    }

    pub(crate) fn is_indexed(self, layout: Layout, name: &Name) -> bool {
        self.spec()
            .tables(layout)
            .get(&name.0)
            .is_some_and(Grouping::is_indexed)
    }

    /// Returns the location of the displaced values of a group that has no old rows.
    pub(crate) fn retained_group(self, new_id: &[u8]) -> RowId<'_> {
        RowId::new("", self.store.id, new_id)
    }

    pub(crate) fn row_id(self, layout: Layout, name: &Name) -> Result<RowId<'_>, Misuse> {
        Ok(RowId::new(&name.0, self.table(layout, &name.0)?.0, &name.1))
    }
}

/// Returns the running steps in order, followed by the reverted ones.
pub(crate) fn step_runs<'a>(buffer: &RowBuffer<'a>) -> impl Iterator<Item = Run<'a>> + use<'a> {
    let (stores, open) = (buffer.stores(), buffer.tables.catalog.open_steps(buffer.application()));
    let tables = buffer.tables;
    // The previous version of a stacked release still has the migration's new layout, and converts it back.
    let is_old = tables.candidate.is_none() && tables.before.is_none();
    let writer = is_old.then_some(tables.version.manifest.version);
    let conversion = move |step: &BoundStep| {
        let contract = is_derived(&step.spec.name).then(|| tables.contract_of(step.version))?;
        contract?.history.conversion(&step.spec.name)
    };
    let steps = open.flat_map(|running| running.steps.iter().enumerate().map(move |step| (running, step)));
    let steps = steps.filter_map(move |(running, (number, step))| {
        let store = stores.iter().find(|it| it.id == step.store)?;
        // An automatic revert runs the previous version before it updates the catalog.
        let is_reverting =
            running.switched && step.bound.spec.action.is_none() && writer.is_some_and(|it| it != step.bound.version);
        let running = (!is_reverting).then_some(running);
        Some(Run {
            bound: &step.bound,
            store,
            running,
            number,
            conversion: conversion(&step.bound),
        })
    });
    steps.chain(stores.iter().filter_map(move |store| {
        Some(Run {
            bound: store.reverted_step()?,
            store,
            running: None,
            number: 0,
            conversion: store.reverted_step().and_then(conversion),
        })
    }))
}

pub(crate) fn step_run<'a>(buffer: &RowBuffer<'a>, store: TableId) -> Option<Run<'a>> {
    step_runs(buffer).find(|it| it.store.id == store)
}

pub(crate) fn written_layout(buffer: &RowBuffer<'_>, run: Run<'_>) -> Layout {
    let is_new = run
        .bound
        .converted(Layout::New)
        .all(|(name, id)| buffer.tables.id(name) == Some(id));
    if is_new && run.running.is_some() {
        Layout::New
    } else {
        Layout::Old
    }
}

/// Reads a row, even if it has expired. A row that cannot be converted to the layout's shape has an empty document.
pub(crate) fn step_value<'a>(
    buffer: &mut RowBuffer<'a>,
    expiry: &RowExpiry,
    remainders: &mut Remainders,
    run: Run<'a>,
    layout: Layout,
    name: &Name,
) -> Result<Option<Value>, Misuse> {
    let (table, shape) = run.table(layout, &name.0)?;
    let is_valid = (1..=limits::KEY_BYTES_MAX).contains(&name.1.len());
    let Some(row) = is_valid.then(|| buffer.row(table, &name.1)).transpose()?.flatten() else {
        return Ok(None);
    };
    let document = if row.shape == shape {
        row.document
    } else {
        let reader = match layout {
            Layout::Old => buffer.tables.before,
            Layout::New => buffer.tables.other_version(run.bound.version),
        };
        let at = RowId::new(&name.0, table, &name.1);
        attempt(remainders.read_as(buffer, reader.unwrap_or(buffer.tables.version), at, &row, shape))?
            .unwrap_or_default()
    };
    let expires = expiry.expiry_of(buffer, table, &name.1)?;
    Ok(Some(Value { document, expires }))
}

//! Reads and writes the rows of a group.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{StepError, Steps};
use crate::command::step_changes::{self, Changes, Run};
use crate::log::codec::Codec;
use crate::state::system::decode;
use crate::tables::model::steps::ledger::members_prefix;
use crate::tables::model::steps::messages::{check_size, oversized};
use crate::tables::model::steps::spec::Layout;
use crate::tables::model::steps::{Name, Rows, Value};
use crate::{Grouping, Misuse, Row, limits};

/// The states of a group during a command.
pub(super) struct Transition {
    pub before: Rows,
    /// The rows of `before` that are still in the group, and were not deleted in between.
    pub survivors: Rows,
    pub after: Rows,
    /// A row that has moved to another group.
    pub moved: Option<Name>,
}

impl Transition {
    pub fn has_recreated_rows(&self) -> bool {
        self.before
            .keys()
            .any(|name| self.after.contains_key(name) && !self.survivors.contains_key(name))
    }

    /// Returns the row with which the group's displaced values are stored.
    pub fn holder(&self) -> Option<&Name> {
        self.after.keys().next().or(self.moved.as_ref())
    }
}

impl<'a> Steps<'_, 'a> {
    /// Reads a group. `known` has further rows that may belong to it, because the index can be incomplete or absent.
    fn group_rows(
        &mut self,
        run: Run<'a>,
        layout: Layout,
        id: &Bytes,
        mut known: BTreeSet<Name>,
    ) -> Result<Rows, StepError> {
        let limit = limits::STEP_GROUP_ROWS_MAX + 1;
        for (table, grouping) in run.spec().tables(layout) {
            if matches!(grouping, Grouping::Key | Grouping::Prefix { .. }) {
                known.insert((table.clone(), id.clone()));
            }
            if let Grouping::Prefix { separator } = grouping
                && grouping.id(table, id, &[]) == *id
            {
                let prefix = [id, separator.as_bytes()].concat();
                let found = self
                    .buffer
                    .with_prefix(run.table(layout, table)?.0, &prefix, &[], limit)?;
                if found.iter().map(|(_, document)| document.len()).sum::<usize>() >= limits::SCAN_BYTES_MAX {
                    return Err(oversized().into());
                }
                known.extend(
                    found
                        .into_iter()
                        .map(|(rest, _)| (table.clone(), [&prefix, &rest[..]].concat().into())),
                );
            }
        }
        if let Some(running) = run
            .running
            .filter(|_| run.spec().tables(layout).values().any(Grouping::is_indexed))
        {
            for (name, _) in
                self.buffer
                    .with_prefix(running.ledger, &members_prefix(run.number, layout, id), &[], limit)?
            {
                known.insert(decode(&name, &name).map_err(Misuse::from)?);
            }
        }
        let (mut rows, mut bytes) = (Rows::new(), 0);
        for name in known {
            let value = step_changes::step_value(self.buffer, self.expiry, self.remainders, run, layout, &name)?;
            if let Some(value) = value.filter(|it| run.group_id(layout, &name, Some(it)).as_ref() == Some(id)) {
                bytes += value.document.len();
                rows.insert(name, value);
            }
            if bytes > limits::STEP_GROUP_BYTES_MAX {
                return Err(oversized().into());
            }
        }
        check_size(&rows)?;
        Ok(rows)
    }

    /// Reads the group `id` of a running step, or returns no rows for `None`.
    pub(super) fn indexed_rows(&mut self, run: Run<'a>, layout: Layout, id: Option<&Bytes>) -> Result<Rows, StepError> {
        id.map_or(Ok(Rows::new()), |id| self.group_rows(run, layout, id, BTreeSet::new()))
    }

    /// Returns the changed rows of each group that had or has one, and updates the index.
    pub(super) fn changed_groups(
        &mut self,
        run: Run<'a>,
        layout: Layout,
        changes: &Changes,
    ) -> Result<BTreeMap<Bytes, BTreeSet<Name>>, Misuse> {
        let mut groups = BTreeMap::<_, BTreeSet<_>>::new();
        for (name, previous) in run.changed(changes, layout) {
            let current = step_changes::step_value(self.buffer, self.expiry, self.remainders, run, layout, &name)?;
            self.index_member(run, layout, &name, previous.value.as_ref(), current.as_ref());
            for id in [&previous.value, &current]
                .map(|it| run.group_id(layout, &name, it.as_ref()))
                .into_iter()
                .flatten()
            {
                groups.entry(id).or_default().insert(name.clone());
            }
        }
        Ok(groups)
    }

    /// Reads a group as it was before `changes`, and as it is now. `known` must include its changed rows.
    pub(super) fn transition(
        &mut self,
        run: Run<'a>,
        layout: Layout,
        id: &Bytes,
        changes: &Changes,
        known: &BTreeSet<Name>,
    ) -> Result<Transition, StepError> {
        let after = self.group_rows(run, layout, id, known.clone())?;
        let (mut before, mut moved) = (after.clone(), None);
        for (name, previous) in known
            .iter()
            .filter_map(|name| Some((name, run.previous(changes, layout, name)?)))
        {
            before.remove(name);
            if let Some(value) = previous
                .value
                .as_ref()
                .filter(|it| run.group_id(layout, name, Some(it)).as_ref() == Some(id))
            {
                before.insert(name.clone(), value.clone());
                moved = moved.or_else(|| (!previous.has_ended && !after.contains_key(name)).then(|| name.clone()));
            }
        }
        let mut survivors = before.clone();
        survivors.retain(|name, _| {
            after.contains_key(name) && run.previous(changes, layout, name).is_none_or(|it| !it.has_ended)
        });
        Ok(Transition {
            before,
            survivors,
            after,
            moved,
        })
    }

    pub(super) fn index_member(
        &mut self,
        run: Run<'a>,
        layout: Layout,
        name: &Name,
        before: Option<&Value>,
        after: Option<&Value>,
    ) {
        let Some(running) = run.running.filter(|_| run.is_indexed(layout, name)) else {
            return;
        };
        for (value, marker) in [(before, None), (after, Some(Row::system(Bytes::new())))] {
            if let Some(id) = run.group_id(layout, name, value) {
                let key = [members_prefix(run.number, layout, &id), name.to_bytes()].concat();
                self.buffer.insert(running.ledger, &key, marker);
            }
        }
    }

    /// Replaces `before` with `after` in a table of the inactive version.
    pub(super) fn write_step_row(
        &mut self,
        run: Run<'a>,
        layout: Layout,
        name: &Name,
        before: Option<&Value>,
        after: Option<&Value>,
    ) -> Result<(), Misuse> {
        if before == after {
            return Ok(());
        }
        let (table, shape) = run.table(layout, &name.0)?;
        self.index_member(run, layout, name, before, after);
        self.writer().write_row(
            run.row_id(layout, name)?,
            after.map(|it| Row::new(shape, it.document.clone())),
            None,
        )?;
        match after.and_then(|it| it.expires) {
            Some(at) => self
                .expiry
                .put_expiry(self.buffer, self.timers, table, &name.1, Some(at))?,
            None => self.expiry.clear_expiry(self.buffer, self.timers, table, &name.1)?,
        }
        self.buffer.record_indexed(table, &name.1);
        Ok(())
    }
}

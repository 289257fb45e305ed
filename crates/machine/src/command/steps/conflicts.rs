//! Displaces the values of a reverted step that cannot return: those that would violate a schema or a unique index or
//! take the key of another row, and those whose table another change replaces.

use bytes::Bytes;

use super::{Steps, outcome};
use crate::command::buffer::RowId;
use crate::command::remainders::without_violations;
use crate::command::step_changes::{self, Run};
use crate::tables::model::remainders::patch::Item;
use crate::tables::model::steps::ledger::GroupKey;
use crate::tables::model::steps::remainder::StepRemainder;
use crate::tables::model::steps::spec::Layout;
use crate::tables::model::steps::{Name, Rows};
use crate::{Feature, Misuse, TableId};

impl<'a> Steps<'_, 'a> {
    /// Removes the restored values that the new schemas reject from `rows` and from the remainder, and returns them.
    pub(super) fn remove_violations(
        &mut self,
        run: Run<'a>,
        id: &[u8],
        mut remainder: StepRemainder,
        converted: &Rows,
        rows: &mut Rows,
    ) -> Result<Vec<(Name, Item)>, Misuse> {
        let mut removed = Vec::new();
        for name in remainder.patches.keys() {
            let (schema, mut items) = (
                self.tables
                    .catalog
                    .row_schema(self.buffer.application(), run.bound.version, &name.0),
                Vec::new(),
            );
            if let (Some(schema), Some(converted), Some(row)) = (schema, converted.get(name), rows.get_mut(name)) {
                row.document = without_violations(schema, converted.document.clone(), row.document.clone(), &mut items);
            }
            removed.extend(items.into_iter().map(|item| (name.clone(), item)));
        }
        if !removed.is_empty() {
            (remainder.patches, remainder.is_complete) = (StepRemainder::between(rows, Some(converted)).patches, false);
            self.put_remainder(run, &StepRemainder::key_of(&GroupKey::new(Layout::Old, id)), &remainder)?;
        }
        Ok(removed)
    }

    /// Returns the group of a new row, and the first of its old rows.
    fn origin_of(&mut self, run: Run<'a>, name: &Name) -> Result<Option<(GroupKey, Option<Name>)>, Misuse> {
        let id = run.group_id(
            Layout::New,
            name,
            step_changes::step_value(self.buffer, self.expiry, self.remainders, run, Layout::New, name)?.as_ref(),
        );
        let Some((group, _)) = id.map(|id| self.owner_of(run, &id)).transpose()?.flatten() else {
            return Ok(None);
        };
        let old = outcome(self.indexed_rows(run, Layout::Old, group.id_in(Layout::Old).as_ref()))?.unwrap_or_default();
        Ok(Some((group, old.into_keys().next())))
    }

    /// Resolves a conflict between `group` and the owner of the new row `name`, if either has only restored that row. The
    /// group then loses its values of that table, which can depend on each other. Returns whether the conflict has ended.
    pub(super) fn displace_contested(&mut self, run: Run<'a>, group: &GroupKey, name: &Name) -> Result<bool, Misuse> {
        let rival = self
            .origin_of(run, name)?
            .and_then(|(rival, _)| rival.id_in(Layout::Old));
        let Some((own, rival)) = group.id_in(Layout::Old).zip(rival) else {
            return Ok(false);
        };
        if !self.tables.catalog.has(Feature::RegroupedRows)
            || !self.produces(run, &own, name)?
            || !self.produces(run, &rival, name)?
        {
            return Ok(false);
        }
        for id in [own, rival] {
            let loser = GroupKey::new(Layout::Old, &id);
            let key = StepRemainder::key_of(&loser);
            let mut remainder = step_changes::step_remainder(self.buffer, run, &key)?.unwrap_or_default();
            let items = remainder.take_table_of(name);
            if items.is_empty() {
                continue;
            }
            let old = outcome(self.indexed_rows(run, Layout::Old, Some(&id)))?.unwrap_or_default();
            self.displace_from_group(run, Layout::Old, old.keys().next(), items)?;
            self.put_remainder(run, &key, &remainder)?;
            if loser != *group {
                self.convert_forward(run, &loser)?;
            }
            return Ok(true);
        }
        Ok(false)
    }

    /// Displaces the restored values of `fields`, in which the new row `at` equals the row `rival`. Returns whether it had any.
    pub(crate) fn displace_step_fields(
        &mut self,
        at: RowId<'_>,
        fields: &[String],
        rival: &[u8],
    ) -> Result<bool, Misuse> {
        let fills = |run: &Run<'_>| {
            run.running.is_some_and(|it| !it.switched) && run.bound.converted(Layout::New).any(|(_, id)| id == at.id)
        };
        let Some(run) = step_changes::step_runs(self.buffer)
            .find(fills)
            .filter(|it| step_changes::written_layout(self.buffer, *it) == Layout::Old)
        else {
            return Ok(false);
        };
        let [name, rival] = [at.key, rival].map(|key| (at.table.to_owned(), Bytes::copy_from_slice(key)));
        let Some((group, holder)) = self.origin_of(run, &name)? else {
            return Ok(false);
        };
        let (holder, key) = (
            holder.or(self.origin_of(run, &rival)?.and_then(|it| it.1)),
            StepRemainder::key_of(&group),
        );
        let mut remainder = step_changes::step_remainder(self.buffer, run, &key)?.unwrap_or_default();
        let items = remainder.take_fields(&name, fields);
        if items.is_empty() || holder.is_none() {
            return Ok(false);
        }
        self.displace_from_group(run, Layout::Old, holder.as_ref(), items)?;
        self.put_remainder(run, &key, &remainder)?;
        self.step_work().pending.insert((run.store.id, group.0));
        self.propagate_steps().map(|()| true)
    }

    /// Removes the remainders of a row whose table is being deleted. Its replacement has copies of their values.
    pub(crate) fn remove_reverted_steps(&mut self, table: TableId, key: &[u8]) -> Result<(), Misuse> {
        let remainders = step_changes::reverted_steps(self.buffer, table, key)?;
        remainders
            .into_iter()
            .try_for_each(|(run, record)| self.put_remainder(run, &record, &StepRemainder::default()))
    }
}

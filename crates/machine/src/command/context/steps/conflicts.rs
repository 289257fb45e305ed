//! Displaces the values of a reverted step that cannot return: those that would violate a schema or a unique index, and
//! those whose table another change replaces.

use bytes::Bytes;

use super::{Run, outcome};
use crate::command::context::remainders::without_violations;
use crate::command::context::{CommandContext, RowId};
use crate::tables::model::remainders::patch::{Item, pointer_to};
use crate::tables::model::steps::ledger::GroupKey;
use crate::tables::model::steps::remainder::StepRemainder;
use crate::tables::model::steps::spec::Layout;
use crate::tables::model::steps::{Name, Rows, Value};
use crate::{Misuse, TableId};

impl<'a> CommandContext<'a> {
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
                    .row_schema(self.application(), run.bound.version, &name.0),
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
        let id = run.group_id(Layout::New, name, self.step_value(run, Layout::New, name)?.as_ref());
        let Some((group, _)) = id.map(|id| self.owner_of(run, &id)).transpose()?.flatten() else {
            return Ok(None);
        };
        let old = outcome(self.indexed_rows(run, Layout::Old, group.id_in(Layout::Old).as_ref()))?.unwrap_or_default();
        Ok(Some((group, old.into_keys().next())))
    }

    /// Displaces the restored values of `fields`, in which the new row `at` equals the row `rival`. Returns whether it had any.
    pub(in crate::command::context) fn displace_step_fields(
        &mut self,
        at: RowId<'_>,
        fields: &[String],
        rival: &[u8],
    ) -> Result<bool, Misuse> {
        let fills = |run: &Run<'_>| {
            run.running.is_some_and(|it| !it.switched) && run.bound.converted(Layout::New).any(|(_, id)| id == at.id)
        };
        let Some(run) = self
            .step_runs()
            .find(fills)
            .filter(|it| self.written_layout(*it) == Layout::Old)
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
        let mut remainder = self.step_remainder(run, &key)?.unwrap_or_default();
        let items = remainder.take_fields(&name, fields);
        if items.is_empty() || holder.is_none() {
            return Ok(false);
        }
        self.displace_from_group(run, Layout::Old, holder.as_ref(), items)?;
        self.put_remainder(run, &key, &remainder)?;
        self.step_work().pending.insert((run.store.id, group.0));
        self.propagate_steps().map(|()| true)
    }

    /// Returns the reverted steps that convert a row, each with the key of that row's remainder. It calls no code, because
    /// the table may belong to no version.
    fn reverted_steps(&self, table: TableId, key: &[u8]) -> Result<Vec<(Run<'a>, Vec<u8>)>, Misuse> {
        let mut found = Vec::new();
        for run in self.step_runs().filter(|it| it.running.is_none()) {
            for (name, _) in run.bound.converted(Layout::Old).filter(|(_, id)| *id == table) {
                let value = self.row(table, key)?.map(|it| Value {
                    document: it.document,
                    expires: None,
                });
                let id = run.group_id(
                    Layout::Old,
                    &(name.clone(), Bytes::copy_from_slice(key)),
                    value.as_ref(),
                );
                found.extend(id.map(|id| (run, StepRemainder::key_of(&GroupKey::new(Layout::Old, &id)))));
            }
        }
        Ok(found)
    }

    /// Copies the values of reverted steps to the displaced values of the row `to`, which replaces the row `from`.
    pub(in crate::command::context) fn copy_reverted_steps(
        &mut self,
        from: RowId<'_>,
        to: RowId<'_>,
    ) -> Result<(), Misuse> {
        for (run, record) in self.reverted_steps(from.id, from.key)? {
            for ((table, key), mut item) in self.step_remainder(run, &record)?.unwrap_or_default().items() {
                if key != from.key {
                    item.pointer
                        .insert_str(0, &pointer_to("", &String::from_utf8_lossy(&key)));
                }
                self.displace(to, &table, run.store.version, &[item])?;
            }
        }
        Ok(())
    }

    /// Removes the remainders of a row whose table is being deleted. Its replacement has copies of their values.
    pub(in crate::command::context) fn remove_reverted_steps(
        &mut self,
        table: TableId,
        key: &[u8],
    ) -> Result<(), Misuse> {
        let remainders = self.reverted_steps(table, key)?;
        remainders
            .into_iter()
            .try_for_each(|(run, record)| self.put_remainder(run, &record, &StepRemainder::default()))
    }
}

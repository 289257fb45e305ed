//! Keeps references consistent when a conversion changes keys, or the new version's writes change their translation.

use bytes::Bytes;

use super::lookups::Lookups;
use super::{StepError, Steps};
use crate::command::step_changes::{self, Previous, Run};
use crate::tables::model::steps::ledger::{GroupKey, Kind, watch};
use crate::tables::model::steps::messages::{undeclared_computed_key, undeclared_key_change};
use crate::tables::model::steps::remainder::StepRemainder;
use crate::tables::model::steps::spec::Layout;
use crate::tables::model::steps::{Name, Rows, Value};
use crate::{Feature, Grouping, Misuse, Shape, limits};

impl Run<'_> {
    /// Returns whether a table's rows are grouped by their keys in both layouts.
    fn is_keyed(self, table: &str) -> bool {
        [&self.spec().from, &self.spec().to]
            .iter()
            .all(|it| it.get(table) == Some(&Grouping::Key))
    }

    /// Returns a restored row whose key is not the one that `up` has computed. A reference to it would get the computed key.
    pub(super) fn row_with_other_key(self, converted: &Rows, restored: &Rows) -> Option<Name> {
        self.conversion.filter(|it| it.computes_keys)?;
        let mut names = restored.keys().filter(|name| self.is_keyed(&name.0));
        names
            .find(|name| converted.keys().any(|it| it.0 == name.0 && it.1 != name.1))
            .cloned()
    }
}

impl<'a> Steps<'_, 'a> {
    /// Checks that `up` has treated the keys of `old` as its migration declares. Other functions rely on that declaration.
    pub(super) fn check_declared_keys(&self, run: Run<'a>, old: &Rows, new: &Rows) -> Result<(), StepError> {
        let Some(conversion) = run.conversion.filter(|it| !it.computes_keys) else {
            return Ok(());
        };
        for (table, key) in old.keys().filter(|(table, _)| run.is_keyed(table)) {
            let (expected, problem): (_, fn(&str) -> String) = if conversion.changes_keys {
                (
                    self.new_key(run, &mut Lookups::default(), table, key)?,
                    undeclared_computed_key,
                )
            } else {
                (key.clone(), undeclared_key_change)
            };
            if new.keys().any(|it| it.0 == *table && it.1 != expected) {
                return Err(format!("`up` failed: {}", problem(table)).into());
            }
        }
        Ok(())
    }

    /// Returns whether the conversion of another group depends on one of the old `rows`.
    pub(super) fn is_referenced(&self, run: Run<'a>, rows: &Rows) -> Result<bool, Misuse> {
        for other in step_changes::step_runs(self.buffer).filter(|it| it.running.is_some()) {
            for name in rows
                .keys()
                .filter(|name| other.spec().may_look_up(Layout::Old, &name.0))
            {
                let row = watch(Layout::Old, run.table(Layout::Old, &name.0)?.0, &name.1);
                if self.pinned(other, name)?.pins > 0 || !self.watchers(other, row, &[], 1)?.is_empty() {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Records the old id of a new group.
    pub(super) fn set_old_key(&mut self, run: Run<'a>, new_id: &Bytes, old_id: &Bytes) -> Result<(), Misuse> {
        let key = Kind::OldKey.key(run.number, &[new_id]);
        let recorded: Option<Bytes> = self.ledger_get(run, &key)?;
        if recorded.as_ref().unwrap_or(new_id) != old_id {
            self.ledger_put(run, &key, Some(old_id))?;
            self.update_references(run, key, recorded)?;
        }
        Ok(())
    }

    /// Returns whether a new group has a key that the new version chose, and whose references must outlast it.
    pub(super) fn has_own_key(&self, run: Run<'a>, new_id: &Bytes) -> Result<bool, Misuse> {
        if run.conversion.is_some_and(|it| !it.changes_keys) || !self.tables.catalog.has(Feature::RegroupedRows) {
            return Ok(false);
        }
        let Some((group, _)) = self.owner_of(run, new_id)? else {
            return Ok(false);
        };
        let remainder = step_changes::step_remainder(self.buffer, run, &StepRemainder::key_of(&group))?;
        Ok(remainder.is_some_and(|it| it.key.is_some()))
    }

    /// Makes the references to a deleted group retain its key, because `up` would now give them a generated one. If they are
    /// too many for one command, the group's remainder retains the key instead.
    pub(super) fn end_own_key(&mut self, run: Run<'a>, new_id: &Bytes, old_id: &Bytes) -> Result<(), Misuse> {
        let (key, max) = (Kind::OldKey.key(run.number, &[new_id]), limits::STEP_DEPENDENTS_MAX);
        let (row, mut references) = (watch(Layout::Old, run.ledger()?, &key), 0);
        for other in step_changes::step_runs(self.buffer).filter(|it| it.running.is_some()) {
            references += self.watchers(other, row, &[], max + 1)?.len();
        }
        if references <= max {
            let recorded = self.ledger_get(run, &key)?;
            return self.update_references(run, key, recorded);
        }
        let remainder = StepRemainder {
            key: Some(new_id.clone()),
            ..StepRemainder::default()
        };
        let group = GroupKey::new(Layout::Old, old_id);
        self.put_remainder(run, &StepRemainder::key_of(&group), &remainder)
    }

    /// Lets the next round convert the groups that have looked up the ledger's row `key`.
    fn update_references(&mut self, run: Run<'a>, key: Vec<u8>, recorded: Option<Bytes>) -> Result<(), Misuse> {
        let value = recorded.map(|document| Value {
            document,
            expires: None,
        });
        let changes = self.step_changes.rows_of((run.ledger()?, Shape(0)));
        changes.entry(key.into()).or_insert(Previous {
            value,
            has_ended: false,
        });
        Ok(())
    }
}

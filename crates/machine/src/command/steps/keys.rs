//! Keeps references consistent when the new version's writes change the translation of a key.

use bytes::Bytes;

use super::Steps;
use crate::command::step_changes::{self, Previous, Run};
use crate::tables::model::steps::Value;
use crate::tables::model::steps::ledger::Kind;
use crate::tables::model::steps::remainder::StepRemainder;
use crate::{Feature, Misuse, Shape};

impl<'a> Steps<'_, 'a> {
    /// Records the old id of a new group.
    pub(super) fn set_old_key(&mut self, run: Run<'a>, new_id: &Bytes, old_id: &Bytes) -> Result<(), Misuse> {
        let key = Kind::OldKey.key(run.number, &[new_id]);
        let recorded: Option<Bytes> = self.ledger_get(run, &key)?;
        if recorded.as_ref().unwrap_or(new_id) != old_id {
            self.ledger_put(run, &key, Some(old_id))?;
            self.update_references(run, key, recorded, false)?;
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

    /// Makes the references to a deleted group retain its key, because `up` would now give them a generated one.
    pub(super) fn end_own_key(&mut self, run: Run<'a>, new_id: &Bytes) -> Result<(), Misuse> {
        let key = Kind::OldKey.key(run.number, &[new_id]);
        let recorded = self.ledger_get(run, &key)?;
        self.update_references(run, key, recorded, true)
    }

    /// Lets the next round convert the groups that have looked up the ledger's row `key`.
    fn update_references(
        &mut self,
        run: Run<'a>,
        key: Vec<u8>,
        recorded: Option<Bytes>,
        has_ended: bool,
    ) -> Result<(), Misuse> {
        let value = recorded.map(|document| Value {
            document,
            expires: None,
        });
        let changes = self.step_changes.rows_of((run.ledger()?, Shape(0)));
        changes.entry(key.into()).or_insert(Previous { value, has_ended });
        Ok(())
    }
}

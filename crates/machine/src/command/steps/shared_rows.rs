//! Shared rows. Before the switch, a shared row exists while a group produces it. Afterwards, it belongs to the application,
//! and has a remainder if the application has written it, or `up` would not produce it again.

use xxhash_rust::xxh3::xxh3_128;

use super::{StepError, Steps};
use crate::Misuse;
use crate::command::step_changes::{self, Run};
use crate::tables::model::remainders::patch::is_equal;
use crate::tables::model::steps::ledger::{Claims, Kind};
use crate::tables::model::steps::remainder::{StepRemainder, document};
use crate::tables::model::steps::spec::Layout;
use crate::tables::model::steps::{Name, Rows, Value, describe_row};

impl Run<'_> {
    /// Removes the shared rows from the result of `up`, and returns them.
    pub(super) fn take_shared(self, rows: &mut Rows) -> Rows {
        rows.extract_if(.., |name, _| self.spec().is_shared(Layout::New, &name.0))
            .collect()
    }

    fn claims_key(self, name: &Name) -> Result<Vec<u8>, Misuse> {
        Ok(Kind::Shared.key(0, &[&self.table(Layout::New, &name.0)?.0.0.to_be_bytes(), &name.1]))
    }
}

impl<'a> Steps<'_, 'a> {
    fn claims(&self, run: Run<'a>, name: &Name) -> Result<Claims, Misuse> {
        Ok(self.ledger_get(run, &run.claims_key(name)?)?.unwrap_or_default())
    }

    /// Adds a claim for `value`, or removes one for `None`. Returns the number of claims.
    pub(super) fn count_claim(&mut self, run: Run<'a>, name: &Name, value: Option<&Value>) -> Result<u64, Misuse> {
        let Claims { count, hash } = self.claims(run, name)?;
        debug_assert!(value.is_some() || count > 0, "a released row was claimed");
        let claims = match value {
            Some(value) if count == 0 => Claims {
                count: 1,
                hash: xxh3_128(&value.document),
            },
            Some(_) => Claims { count: count + 1, hash },
            None => Claims {
                count: count.saturating_sub(1),
                hash,
            },
        };
        self.ledger_put(run, &run.claims_key(name)?, Some(&claims).filter(|it| it.count > 0))?;
        Ok(claims.count)
    }

    /// Returns the step whose store has the remainders of a shared table.
    fn keeper(&self, run: Run<'a>, name: &Name) -> Run<'a> {
        let sharing = step_changes::step_runs(self.buffer)
            .filter(|it| it.running.is_some() && it.spec().is_shared(Layout::New, &name.0));
        sharing.min_by_key(|it| it.store.id).unwrap_or(run)
    }

    fn shared_remainder(&self, run: Run<'a>, name: &Name) -> Result<Option<StepRemainder>, Misuse> {
        step_changes::step_remainder(self.buffer, self.keeper(run, name), &StepRemainder::shared_key(name))
    }

    /// Returns whether other groups produce a different document for a shared row.
    pub(super) fn is_contested(&mut self, run: Run<'a>, name: &Name, value: &Value) -> Result<bool, Misuse> {
        let claims = self.claims(run, name)?;
        Ok(claims.count > 0 && claims.hash != xxh3_128(&value.document) && !self.has_document(run, name, value)?)
    }

    fn has_document(&mut self, run: Run<'a>, name: &Name, value: &Value) -> Result<bool, Misuse> {
        Ok(is_equal(
            document(
                step_changes::step_value(self.buffer, self.expiry, self.remainders, run, Layout::New, name)?.as_ref(),
            ),
            Some(&value.document),
        ))
    }

    /// Checks that a group can produce a shared row before the switch.
    pub(super) fn check_claim(&mut self, run: Run<'a>, name: &Name, value: &Value) -> Result<(), StepError> {
        let rival = if self.is_contested(run, name, value)? {
            "another group produces"
        } else if self
            .shared_remainder(run, name)?
            .is_some_and(|it| it.replaces.is_none())
            && !self.has_document(run, name, value)?
        {
            "the reverted version wrote"
        } else {
            return Ok(());
        };
        Err(format!("{rival} a different document for the shared {}", describe_row(name)).into())
    }

    /// Writes a shared row whose first claim has been added, or whose last claim has been removed. `holder` is an old row.
    pub(super) fn derive_shared(
        &mut self,
        run: Run<'a>,
        name: &Name,
        derived: Option<&Value>,
        holder: Option<&Name>,
    ) -> Result<(), Misuse> {
        if let Some(retained) = self.shared_remainder(run, name)? {
            if derived
                .zip(retained.replaces)
                .is_none_or(|(derived, replaced)| xxh3_128(&derived.document) == replaced)
            {
                return Ok(());
            }
            self.displace_from_group(run, Layout::Old, holder, retained.items())?;
            self.put_remainder(
                self.keeper(run, name),
                &StepRemainder::shared_key(name),
                &StepRemainder::default(),
            )?;
        }
        let before = step_changes::step_value(self.buffer, self.expiry, self.remainders, run, Layout::New, name)?;
        self.write_new_row(run, name, before.as_ref(), derived)
    }

    /// Updates the remainder of a shared row after the switch.
    pub(super) fn capture_shared(&mut self, run: Run<'a>, name: &Name, is_written: bool) -> Result<(), Misuse> {
        let replaces = Some(self.claims(run, name)?)
            .filter(|it| it.count > 0)
            .map(|it| it.hash);
        let actual = step_changes::step_value(self.buffer, self.expiry, self.remainders, run, Layout::New, name)?;
        // A value that only the new layout has can refer to the row, even after its last claim has ended.
        let is_own = is_written || self.shared_remainder(run, name)?.is_some();
        let retained = actual.filter(|it| is_own || Some(xxh3_128(&it.document)) != replaces);
        let rows = Rows::from_iter(retained.map(|it| (name.clone(), it)));
        let remainder = StepRemainder {
            replaces,
            ..StepRemainder::between(&rows, None)
        };
        self.put_remainder(self.keeper(run, name), &StepRemainder::shared_key(name), &remainder)
    }
}

//! Shared rows. Before the switch, a shared row exists while a group produces it. Afterwards, it belongs to the application,
//! and has a remainder if the application has written it, or `up` would not produce it again.
//!
//! If `up` has computed a row from aggregates, its remainder pins them. That remainder applies only while a group produces the row,
//! because no function can correct it otherwise.

use std::collections::BTreeSet;

use xxhash_rust::xxh3::xxh3_128;

use super::lookups::Lookups;
use super::{StepError, Steps, outcome};
use crate::Misuse;
use crate::command::step_changes::{self, Run};
use crate::tables::model::remainders::patch::is_equal;
use crate::tables::model::steps::ledger::{Claims, Kind};
use crate::tables::model::steps::remainder::{Pins, StepRemainder, document};
use crate::tables::model::steps::spec::Layout;
use crate::tables::model::steps::{Name, Rows, Value, describe_row};

impl Run<'_> {
    /// Removes the shared rows from the result of `up`, and returns them.
    pub(super) fn take_shared(self, rows: &mut Rows) -> Rows {
        rows.extract_if(.., |name, _| self.spec().is_shared(Layout::New, &name.0))
            .collect()
    }

    fn shared_key(self, kind: Kind, name: &Name) -> Result<Vec<u8>, Misuse> {
        Ok(kind.key(0, &[&self.table(Layout::New, &name.0)?.0.0.to_be_bytes(), &name.1]))
    }

    fn declares_aggregates(self) -> bool {
        self.conversion.is_some_and(|it| !it.aggregates.is_empty())
    }
}

impl<'a> Steps<'_, 'a> {
    fn claims(&self, run: Run<'a>, name: &Name) -> Result<Claims, Misuse> {
        Ok(self
            .ledger_get(run, &run.shared_key(Kind::Shared, name)?)?
            .unwrap_or_default())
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
        self.ledger_put(
            run,
            &run.shared_key(Kind::Shared, name)?,
            Some(&claims).filter(|it| it.count > 0),
        )?;
        Ok(claims.count)
    }

    /// Records that `up` now computes `value` for a claimed row from `aggregates`, if there are any.
    pub(super) fn set_shared_aggregates(
        &mut self,
        run: Run<'a>,
        (name, value): (&Name, &Value),
        aggregates: &BTreeSet<Name>,
    ) -> Result<(), Misuse> {
        if aggregates.is_empty() {
            return Ok(());
        }
        let claims = Claims {
            hash: xxh3_128(&value.document),
            ..self.claims(run, name)?
        };
        self.ledger_put(run, &run.shared_key(Kind::Shared, name)?, Some(&claims))?;
        self.ledger_put(run, &run.shared_key(Kind::SharedAggregates, name)?, Some(aggregates))
    }

    /// Returns the current values of the aggregates from which `up` computes a shared row.
    fn shared_pins(&self, run: Run<'a>, name: &Name) -> Result<Pins, Misuse> {
        let mut lookups = Lookups::default();
        if run.declares_aggregates() {
            let names: Option<BTreeSet<Name>> = self.ledger_get(run, &run.shared_key(Kind::SharedAggregates, name)?)?;
            for aggregate in names.into_iter().flatten() {
                let value = outcome(self.look_up_aggregate(run, &mut lookups, &aggregate))?.ok();
                lookups.results.insert(aggregate, value);
            }
        }
        self.pins_for(run, &lookups)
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
        } else if !run.declares_aggregates()
            && self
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
        let mut after = derived.cloned();
        if let Some(retained) = self.shared_remainder(run, name)? {
            let (row, is_computed) = (retained.rows().remove(name), !retained.pins.is_empty());
            let is_outdated = match (derived, retained.replaces) {
                (Some(derived), Some(replaced)) => {
                    xxh3_128(&derived.document) != replaced || self.current_pins(run, &retained)? != retained.pins
                }
                (Some(derived), None) => {
                    run.declares_aggregates() && !is_equal(document(row.as_ref()), Some(&derived.document))
                }
                (None, _) => false,
            };
            if is_outdated {
                if !run.declares_aggregates() || !is_equal(document(row.as_ref()), document(derived)) {
                    self.displace_from_group(run, Layout::Old, holder, retained.items())?;
                }
                let key = StepRemainder::shared_key(name);
                self.put_remainder(self.keeper(run, name), &key, &StepRemainder::default())?;
            } else if is_computed {
                after = derived.and(row);
            } else {
                return Ok(());
            }
        }
        let before = step_changes::step_value(self.buffer, self.expiry, self.remainders, run, Layout::New, name)?;
        self.write_new_row(run, name, before.as_ref(), after.as_ref())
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
            pins: replaces
                .map(|_| self.shared_pins(run, name))
                .transpose()?
                .unwrap_or_default(),
            ..StepRemainder::between(&rows, None)
        };
        self.put_remainder(self.keeper(run, name), &StepRemainder::shared_key(name), &remainder)
    }
}

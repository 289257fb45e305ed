//! Maintains the aggregates of the running steps in their ledger, at a constant cost for each written row.
//!
//! The ledger has each row's contribution, so updating a row twice is harmless. The backfill and the commands can therefore
//! reach a row in either order.

use bytes::Bytes;

use super::lookups::Lookups;
use super::{StepError, Steps, outcome};
use crate::command::step_changes::{self, Changes, Run};
use crate::tables::model::json::quoted;
use crate::tables::model::steps::Name;
use crate::tables::model::steps::aggregate::{AGGREGATE, Bucket, Contribution, Total};
use crate::tables::model::steps::ledger::{Kind, watch};
use crate::tables::model::steps::spec::Layout;
use crate::tables::model::steps::sum::{self, Sum};
use crate::{Aggregate, AggregateFunction, Misuse, Row, RunningSteps};

/// An aggregate of a running step.
#[derive(Clone, Copy)]
struct Maintained<'a> {
    run: Run<'a>,
    /// The position among the step's aggregates.
    number: u8,
    spec: &'a Aggregate,
}

impl Maintained<'_> {
    fn key(self, kind: Kind, parts: &[&[u8]]) -> Vec<u8> {
        kind.key(self.run.number, &[&[self.number], &parts.concat()])
    }

    fn watch(self, bucket: Bucket) -> Result<u64, Misuse> {
        let key = self.key(Kind::Total, &[&bucket.to_be_bytes()]);
        Ok(watch(Layout::Old, self.run.ledger()?, &key))
    }
}

fn maintained(run: Run<'_>) -> impl Iterator<Item = (&String, Maintained<'_>)> {
    let declared = run
        .running
        .and(run.conversion)
        .into_iter()
        .flat_map(|it| &it.aggregates);
    (declared.zip(0..)).map(move |((name, spec), number)| (name, Maintained { run, number, spec }))
}

impl<'a> Steps<'_, 'a> {
    /// Updates the aggregates over the old rows that have changed.
    pub(super) fn update_aggregates(&mut self, run: Run<'a>, changes: &Changes) -> Result<(), Misuse> {
        if maintained(run).next().is_none() {
            return Ok(());
        }
        let mut changed = run.changed(changes, Layout::Old).into_iter();
        changed.try_for_each(|(name, _)| self.aggregate_row(run, &name))
    }

    /// Replaces the contributions of an old row with those of its current document.
    pub(super) fn aggregate_row(&mut self, run: Run<'a>, name: &Name) -> Result<(), Misuse> {
        if !run.aggregates(&name.0) {
            return Ok(());
        }
        let value = step_changes::step_value(self.buffer, self.expiry, self.remainders, run, Layout::Old, name)?;
        for (_, aggregate) in maintained(run).filter(|(_, it)| it.spec.table == name.0) {
            let key = aggregate.key(Kind::Contribution, &[&name.1]);
            let before: Option<Contribution> = self.ledger_get(run, &key)?;
            let after = value.as_ref().and_then(|it| aggregate.spec.contribution(&it.document));
            if before == after {
                continue;
            }
            self.ledger_put(run, &key, after.as_ref())?;
            let is_observed = run.running.is_some_and(RunningSteps::is_converting)
                && step_changes::written_layout(self.buffer, run) == Layout::Old;
            let mut results = Vec::new();
            for it in before.iter().chain(&after).filter(|_| is_observed) {
                results.push((it.bucket, outcome(self.result(aggregate, it.bucket))?));
            }
            for (contribution, sign) in [(&before, -1), (&after, 1)] {
                if let Some(contribution) = contribution {
                    self.contribute(aggregate, &name.1, contribution, sign)?;
                }
            }
            for (bucket, earlier) in results {
                if outcome(self.result(aggregate, bucket))? != earlier {
                    self.notify(run, aggregate.watch(bucket)?)?;
                }
            }
        }
        Ok(())
    }

    /// Adds the contribution of the row `key` if `sign` is 1, and removes it if `sign` is -1.
    fn contribute(
        &mut self,
        aggregate: Maintained<'a>,
        key: &[u8],
        contribution: &Contribution,
        sign: i8,
    ) -> Result<(), Misuse> {
        let (run, bucket) = (aggregate.run, contribution.bucket.to_be_bytes());
        let total_key = aggregate.key(Kind::Total, &[&bucket]);
        let mut total: Total = self.ledger_get(run, &total_key)?.unwrap_or_default();
        total.rows = total.rows.saturating_add_signed(sign.into());
        match &contribution.operand {
            None => total.invalid = total.invalid.saturating_add_signed(sign.into()),
            Some(operand) if aggregate.spec.function.is_ordered() => {
                let result = match aggregate.spec.function {
                    AggregateFunction::First => quoted(&String::from_utf8_lossy(key)).into(),
                    _ => operand.clone(),
                };
                let ranked = aggregate.key(Kind::Ranked, &[&bucket, &aggregate.spec.rank(operand), key]);
                self.buffer
                    .insert(run.ledger()?, &ranked, (sign > 0).then(|| Row::system(result)));
            }
            Some(operand) => total.sum.add(Sum::parse(operand).unwrap_or_default(), sign),
        }
        self.ledger_put(run, &total_key, Some(&total).filter(|it| it.rows > 0))
    }

    /// Returns the JSON text of an aggregate's value for a bucket.
    fn result(&self, aggregate: Maintained<'a>, bucket: Bucket) -> Result<Bytes, StepError> {
        let (run, spec, bucket) = (aggregate.run, aggregate.spec, bucket.to_be_bytes());
        let total: Total = self
            .ledger_get(run, &aggregate.key(Kind::Total, &[&bucket]))?
            .unwrap_or_default();
        if total.invalid > 0 {
            let expected = match spec.function {
                AggregateFunction::Sum => {
                    format!("a number with at most {} digits on each side of the point", sum::DIGITS)
                }
                _ => "a boolean, a number or a string of at most 1 KiB".to_owned(),
            };
            let (field, table) = (spec.field.as_deref().unwrap_or_default(), &spec.table);
            return Err(format!("in some of its rows of table {table}, the field {field:?} is not {expected}").into());
        }
        if total.rows == 0 || !spec.function.is_ordered() {
            return Ok(unordered_result(spec, &total));
        }
        let prefix = aggregate.key(Kind::Ranked, &[&bucket]);
        let first = self.buffer.with_prefix(run.ledger()?, &prefix, &[], 1)?.pop();
        Ok(first.map_or(Bytes::from_static(b"null"), |(_, result)| result))
    }

    /// Looks up an aggregate, or the value that a remainder has pinned.
    pub(super) fn look_up_aggregate(
        &self,
        run: Run<'a>,
        lookups: &mut Lookups<'_>,
        name: &Name,
    ) -> Result<Bytes, StepError> {
        let pinned = lookups.pins.and_then(|it| it.get(name)?.value.clone());
        if !run.running.is_some_and(RunningSteps::has_aggregates) {
            return pinned.ok_or_else(|| "its aggregates are not available".to_owned().into());
        }
        let wanted = name.0.strip_prefix(AGGREGATE).unwrap_or_default();
        let found = maintained(run).find(|(known, _)| *known == wanted);
        let (_, aggregate) =
            found.ok_or_else(|| format!("it looks up the aggregate {wanted:?}, which it does not declare"))?;
        let in_aggregate = |reason| format!("aggregate {wanted}: {reason}");
        let Some(bucket) = aggregate.spec.bucket(&name.1).map_err(in_aggregate)? else {
            return Ok(unordered_result(aggregate.spec, &Total::default()));
        };
        lookups.watches.insert(aggregate.watch(bucket)?);
        match pinned {
            Some(value) => Ok(value),
            None => Ok(outcome(self.result(aggregate, bucket))?.map_err(in_aggregate)?),
        }
    }

    /// Returns whether an aggregate is known to differ from its pinned value. No change is known while the step is reverted.
    pub(super) fn has_aggregate_changed(
        &self,
        run: Run<'a>,
        name: &Name,
        pinned: Option<&Bytes>,
    ) -> Result<bool, Misuse> {
        if !run.running.is_some_and(RunningSteps::has_aggregates) {
            return Ok(false);
        }
        let current = outcome(self.look_up_aggregate(run, &mut Lookups::default(), name))?;
        Ok(current.as_ref().ok() != pinned)
    }
}

/// Returns a count, a sum, or the result of an ordered function without rows.
fn unordered_result(spec: &Aggregate, total: &Total) -> Bytes {
    match spec.function {
        AggregateFunction::Count => total.rows.to_string().into(),
        AggregateFunction::Sum => total.sum.to_string().into(),
        AggregateFunction::Min | AggregateFunction::Max | AggregateFunction::First => Bytes::from_static(b"null"),
    }
}

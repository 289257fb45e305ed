//! Derives the new rows from the old ones, before the switch.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::lookups::Lookups;
use super::{StepError, Steps, outcome};
use crate::command::step_changes::{self, Changes, Run};
use crate::tables::model::steps::ledger::{GroupKey, Link, Problem, watch};
use crate::tables::model::steps::messages::{check_size, group_of, nearly_full, uncomputed_key};
use crate::tables::model::steps::remainder::StepRemainder;
use crate::tables::model::steps::spec::Layout;
use crate::tables::model::steps::{Name, Rows, Value, describe_row};
use crate::{Feature, Misuse, RunningSteps};

/// A group in both layouts.
#[derive(Default)]
struct Derived {
    old: Rows,
    new: Rows,
    shared: Rows,
    new_id: Option<Bytes>,
    /// The number of lookups of `up`.
    lookups: usize,
    aggregates: BTreeSet<Name>,
    /// See [`Run::row_with_other_key`].
    row_with_other_key: Option<Name>,
}

/// Returns the text of a group's id. The id of a row without its grouping field is its table and key.
pub(super) fn describe_group(id: &[u8]) -> String {
    format!(
        "group {:?}",
        String::from_utf8_lossy(id.strip_prefix(&[u8::MAX]).unwrap_or(id))
    )
}

impl<'a> Steps<'_, 'a> {
    /// Updates the remainders after writes of the old version, and schedules the conversion of the affected groups.
    pub(super) fn observe_old_writes(&mut self, run: Run<'a>, changes: &Changes) -> Result<(), Misuse> {
        let is_converting = run.running.is_some_and(RunningSteps::is_converting);
        for name in self.changed_lookups(run, Layout::Old, changes)? {
            self.update_pinned(run, &name, |it| it.changes += 1)?;
            if is_converting {
                self.notify(run, watch(Layout::Old, run.table(Layout::Old, &name.0)?.0, &name.1))?;
            }
        }
        if run.running.is_some() {
            for name in self.changed_lookups(run, Layout::New, changes)? {
                self.notify(run, watch(Layout::New, run.table(Layout::New, &name.0)?.0, &name.1))?;
            }
        }
        let groups = self.changed_groups(run, Layout::Old, changes)?;
        let mut arrivals = self.begin_regrouping(run, Layout::Old, &groups, changes)?;
        for (id, changed) in groups {
            self.update_remainder(run, &id, changes, &changed)?;
            if is_converting {
                self.step_work()
                    .pending
                    .insert((run.store.id, GroupKey::new(Layout::Old, &id).0));
            }
        }
        self.retain_arrivals(run, &mut arrivals)?;
        self.end_regrouping(run, Layout::Old, arrivals)
    }

    /// Replaces the new rows of a group with those that its old rows and its remainder give.
    pub(super) fn convert_forward(&mut self, run: Run<'a>, group: &GroupKey) -> Result<(), Misuse> {
        let (before, mut link) = (self.link_of(run, group)?.unwrap_or_default(), Link::default());
        let existing = outcome(self.indexed_rows(run, Layout::New, before.new_id.as_ref()))?.unwrap_or_default();
        let mut unclaimed = Vec::new();
        for name in &before.claims {
            unclaimed.extend((self.count_claim(run, name, None)? == 0).then_some(name));
        }
        let (derived, mut problem) = match outcome(self.derive_group(run, group, &existing, &mut link))? {
            Ok(derived) => (derived, None),
            Err(reason) => (Derived::default(), Some((Problem::Failed, reason))),
        };
        for name in existing.keys().chain(derived.new.keys()).collect::<BTreeSet<_>>() {
            self.write_new_row(run, name, existing.get(name), derived.new.get(name))?;
        }
        for (name, value) in &derived.shared {
            if self.count_claim(run, name, Some(value))? == 1 {
                self.set_shared_aggregates(run, (name, value), &derived.aggregates)?;
                self.derive_shared(run, name, Some(value), derived.old.keys().next())?;
            }
        }
        for name in unclaimed.into_iter().filter(|name| !derived.shared.contains_key(*name)) {
            self.derive_shared(run, name, None, None)?;
        }
        self.copy_group_values(run, Layout::Old, &derived.old, &derived.new)?;
        if let Some((id, holder)) = group.id_in(Layout::New).zip(derived.new.keys().next()) {
            self.remainders.copy_displaced_values(
                self.buffer,
                run.retained_group(&id),
                run.row_id(Layout::New, holder)?,
            )?;
        }
        let (old_id, new_id) = (group.id_in(Layout::Old), derived.new_id.clone());
        let mut lookups = Lookups {
            own_key: old_id.as_ref().zip(new_id.as_ref()),
            ..Lookups::default()
        };
        if problem.is_none() {
            problem = self.problem_of(run, &derived, &mut lookups)?;
        }
        link.watches.append(&mut lookups.watches);
        self.count_dependents(run, &before, &link, &lookups)?;
        (link.new_id, link.claims, link.has_problem) =
            (derived.new_id, derived.shared.into_keys().collect(), problem.is_some());
        if before.has_problem || link.has_problem {
            let id = group.0.get(1..).unwrap_or_default();
            self.set_problem(
                run,
                group,
                problem.map(|(kind, reason)| (kind, format!("{}: {reason}", describe_group(id)))),
            )?;
        }
        self.replace_link(run, group, &before, &link)
    }

    /// Returns the reason why a converted group blocks the switch, if it does. Records the lookups of `down`.
    fn problem_of(
        &mut self,
        run: Run<'a>,
        derived: &Derived,
        lookups: &mut Lookups<'_>,
    ) -> Result<Option<(Problem, String)>, Misuse> {
        Ok(match outcome(self.check_down(run, derived, lookups))? {
            Err(reason) => Some((Problem::Failed, reason)),
            Ok(Some(name)) => Some((
                Problem::RemovesRows,
                format!("the new layout lacks {}", describe_row(&name)),
            )),
            // The step of a collection has groups of one document, and no approval.
            Ok(None) if run.spec().action.is_some() || !self.tables.catalog.has(Feature::GroupLimitErrors) => None,
            Ok(None) => nearly_full([&derived.old, &derived.new], derived.lookups.max(lookups.results.len()))
                .or_else(|| derived.row_with_other_key.as_ref().map(uncomputed_key))
                .map(|reason| (Problem::PopularRow, reason)),
        })
    }

    /// Computes a group's new rows, and adds the rows on which the result depends to `link`.
    fn derive_group(
        &mut self,
        run: Run<'a>,
        group: &GroupKey,
        existing: &Rows,
        link: &mut Link,
    ) -> Result<Derived, StepError> {
        let mut derived = Derived::default();
        match group.id_in(Layout::Old) {
            Some(id) => derived = self.restore_group(run, &id, link)?,
            None => {
                derived.new = step_changes::step_remainder(self.buffer, run, &StepRemainder::key_of(group))?
                    .unwrap_or_default()
                    .rows()
            }
        }
        derived.shared = run.take_shared(&mut derived.new);
        check_size(&derived.new)?;
        derived.new_id = group_of(run.spec(), Layout::New, &derived.new)?;
        // A conflict ends when the other group gives up its row.
        let mut wait_for = |name: &Name| {
            run.table(Layout::New, &name.0)
                .map(|(table, _)| link.watches.insert(watch(Layout::New, table, &name.1)))
        };
        for (name, value) in &derived.shared {
            if let Err(error) = self.check_claim(run, name, value) {
                wait_for(name)?;
                return Err(error);
            }
        }
        if let Some(name) = self.rival_row(run, group, &derived, existing)? {
            if self.displace_contested(run, group, &name)? {
                return self.derive_group(run, group, existing, link);
            }
            wait_for(&name)?;
            return Err(format!(
                "its result conflicts with {}, which another group produces",
                describe_row(&name)
            )
            .into());
        }
        Ok(derived)
    }

    /// Returns the old rows of a group, and the result of `up` with the remainder applied.
    fn restore_group(&mut self, run: Run<'a>, id: &Bytes, link: &mut Link) -> Result<Derived, StepError> {
        let remainder = self.update_remainder(run, id, &Changes::new(), &BTreeSet::new())?;
        let old = self.indexed_rows(run, Layout::Old, Some(id))?;
        let mut lookups = if remainder.anchor.is_some() {
            Lookups::default()
        } else {
            Lookups::pinned(&remainder.pins)
        };
        let converted = outcome(self.convert_group(run, Layout::Old, id, &old, &mut lookups))?;
        link.watches.append(&mut lookups.watches);
        for (key, old_id) in &lookups.generated {
            self.ledger_put(run, key, Some(old_id))?;
        }
        let converted = match converted {
            Ok(_) if remainder.anchor.is_some() => {
                return Err("`up` failed with the lookups of the reverted version".to_owned().into());
            }
            Err(_) if remainder.is_complete && remainder.anchor.is_none() => Rows::new(),
            converted => converted?,
        };
        self.check_declared_keys(run, &old, &converted)?;
        let (mut displaced, aggregates, lookups) = (Vec::new(), lookups.aggregates(), lookups.results.len());
        let mut new = remainder.apply(&converted, &mut displaced);
        displaced.extend(self.remove_violations(run, id, remainder, &converted, &mut new)?);
        self.displace_from_group(run, Layout::Old, old.keys().next(), displaced)?;
        Ok(Derived {
            row_with_other_key: run.row_with_other_key(&converted, &new),
            old,
            new,
            lookups,
            aggregates,
            ..Derived::default()
        })
    }

    /// Returns a row of another group that has the derived group's id or one of its keys. Displaces such a group instead if
    /// only a reverted version had it.
    fn rival_row(
        &mut self,
        run: Run<'a>,
        group: &GroupKey,
        derived: &Derived,
        existing: &Rows,
    ) -> Result<Option<Name>, StepError> {
        let mut ids = Vec::from_iter(derived.new_id.clone().map(|id| (id, None)));
        for name in derived
            .new
            .keys()
            .filter(|name| run.is_indexed(Layout::New, name) && !existing.contains_key(*name))
        {
            let id = run.group_id(
                Layout::New,
                name,
                step_changes::step_value(self.buffer, self.expiry, self.remainders, run, Layout::New, name)?.as_ref(),
            );
            ids.extend(id.map(|id| (id, Some(name.clone()))));
        }
        for (id, name) in ids {
            let Some((rival, _)) = self.owner_of(run, &id)?.filter(|(owner, _)| owner != group) else {
                continue;
            };
            let rows = self.indexed_rows(run, Layout::New, Some(&id))?;
            if rival.id_in(Layout::Old).is_some() || derived.old.is_empty() {
                return Ok(name.or_else(|| rows.into_keys().next()));
            }
            self.displace_from_group(
                run,
                Layout::Old,
                derived.old.keys().next(),
                StepRemainder::between(&rows, None).items(),
            )?;
            if let Some(holder) = derived.old.keys().next() {
                self.remainders.copy_displaced_values(
                    self.buffer,
                    run.retained_group(&id),
                    run.row_id(Layout::Old, holder)?,
                )?;
            }
            self.put_remainder(run, &StepRemainder::key_of(&rival), &StepRemainder::default())?;
            self.convert_forward(run, &rival)?;
        }
        Ok(None)
    }

    /// Returns whether an old group's conversion has a row. Its stored rows can be outdated.
    pub(super) fn produces(&mut self, run: Run<'a>, id: &Bytes, name: &Name) -> Result<bool, Misuse> {
        let derived = outcome(self.restore_group(run, id, &mut Link::default()))?;
        Ok(derived.is_ok_and(|it| it.new.contains_key(name)))
    }

    /// Checks that `down` leads back to the group, and records its lookups. Returns an old row that the new layout lacks.
    fn check_down(
        &mut self,
        run: Run<'a>,
        derived: &Derived,
        lookups: &mut Lookups<'_>,
    ) -> Result<Option<Name>, StepError> {
        let back = self.convert_group(
            run,
            Layout::New,
            derived.new_id.as_deref().unwrap_or_default(),
            &derived.new,
            lookups,
        )?;
        if let Some(reason) = back
            .iter()
            .find_map(|(name, value)| self.check_old_schema(name, value).err())
            && derived
                .old
                .iter()
                .all(|(name, value)| self.check_old_schema(name, value).is_ok())
        {
            return Err(format!("after `down`, {reason}").into());
        }
        if let Some((id, other)) =
            group_of(run.spec(), Layout::Old, &derived.old)?.zip(group_of(run.spec(), Layout::Old, &back)?)
            && id != other
        {
            return Err(format!("`down` returns the rows of {} instead", describe_group(&other)).into());
        }
        let count = |rows: &Rows, table: &str| rows.keys().filter(|name| name.0 == table).count();
        let smaller = run
            .spec()
            .from
            .keys()
            .find(|table| count(&back, table) < count(&derived.old, table));
        Ok(derived
            .old
            .keys()
            .find(|name| Some(&name.0) == smaller && !back.contains_key(*name))
            .cloned())
    }

    /// Writes a row of the new layout, and schedules the groups that look it up or wait for its key.
    pub(super) fn write_new_row(
        &mut self,
        run: Run<'a>,
        name: &Name,
        before: Option<&Value>,
        after: Option<&Value>,
    ) -> Result<(), Misuse> {
        self.write_step_row(run, Layout::New, name, before, after)?;
        let has_left =
            before.is_some() && run.group_id(Layout::New, name, before) != run.group_id(Layout::New, name, after);
        let is_visible = |it: Run<'_>| {
            it.spec().may_look_up(Layout::New, &name.0) && it.visible(&name.0, before) != it.visible(&name.0, after)
        };
        let row = watch(Layout::New, run.table(Layout::New, &name.0)?.0, &name.1);
        self.notify_steps(row, |it| has_left && it.store.id == run.store.id || is_visible(it))
    }
}

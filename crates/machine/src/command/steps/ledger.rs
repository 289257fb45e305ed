//! Access to the ledger of the running steps.

use bytes::Bytes;

use super::Steps;
use super::lookups::Lookups;
use crate::command::step_changes::Run;
use crate::log::codec::Codec;
use crate::state::system::decode;
use crate::tables::model::steps::describe_row;
use crate::tables::model::steps::ledger::{GroupKey, Kind, Link, Problem, is_of_new_row, watch};
use crate::tables::model::steps::spec::Layout;
use crate::{Misuse, Row, StepStatus, limits};

impl<'a> Steps<'_, 'a> {
    pub(super) fn ledger_get<T: Codec>(&self, run: Run<'_>, key: &[u8]) -> Result<Option<T>, Misuse> {
        let row = self.buffer.row(run.ledger()?, key)?;
        Ok(row.map(|row| decode(key, &row.document)).transpose()?)
    }

    pub(super) fn ledger_put<T: Codec>(&mut self, run: Run<'_>, key: &[u8], value: Option<&T>) -> Result<(), Misuse> {
        self.buffer
            .insert(run.ledger()?, key, value.map(|it| Row::system(it.to_bytes())));
        Ok(())
    }

    pub(super) fn link_of(&self, run: Run<'_>, group: &GroupKey) -> Result<Option<Link>, Misuse> {
        self.ledger_get(run, &Kind::Link.key(run.number, &[&group.0]))
    }

    /// Returns the group whose new rows have the id `new_id`.
    pub(super) fn owner_of(&self, run: Run<'_>, new_id: &Bytes) -> Result<Option<(GroupKey, Link)>, Misuse> {
        let recorded = self.ledger_get(run, &Kind::Owner.key(run.number, &[new_id]))?;
        let group = recorded.map_or_else(|| GroupKey::new(Layout::Old, new_id), GroupKey);
        let link = self
            .link_of(run, &group)?
            .filter(|it| it.new_id.as_ref() == Some(new_id));
        Ok(link.map(|link| (group, link)))
    }

    /// Replaces a group's link, and the rows that lead to it. An empty link is not stored.
    pub(super) fn replace_link(
        &mut self,
        run: Run<'_>,
        group: &GroupKey,
        before: &Link,
        after: &Link,
    ) -> Result<(), Misuse> {
        if before == after {
            return Ok(());
        }
        for (link, other, is_present) in [(before, after, false), (after, before, true)] {
            if let Some(id) = link.new_id.as_ref().filter(|_| link.new_id != group.id_in(Layout::Old)) {
                self.ledger_put(run, &Kind::Owner.key(run.number, &[id]), is_present.then_some(&group.0))?;
            }
            for watch in link.watches.difference(&other.watches) {
                let key = Kind::Watcher.key(run.number, &[&watch.to_be_bytes(), &group.0]);
                self.ledger_put(run, &key, is_present.then_some(&true))?;
            }
        }
        self.ledger_put(
            run,
            &Kind::Link.key(run.number, &[&group.0]),
            Some(after).filter(|it| **it != Link::default()),
        )
    }

    /// Counts the groups that depend on each new row, and reports the rows that the new version will be unable to change.
    /// `lookups` has the lookups of the group's `down`.
    pub(super) fn count_dependents(
        &mut self,
        run: Run<'a>,
        before: &Link,
        after: &Link,
        lookups: &Lookups<'_>,
    ) -> Result<(), Misuse> {
        for row in before
            .watches
            .symmetric_difference(&after.watches)
            .filter(|it| is_of_new_row(**it))
        {
            let (key, is_added) = (
                Kind::Dependents.key(run.number, &[&row.to_be_bytes()]),
                after.watches.contains(row),
            );
            let earlier: u64 = self.ledger_get(run, &key)?.unwrap_or_default();
            let count = earlier.saturating_add_signed(if is_added { 1 } else { -1 });
            self.ledger_put(run, &key, Some(&count).filter(|it| **it > 0))?;
            if count.min(earlier) == limits::STEP_DEPENDENTS_MAX as u64 {
                let found = lookups.rows().find(|((table, key), _)| {
                    run.table(Layout::New, table)
                        .is_ok_and(|(id, _)| watch(Layout::New, id, key) == *row)
                });
                let description = found.map_or_else(|| "a conflicting row".to_owned(), |(name, _)| describe_row(name));
                self.set_problem(
                    run,
                    &GroupKey(Bytes::copy_from_slice(&[&[u8::MAX], &row.to_be_bytes()[..]].concat())),
                    is_added.then_some((Problem::PopularRow, format!("too many groups look up {description}"))),
                )?;
            }
        }
        Ok(())
    }

    /// Returns up to `limit` of the groups that depend on a row, starting at the key `from`.
    pub(super) fn watchers(
        &self,
        run: Run<'_>,
        watch: u64,
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<GroupKey>, Misuse> {
        let found = self.buffer.with_prefix(
            run.ledger()?,
            &Kind::Watcher.key(run.number, &[&watch.to_be_bytes()]),
            from,
            limit,
        )?;
        Ok(found.into_iter().map(|(group, _)| GroupKey(group)).collect())
    }

    /// Writes or deletes a row that `counter` counts. Returns whether the row has changed.
    pub(super) fn put_counted(
        &mut self,
        run: Run<'a>,
        key: &[u8],
        value: Option<Bytes>,
        counter: fn(&mut StepStatus) -> &mut u64,
    ) -> Result<bool, Misuse> {
        let before = self.buffer.row(run.ledger()?, key)?.map(|it| it.document);
        if before.is_some() != value.is_some() {
            let change = if value.is_some() { 1 } else { -1 };
            self.update_status(run, |status| {
                *counter(status) = counter(status).saturating_add_signed(change)
            })?;
        }
        let has_changed = before != value;
        if has_changed {
            self.buffer.insert(run.ledger()?, key, value.map(Row::system));
        }
        Ok(has_changed)
    }

    /// Records the reason why a group blocks the switch, or that it no longer does.
    pub(super) fn set_problem(
        &mut self,
        run: Run<'a>,
        group: &GroupKey,
        problem: Option<(Problem, String)>,
    ) -> Result<(), Misuse> {
        let key = |kind: Problem| Kind::Problem.key(run.number, &[&[kind as u8], &group.0]);
        let text = |kind: Problem| {
            let (_, text) = problem.as_ref().filter(|(found, _)| *found == kind)?;
            Some(Bytes::from(
                text.chars().take(limits::SAMPLE_BYTES_MAX).collect::<String>(),
            ))
        };
        let has_changed = self.put_counted(run, &key(Problem::Failed), text(Problem::Failed), |it| &mut it.failed)?
            | self.put_counted(run, &key(Problem::RemovesRows), text(Problem::RemovesRows), |it| {
                &mut it.removing
            })?
            | self.put_counted(run, &key(Problem::PopularRow), text(Problem::PopularRow), |it| {
                &mut it.popular
            })?;
        if !has_changed {
            return Ok(());
        }
        let mut first = Vec::new();
        for kind in [Problem::Failed, Problem::RemovesRows, Problem::PopularRow] {
            first.extend(self.buffer.with_prefix(
                run.ledger()?,
                &Kind::Problem.key(run.number, &[&[kind as u8]]),
                &[],
                limits::CONVERSION_SAMPLES_MAX,
            )?);
        }
        let samples = first.iter().map(|(_, text)| String::from_utf8_lossy(text).into_owned());
        self.update_status(run, |status| status.samples = samples.collect())
    }

    fn update_status(&mut self, run: Run<'a>, update: impl FnOnce(&mut StepStatus)) -> Result<(), Misuse> {
        let key = Kind::Status.key(run.number, &[]);
        let mut status: StepStatus = self.ledger_get(run, &key)?.unwrap_or_default();
        update(&mut status);
        self.ledger_put(run, &key, Some(&status))?;
        self.step_work().statuses.insert(run.store.id, status);
        Ok(())
    }
}

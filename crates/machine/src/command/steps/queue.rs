//! Schedules conversions before the switch. A command converts a bounded number of groups, and the backfill converts the others.

use bytes::Bytes;

use super::Steps;
use crate::Misuse;
use crate::command::buffer::REMAINDER_BYTES_MAX;
use crate::command::step_changes::{self, Run};
use crate::tables::model::steps::Scan;
use crate::tables::model::steps::ledger::{GroupKey, Kind, QUEUED_GROUP, QUEUED_WATCH};
use crate::tables::model::steps::spec::Layout;

// These values determine replicated state. Changing one requires a new level.
/// The number of groups that depend on one row, above which the backfill converts them.
const WATCHERS_AT_ONCE: usize = 64;
/// The cost after which a command or a batch starts no further conversion.
const COST_MAX: usize = 4 << 20;

impl<'a> Steps<'_, 'a> {
    /// Schedules the groups of a step that depend on a changed row.
    pub(super) fn notify(&mut self, run: Run<'a>, watch: u64) -> Result<(), Misuse> {
        let groups = self.watchers(run, watch, &[], WATCHERS_AT_ONCE + 1)?;
        if groups.len() > WATCHERS_AT_ONCE {
            return self.set_task(run, QUEUED_WATCH, &watch.to_be_bytes(), Some(Bytes::new()));
        }
        self.step_work()
            .pending
            .extend(groups.into_iter().map(|group| (run.store.id, group.0)));
        Ok(())
    }

    /// Like [`Self::notify`], for the selected steps of an upcoming change.
    pub(super) fn notify_steps(&mut self, watch: u64, is_selected: impl Fn(Run<'_>) -> bool) -> Result<(), Misuse> {
        let mut runs = step_changes::step_runs(self.buffer)
            .filter(|run| run.running.is_some_and(|it| !it.switched) && is_selected(*run));
        runs.try_for_each(|run| self.notify(run, watch))
    }

    fn set_task(&mut self, run: Run<'a>, kind: u8, subject: &[u8], value: Option<Bytes>) -> Result<(), Misuse> {
        self.put_counted(run, &Kind::Queue.key(run.number, &[&[kind], subject]), value, |it| {
            &mut it.queued
        })
        .map(drop)
    }

    /// Returns whether a command or a batch may start another conversion.
    pub(crate) fn may_convert_more(&mut self) -> bool {
        self.step_work().cost < COST_MAX && self.buffer.remainder_bytes() < REMAINDER_BYTES_MAX / 4
    }

    pub(super) fn convert_pending(&mut self) -> Result<(), Misuse> {
        while let Some((store, group)) = self.step_work().pending.pop_first() {
            match step_changes::step_run(self.buffer, store) {
                Some(run) if self.may_convert_more() => self.convert_forward(run, &GroupKey(group))?,
                Some(run) => self.set_task(run, QUEUED_GROUP, &group, Some(Bytes::new()))?,
                None => {}
            }
        }
        Ok(())
    }

    /// Processes one row of a backfill's scan.
    pub(crate) fn backfill_step(&mut self, store: crate::TableId, scan: Scan<'_>, key: &Bytes) -> Result<(), Misuse> {
        let Some(run) = step_changes::step_run(self.buffer, store) else {
            return Ok(());
        };
        let name = match scan {
            Scan::Restore => return self.restore_record(run, key),
            Scan::Aggregate(table) => return self.aggregate_row(run, &(table.to_owned(), key.clone())),
            Scan::Index(table) | Scan::Convert(table) => (table.to_owned(), key.clone()),
        };
        let value = step_changes::step_value(self.buffer, self.expiry, self.remainders, run, Layout::Old, &name)?;
        if let Scan::Index(_) = scan {
            self.index_member(run, Layout::Old, &name, None, value.as_ref());
        } else if let Some(group) = run
            .group_id(Layout::Old, &name, value.as_ref())
            .map(|id| GroupKey::new(Layout::Old, &id))
            && self.link_of(run, &group)?.is_none()
        {
            self.convert_forward(run, &group)?;
        }
        Ok(())
    }

    /// Restores a remainder that no old row leads to: a shared row, or a group of the new layout only.
    fn restore_record(&mut self, run: Run<'a>, key: &Bytes) -> Result<(), Misuse> {
        let group = GroupKey(key.slice(1..));
        if group.id_in(Layout::New).is_some() {
            return self.convert_forward(run, &group);
        }
        // A shared row with pins returns with its first claim.
        let retained = step_changes::step_remainder(self.buffer, run, key)?;
        let rows = retained
            .filter(|it| it.pins.is_empty() || it.replaces.is_none())
            .unwrap_or_default()
            .rows();
        rows.iter()
            .try_for_each(|(name, value)| self.write_new_row(run, name, None, Some(value)))
    }

    /// Schedules up to `limit` queued groups.
    pub(crate) fn take_queued_groups(&mut self, mut limit: usize) -> Result<(), Misuse> {
        for run in step_changes::step_runs(self.buffer).filter(|it| it.running.is_some()) {
            for (task, from) in self
                .buffer
                .with_prefix(run.ledger()?, &Kind::Queue.key(run.number, &[]), &[], limit)?
            {
                let Some((kind, subject)) = task.split_first().filter(|_| limit > 0) else {
                    break;
                };
                let mut groups = match subject.try_into() {
                    Ok(watch) if *kind == QUEUED_WATCH => {
                        self.watchers(run, u64::from_be_bytes(watch), &from, limit + 1)?
                    }
                    _ => vec![GroupKey(task.slice(1..))],
                };
                let next = (groups.len() > limit).then(|| groups.pop()).flatten();
                self.set_task(run, *kind, subject, next.map(|it| it.0))?;
                limit -= groups.len().max(1);
                self.step_work()
                    .pending
                    .extend(groups.into_iter().map(|group| (run.store.id, group.0)));
            }
        }
        Ok(())
    }
}

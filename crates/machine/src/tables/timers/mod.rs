//! Timers: commands that an application schedules for later. The leader proposes an entry that runs them when they are
//! due.
//!
//! One system table stores the timers of all applications, indexed by owner and key, and by due time. An application
//! sees its timers as the table [`TIMERS`]. Row expiries are stored as timers too, but they delete a row instead of
//! running a command.

mod copies;
mod expiries;
mod failed;
mod held;
mod holds;
mod postponed;
mod queue;
mod retry;
mod run;

use bytes::Bytes;

use super::model::timers::{BY_KEY, TIMER_TABLE, by_time, due_key, key_of, load_timer, next_due, parts};
use crate::state::digested_rows::replace_row;
use crate::state::machine::{Machine, World};
use crate::{Feature, Outcome, Request, Row, Stop, TableId, TimeMs};
use queue::{due, due_of_applications};

pub(crate) use copies::scan_timers;
pub(crate) use expiries::list_expiries;
pub use failed::FAILED_TIMERS;
pub(crate) use failed::{has_failed, list_failed, with_failure};

/// Returns the application of a timer's owner, and the table if the timer is a row expiry.
fn application_of(owner: &str) -> (&str, Option<TableId>) {
    match owner.split_once('/') {
        Some((application, table)) => (application, Some(TableId(table.parse().unwrap_or_default()))),
        None => (owner, None),
    }
}

impl Machine {
    /// Returns the time at which the leader should next run timers.
    #[must_use]
    pub fn timer_next(&self) -> Option<TimeMs> {
        self.timer_next.filter(|_| !self.catalog.has_only_copied_timers())
    }

    /// Returns the commands that the last control entry ran for timers, calls or Kafka clients, with their outcomes.
    #[must_use]
    pub fn commands_run(&self) -> &[(Request, Outcome)] {
        &self.commands_run
    }

    fn replace(&mut self, key: &[u8], document: Option<Bytes>, world: &mut World<'_>) -> Result<(), Stop> {
        let row = document.map(Row::system);
        replace_row(&mut self.position.digest, world.txn, TIMER_TABLE, key, row)?;
        Ok(())
    }

    /// Deletes a timer that is due at `at`, with its failure record and its entry in the time index.
    fn cancel_timer(&mut self, owner: &str, key: &[u8], at: TimeMs, world: &mut World<'_>) -> Result<(), Stop> {
        let by_key = key_of(owner, key);
        self.take_failure(&by_key, world)?;
        self.replace(&by_key, None, world)?;
        self.replace(&due_key(at, owner, key), None, world)
    }

    /// Stores a timer's row and its entry in the time index, replacing any timer of the same owner and key.
    fn store_timer(&mut self, owner_and_key: &[u8], row: &Bytes, world: &mut World<'_>) -> Result<(), Stop> {
        let by_key = [&[BY_KEY], owner_and_key].concat();
        if let Some((at, _)) = load_timer(&*world.txn, &by_key)? {
            self.replace(&by_time(at, owner_and_key), None, world)?;
        }
        let Some((at, _)) = parts(row) else {
            return Ok(());
        };
        self.replace(&by_time(at, owner_and_key), Some(Bytes::new()), world)?;
        self.replace(&by_key, Some(row.clone()), world)
    }

    /// Deletes up to `count` timers of a purged application. Returns the number deleted.
    pub(crate) fn delete_timers(&mut self, name: &str, count: usize, world: &mut World<'_>) -> Result<usize, Stop> {
        let own = key_of(name, b"");
        // This prefix covers the expiry timers of all its tables.
        let of_rows = [&own[..own.len() - 1], b"/"].concat();
        let deleted = self.delete_timers_by_prefix(&[own, of_rows], count, world)?;
        if deleted < count {
            self.replace(&retry::sweep_key(name), None, world)?;
            self.forget_holds(name, world)?;
        }
        Ok(deleted)
    }

    /// Deletes up to `count` timers of any application, excluding row expiries and pre-copied timers. Returns the number deleted.
    pub(crate) fn forget_timers(&mut self, count: usize, world: &mut World<'_>) -> Result<usize, Stop> {
        let own: Vec<Vec<u8>> = self
            .catalog
            .applications
            .keys()
            .filter(|name| !self.catalog.is_precopied(name))
            .map(|name| key_of(name, b""))
            .collect();
        self.delete_timers_by_prefix(&own, count, world)
    }

    /// Deletes the application timers that are due.
    ///
    /// Below level 3, this stops at the first full page of due row expiries, and misses the timers after it. That
    /// behavior is replicated, so it must not change.
    pub(crate) fn forget_timers_due(&mut self, world: &mut World<'_>) -> Result<(), Stop> {
        loop {
            let mut due = if self.catalog.has(Feature::FairTimers) {
                due_of_applications(&*world.txn, self.position.time)?
            } else {
                due(&*world.txn, self.position.time)?
            };
            due.retain(|timer| !timer.owner.contains('/'));
            if due.is_empty() {
                break;
            }
            for timer in &due {
                self.cancel_timer(&timer.owner, &timer.key, timer.at, world)?;
            }
        }
        self.timer_next = next_due(&*world.txn)?;
        Ok(())
    }

    fn delete_timers_by_prefix(
        &mut self,
        prefixes: &[Vec<u8>],
        count: usize,
        world: &mut World<'_>,
    ) -> Result<usize, Stop> {
        let mut timers = Vec::new();
        for prefix in prefixes {
            if timers.len() == count {
                break;
            }
            world.txn.scan(TIMER_TABLE, prefix, None, false, &mut |by_key, row| {
                let is_its = by_key.starts_with(prefix);
                if is_its {
                    timers.push((Bytes::copy_from_slice(by_key), parts(&row.document)));
                }
                is_its && timers.len() < count
            })?;
        }
        for (by_key, at) in &timers {
            self.take_failure(by_key, world)?;
            self.replace(by_key, None, world)?;
            if let Some((at, _)) = at {
                self.replace(&by_time(*at, &by_key[1..]), None, world)?;
            }
        }
        self.timer_next = next_due(&*world.txn)?;
        Ok(timers.len())
    }
}

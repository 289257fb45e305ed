//! Timers: commands that an application schedules for later. The leader proposes an entry that runs them when they are
//! due.
//!
//! One system table stores the timers of all applications, indexed by owner and key, and by due time. An application
//! sees its timers as the table [`TIMERS`]. Row expiries are stored as timers too, but they delete a row instead of
//! running a command.

mod failed;
mod holds;
mod postponed;
mod queue;
mod retry;
mod run;
mod version;

use bytes::Bytes;

pub use failed::FAILED_TIMERS;
pub(crate) use failed::{failure_key, has_failed, list_failed, with_failure};
pub(crate) use holds::{effective_expiry, has_holds, stamp};
pub(crate) use queue::next_due;
use queue::{due, due_of_applications};
pub use retry::{ResolveTimers, TimerAction};
pub use version::{TIMER_VERSION_PREFIX, timer_command};
pub(crate) use version::{highest_version, with_version};

use super::json;
use crate::manifest::is_name;
use crate::state::machine::{Machine, Stop, World};
use crate::{Feature, Outcome, Request, TableId, TimeMs};

/// The table name under which an application accesses its timers. It is not a valid name for an ordinary table.
pub const TIMERS: &str = "/timers";

/// The prefix that turns a table's name into the name under which an application accesses the expiry times of its rows.
pub const EXPIRY: &str = "/until/";

/// Returns the owner of a table's expiry timers. It is not a valid application name.
pub(crate) fn owner_of_rows(application: &str, table: TableId) -> String {
    format!("{application}/{}", table.0)
}

/// Returns the application of a timer's owner, and the table if the timer is a row expiry.
fn application_of(owner: &str) -> (&str, Option<TableId>) {
    match owner.split_once('/') {
        Some((application, table)) => (application, Some(TableId(table.parse().unwrap_or_default()))),
        None => (owner, None),
    }
}

/// Returns the name of the stream that reports an application's refused and failed timers.
#[must_use]
pub(crate) fn failed_timers_of(application: &str) -> String {
    format!("{application}.timers.failed")
}

/// Holds the timers of all applications.
pub(crate) const TIMER_TABLE: TableId = TableId(3);

/// The prefix of the timer rows. It is followed by the owner, a zero byte and the key.
const BY_KEY: u8 = 0;
/// The prefix of the time index. It is followed by the due time, the owner, a zero byte and the key.
const BY_TIME: u8 = 1;

/// A parsed timer document.
pub(crate) struct Timer<'t> {
    pub(crate) at: TimeMs,
    command: &'t str,
    version: u16,
    payload: &'t [u8],
}

impl<'t> Timer<'t> {
    /// Parses `{"at_ms":…,"command":…,"version":…,"payload":…}`. The last two fields are optional. Returns `None` if it
    /// is invalid.
    pub(crate) fn read(document: &'t [u8]) -> Option<Timer<'t>> {
        let value = |pointer| json::find(document, pointer).map(json::value);
        let number = |value: &[u8]| std::str::from_utf8(value).ok()?.parse::<u64>().ok();
        let command = value("/command")?.strip_prefix(b"\"")?.strip_suffix(b"\"")?;
        let command = std::str::from_utf8(command).ok().filter(|name| is_name(name))?;
        let version = value("/version").map_or(Some(1), number)?;
        Some(Timer {
            at: TimeMs(number(value("/at_ms")?)?),
            command,
            version: u16::try_from(version).ok()?,
            payload: value("/payload").unwrap_or_default(),
        })
    }
}

/// Encodes a timer row: the due time, which may be later than the document's `at_ms`, followed by the document.
pub(crate) fn row_of(due: TimeMs, document: &[u8]) -> Bytes {
    [&due.0.to_be_bytes(), document].concat().into()
}

/// Decodes a timer row into its due time and its document.
pub(crate) fn parts(row: &Bytes) -> Option<(TimeMs, Bytes)> {
    let due = row.first_chunk()?;
    Some((TimeMs(u64::from_be_bytes(*due)), row.slice(due.len()..)))
}

/// Returns the key of a timer's row.
pub(crate) fn key_of(owner: &str, key: &[u8]) -> Vec<u8> {
    [&[BY_KEY], owner.as_bytes(), &[0], key].concat()
}

/// Returns the key of a timer's entry in the time index.
pub(crate) fn due_key(at: TimeMs, owner: &str, key: &[u8]) -> Vec<u8> {
    by_time(at, &key_of(owner, key)[1..])
}

fn by_time(at: TimeMs, owner_and_key: &[u8]) -> Vec<u8> {
    [&[BY_TIME], &at.0.to_be_bytes()[..], owner_and_key].concat()
}

impl Machine {
    /// Returns the due time of the next timer.
    #[must_use]
    pub fn timer_next(&self) -> Option<TimeMs> {
        self.timer_next
    }

    /// Returns the commands that the last control entry ran for timers or Kafka clients, with their outcomes.
    #[must_use]
    pub fn commands_run(&self) -> &[(Request, Outcome)] {
        &self.commands_run
    }

    fn replace(&mut self, key: &[u8], document: Option<Bytes>, world: &mut World<'_>) -> Result<(), Stop> {
        let row = document.map(|document| crate::Row {
            shape: crate::Shape(0),
            document,
        });
        crate::apply::replace_row(&mut self.position.digest, world.txn, TIMER_TABLE, key, row)?;
        Ok(())
    }

    /// Stores a timer's row and its entry in the time index, replacing any timer of the same owner and key.
    fn store_timer(&mut self, owner_and_key: &[u8], row: &Bytes, world: &mut World<'_>) -> Result<(), Stop> {
        let by_key = [&[BY_KEY], owner_and_key].concat();
        let before = world.txn.get(TIMER_TABLE, &by_key)?;
        if let Some((at, _)) = before.and_then(|row| parts(&row.document)) {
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

    /// Deletes up to `count` timers of any application, excluding row expiries. Returns the number deleted.
    pub(crate) fn forget_timers(&mut self, count: usize, world: &mut World<'_>) -> Result<usize, Stop> {
        let own: Vec<Vec<u8>> = self.catalog.applications.keys().map(|name| key_of(name, b"")).collect();
        self.delete_timers_by_prefix(&own, count, world)
    }

    /// Deletes the application timers that are due.
    ///
    /// Below level 3, this stops at the first full page of due row expiries, and misses the timers after it. That
    /// behavior is replicated, so it must not change.
    pub(crate) fn forget_timers_due(&mut self, world: &mut World<'_>) -> Result<(), Stop> {
        loop {
            let due = if self.catalog.has(Feature::FairTimers) {
                due_of_applications(&*world.txn, self.position.time)?
            } else {
                due(&*world.txn, self.position.time)?
            };
            let of_applications = due.iter().filter(|timer| !timer.owner.contains('/'));
            let keys: Vec<(&str, &[u8], TimeMs)> = of_applications
                .map(|timer| (timer.owner.as_str(), &timer.key[..], timer.at))
                .collect();
            for (owner, key, at) in &keys {
                self.take_failure(&key_of(owner, key), world)?;
                self.replace(&key_of(owner, key), None, world)?;
                self.replace(&due_key(*at, owner, key), None, world)?;
            }
            if keys.is_empty() {
                break;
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

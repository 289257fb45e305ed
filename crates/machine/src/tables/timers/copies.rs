//! The timers that a takeover copies before its fence. They are stored like any others, so activating them writes nothing.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::postponed::POSTPONED;
use super::{has_failed, with_failure};
use crate::state::machine::{Machine, World};
use crate::tables::model::indexes::bounds::prefix_range;
use crate::tables::model::timers::{BY_KEY, TIMER_TABLE, by_time, failure_key, key_of, load_timer, next_due};
use crate::{Catalog, Decision, StateError, StateRead, Stop, TRANSFORM, refused};

/// Key prefix of the timers that an application had before the copy. The application, a zero byte and the key follow.
const SET_ASIDE: u8 = 9;

/// Visits the applications' timers and then their failure records, in key order after `after`, until `visit` returns false.
pub(crate) fn scan_timers(
    state: &dyn StateRead,
    applications: &BTreeSet<String>,
    after: &[u8],
    visit: &mut dyn FnMut(&[u8], &Bytes) -> bool,
) -> Result<(), StateError> {
    let timers = applications.iter().map(|name| key_of(name, b""));
    let (start, mut continues) = ([after, &[0]].concat(), true);
    for range in timers
        .clone()
        .chain(timers.map(|it| failure_key(&it)))
        .map(prefix_range)
    {
        if continues && start < range.end {
            state.scan(
                TIMER_TABLE,
                (&start).max(&range.start),
                Some(&range.end),
                false,
                &mut |key, row| {
                    continues = visit(key, &row.document);
                    continues
                },
            )?;
        }
    }
    Ok(())
}

impl Catalog {
    /// Returns the refusal of an operator's request if it would change the copies of timers or calls.
    pub(crate) fn refuse_precopied(&self, application: &str) -> Option<Decision> {
        let reason = "nothing was changed, because a migration or a takeover is copying the application. Send the request to the source cluster";
        self.is_precopied(application).then(|| refused("step_refused", reason))
    }

    /// Returns whether the application's timers and calls are copies that a migration or a takeover maintains.
    #[must_use]
    pub fn is_precopied(&self, application: &str) -> bool {
        self.follows_schedule(application)
            || self
                .precopy
                .as_ref()
                .is_some_and(|it| it.cursor.applications.contains(application))
    }

    /// Returns whether running timers would only postpone copies, which costs writes and changes their order.
    pub(super) fn has_only_copied_timers(&self) -> bool {
        let is_idle = |name: &String| name == TRANSFORM || self.importing_applications().any(|(it, _)| it == name);
        self.precopy.as_ref().is_some_and(|it| it.is_provisional) && self.applications.keys().all(is_idle)
    }
}

impl Machine {
    /// Replaces or deletes a row that [`scan_timers`] visits, and maintains the time index.
    pub(crate) fn copy_timer_row(
        &mut self,
        key: &[u8],
        row: Option<&Bytes>,
        world: &mut World<'_>,
    ) -> Result<(), Stop> {
        if let [BY_KEY, name @ ..] = key {
            // Outdated markers would delay the resumption of the remaining ones.
            let marker = [&[POSTPONED], name].concat();
            if world.txn.get(TIMER_TABLE, &marker)?.is_some() {
                self.replace(&marker, None, world)?;
            }
        }
        match (key, row) {
            ([BY_KEY, name @ ..], Some(row)) => {
                self.store_timer(name, row, world)?;
                return self.mark_if_postponed(name, row, world);
            }
            ([BY_KEY, name @ ..], None) => {
                if let Some((due, _)) = load_timer(&*world.txn, key)? {
                    self.replace(&by_time(due, name), None, world)?;
                }
            }
            _ => {}
        }
        self.replace(key, row.cloned(), world)
    }

    /// Deletes a timer's failure record, which must not apply to the timer that replaces it.
    pub(crate) fn forget_failure(&mut self, key: &[u8], world: &mut World<'_>) -> Result<(), Stop> {
        self.take_failure(key, world).map(drop)
    }

    /// Saves an application's own timers, which the copy then deletes. Returns false if it has more than `max` rows.
    pub(crate) fn set_timers_aside(
        &mut self,
        application: &str,
        max: usize,
        world: &mut World<'_>,
    ) -> Result<bool, Stop> {
        let mut rows = Vec::new();
        scan_timers(&*world.txn, &[application.to_owned()].into(), &[], &mut |key, row| {
            rows.push((key.to_vec(), row.clone()));
            rows.len() <= max
        })?;
        for (key, row) in rows.iter().filter(|(key, _)| rows.len() <= max && key[0] == BY_KEY) {
            let row = with_failure(&*world.txn, key, row)?;
            self.replace(&[&[SET_ASIDE], &key[1..]].concat(), Some(row), world)?;
        }
        Ok(rows.len() <= max)
    }

    /// Restores the saved timers that no copy replaces, and retries the failed ones, because the version may differ here.
    pub(crate) fn release_copied_timers(
        &mut self,
        applications: &BTreeSet<String>,
        world: &mut World<'_>,
    ) -> Result<(), Stop> {
        for name in applications {
            let (range, mut saved) = (prefix_range([&[SET_ASIDE], name.as_bytes(), &[0]].concat()), Vec::new());
            world
                .txn
                .scan(TIMER_TABLE, &range.start, Some(&range.end), false, &mut |key, row| {
                    saved.push((key.to_vec(), row.document.clone()));
                    true
                })?;
            for (key, row) in saved {
                self.replace(&key, None, world)?;
                if self.catalog.applications.contains_key(name)
                    && load_timer(&*world.txn, &[&[BY_KEY], &key[1..]].concat())?.is_none()
                {
                    self.carry_timer(&key[1..], &row, world)?;
                }
            }
            if has_failed(&*world.txn, name)? {
                self.retry_all(name, world)?;
            }
        }
        self.timer_next = next_due(&*world.txn)?;
        Ok(())
    }
}

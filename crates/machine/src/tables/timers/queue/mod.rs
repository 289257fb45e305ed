//! Selects the timers that an entry runs.
//!
//! If all due timers fit into one entry, they run in order of due time. Otherwise, applications are scheduled
//! round-robin: see [`rotation`].

mod rotation;

use self::rotation::Rotation;
use super::application_of;
use crate::log::codec::Codec;
use crate::state::machine::{Machine, World};
use crate::tables::model::timers::{
    BY_TIME, Due, IndexKey, TIMER_TABLE, by_time, due_key, key_of, next_due, parts, row_of,
};
use crate::{Decision, FailureCode, Feature, Index, Outcome, RunTimers, StateError, StateRead, Stop, TimeMs, limits};

/// Returns the exclusive upper bound of the index keys of timers that are due at `now`.
fn due_bound(now: TimeMs) -> Vec<u8> {
    let next = now.0.checked_add(1);
    next.map_or(vec![BY_TIME + 1], |next| by_time(TimeMs(next), b""))
}

/// Returns the earliest timers that are due at `now`, as many as fit into one entry.
pub(super) fn due(state: &dyn StateRead, now: TimeMs) -> Result<Vec<Due>, StateError> {
    let mut found = Vec::new();
    state.scan(TIMER_TABLE, &[BY_TIME], None, false, &mut |key, _| {
        let Some(timer) = IndexKey::parse(key).filter(|timer| timer.at <= now) else {
            return false;
        };
        found.push(timer.to_due());
        found.len() < limits::TIMERS_OF_ENTRY_MAX
    })?;
    Ok(found)
}

/// Returns all application timers that are due at `now`, without row expiries.
pub(super) fn due_of_applications(state: &dyn StateRead, now: TimeMs) -> Result<Vec<Due>, StateError> {
    let mut found = Vec::new();
    state.scan(TIMER_TABLE, &[BY_TIME], Some(&due_bound(now)), false, &mut |key, _| {
        let timer = IndexKey::parse(key).filter(|timer| !timer.owner.contains(&b'/'));
        found.extend(timer.map(|timer| timer.to_due()));
        true
    })?;
    Ok(found)
}

impl Machine {
    /// Counts up to `limit` timers and row expiries that are due at `now`, starting at `cursor`, which is empty at
    /// first. Returns the count, and the next cursor if more are due.
    ///
    /// # Errors
    /// Fails if the state cannot be read.
    pub fn count_due_timers(
        state: &dyn StateRead,
        now: TimeMs,
        cursor: &[u8],
        limit: u64,
    ) -> Result<(u64, Option<Vec<u8>>), StateError> {
        let (mut count, mut next) = (0, None);
        let start = cursor.max(&[BY_TIME][..]);
        state.scan(TIMER_TABLE, start, Some(&due_bound(now)), false, &mut |key, _| {
            if count == limit {
                next = Some(key.to_vec());
                return false;
            }
            count += 1;
            true
        })?;
        Ok((count, next))
    }

    /// Parks the node unless it has the code of every timer that the entry will run.
    pub(crate) fn require_timers(&self, time: TimeMs, world: &mut World<'_>) -> Result<(), Stop> {
        let (mut timers, _) = self.select_timers(&*world.txn, self.position.time.max(time))?;
        timers.dedup_by(|timer, previous| timer.owner == previous.owner);
        for timer in timers {
            self.require_code_of(application_of(&timer.owner).0, world)?;
        }
        Ok(())
    }

    /// Runs as many due timers as fit into one entry, each as a command of its application.
    pub(crate) fn run_timers(&mut self, index: Index, _: &RunTimers, world: &mut World<'_>) -> Result<Decision, Stop> {
        let now = self.position.time;
        self.trail.clear();
        let (timers, mut rotation) = self.select_timers(&*world.txn, now)?;
        let mut has_held_rows = false;
        // A call that exhausts its fuel can take a second, so the remaining timers of the same application wait for the
        // next entry.
        let mut exhausted = Vec::new();
        for (position, timer) in timers.iter().enumerate() {
            let (application, _) = application_of(&timer.owner);
            if exhausted.contains(&application) || self.has_used_budget(application) {
                rotation.iter_mut().for_each(|rotation| rotation.put_back(timer));
                continue;
            }
            let commands_before = self.commands_run.len();
            let is_expiry = self.is_pending_expiry(timer, &*world.txn)?;
            if is_expiry && self.postpone_if_held(timer, world)? {
                has_held_rows = true;
            } else {
                self.run_timer(index, position, timer, world)?;
            }
            if is_expiry {
                self.keep_expired(timer, world)?;
            }
            if let Some((_, Outcome::Failed(failure))) = self.commands_run.get(commands_before)
                && failure.code() == FailureCode::FuelExhausted
                && self.catalog.has(Feature::FairTimers)
            {
                exhausted.push(application);
            }
        }
        if has_held_rows {
            // An operator or a takeover may have removed a hold's recomputation timer, so set it again.
            self.update_holds(world)?;
        }
        self.end_commands(world);
        self.timer_next = next_due(&*world.txn)?;
        if self.catalog.has(Feature::FairTimers) {
            let rotation = rotation.filter(|_| self.timer_next.is_some_and(|next| next <= now));
            let row = rotation.map(|rotation| rotation.to_bytes().into());
            self.replace(rotation::KEY, row, world)?;
        }
        Ok(Decision::Done { index })
    }

    /// Returns whether the timers of an entry at `now` would mostly expire rows, or would continue the drop of a collection.
    pub fn timers_free_space(&self, state: &dyn StateRead, now: TimeMs) -> bool {
        let timers = self
            .select_timers(state, now)
            .map(|(timers, _)| timers)
            .unwrap_or_default();
        let expiries = timers.iter().filter(|timer| {
            // The expiries of removed applications and of retained tables are only postponed.
            let (application, table) = application_of(&timer.owner);
            table.is_some_and(|table| {
                self.catalog.active_version(application).is_some() && !self.catalog.keeps_rows(application, table)
            })
        });
        expiries.count() * 2 > timers.len()
            || timers
                .iter()
                .any(|timer| self.catalog.is_builtin_documents(&timer.owner) && timer.key.starts_with(b"drop/"))
    }

    /// Returns the timers for an entry at `now`, and the state of the rotation after it if there is a backlog.
    fn select_timers(&self, state: &dyn StateRead, now: TimeMs) -> Result<(Vec<Due>, Option<Rotation>), StateError> {
        let earliest = due(state, now)?;
        let has_backlog = earliest.len() == limits::TIMERS_OF_ENTRY_MAX && self.catalog.has(Feature::FairTimers);
        let Some(first) = earliest.first().filter(|_| has_backlog) else {
            return Ok((earliest, None));
        };
        let mut rotation = Rotation::load(state, first)?;
        let timers = rotation.select(state, now)?;
        Ok((timers, Some(rotation)))
    }

    /// Returns whether the timer is a row expiry that no earlier timer of this entry has cancelled or replaced.
    fn is_pending_expiry(&self, timer: &Due, state: &dyn StateRead) -> Result<bool, StateError> {
        if !self.catalog.has(Feature::HiddenExpiredRows) || application_of(&timer.owner).1.is_none() {
            return Ok(false);
        }
        let key = due_key(timer.at, &timer.owner, &timer.key);
        Ok(state.get(TIMER_TABLE, &key)?.is_some())
    }

    /// Records the original time of an expiry if deleting the row was postponed. Otherwise the row would appear to be
    /// live until the next attempt, for example after a removed application is installed again.
    fn keep_expired(&mut self, timer: &Due, world: &mut World<'_>) -> Result<(), Stop> {
        let key = key_of(&timer.owner, &timer.key);
        match world.txn.get(TIMER_TABLE, &key)?.and_then(|row| parts(&row.document)) {
            Some((next_attempt, original)) if original.is_empty() => {
                self.replace(&key, Some(row_of(next_attempt, &timer.at.0.to_be_bytes())), world)
            }
            Some(_) | None => Ok(()),
        }
    }
}

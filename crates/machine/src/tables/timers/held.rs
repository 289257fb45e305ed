//! Timers and calls that wait for an operator, because their migration has ended without a cutover.
//!
//! They stay in place, so that commands can still replace and cancel them. A timer that a command sets during the hold
//! has a marker, and runs as usual.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::scan_timers;
use crate::calls::Counts;
use crate::migration::model::schedules::ScheduleCopy;
use crate::state::machine::{Machine, World};
use crate::tables::model::indexes::bounds::prefix_range;
use crate::tables::model::timers::{TIMER_TABLE, exemption_key, key_of, next_due, parts};
use crate::{Catalog, Decision, Index, StateError, StateRead, Stop, limits, refused};

impl Catalog {
    /// Returns whether a migration maintains the application's timers and calls.
    #[must_use]
    pub fn follows_schedule(&self, application: &str) -> bool {
        matches!(self.schedules.get(application), Some(ScheduleCopy::Following { .. }))
    }

    /// Returns whether the application's timers and calls are those that its source had with the copied rows.
    #[must_use]
    pub fn has_complete_schedule(&self, application: &str) -> bool {
        let copy = self.schedules.get(application);
        matches!(copy, Some(ScheduleCopy::Following { scan: None, .. }))
    }

    /// Returns the applications whose timers and calls wait for an operator.
    pub fn held_schedules(&self) -> impl Iterator<Item = &str> {
        self.schedules
            .keys()
            .map(String::as_str)
            .filter(|it| self.holds_schedule(it))
    }

    /// Returns whether an application has timers that must not run.
    pub(super) fn has_inactive_timers(&self, application: &str) -> bool {
        self.follows_schedule(application) || self.holds_schedule(application)
    }

    fn has_paused_calls_for_hold(&self) -> bool {
        let mut copies = self.schedules.values();
        copies.any(|it| matches!(it, ScheduleCopy::Held { has_paused_calls, .. } if *has_paused_calls))
    }
}

impl Machine {
    pub(super) fn is_inactive(&self, application: &str, key: &[u8], state: &dyn StateRead) -> Result<bool, StateError> {
        Ok(self.catalog.has_inactive_timers(application)
            && state.get(TIMER_TABLE, &exemption_key(application, key))?.is_none())
    }

    /// Deletes the marker of a timer that has run, unless the timer was set again.
    pub(super) fn end_exemption(&mut self, application: &str, key: &[u8], world: &mut World<'_>) -> Result<(), Stop> {
        if self.catalog.holds_schedule(application) && world.txn.get(TIMER_TABLE, &key_of(application, key))?.is_none()
        {
            self.replace(&exemption_key(application, key), None, world)?;
        }
        Ok(())
    }

    /// Holds the copies of the migrations that have ended without a cutover.
    pub(crate) fn hold_abandoned_schedules(&mut self, world: &mut World<'_>) -> Result<(), Stop> {
        let catalog = self.catalog.clone();
        let has_ended = |change| catalog.migrations().all(|(running, ..)| running != change);
        for (name, copy) in catalog.schedules.iter() {
            match copy {
                ScheduleCopy::Following { change, .. } if has_ended(*change) => self.hold_schedule(name, world)?,
                ScheduleCopy::Declined { change } if has_ended(*change) => {
                    self.catalog_mut().schedules.remove(name);
                }
                ScheduleCopy::Following { .. } | ScheduleCopy::Declined { .. } | ScheduleCopy::Held { .. } => {}
            }
        }
        Ok(())
    }

    /// Holds an application's current timers and calls, if it has any.
    pub(crate) fn hold_schedule(&mut self, name: &str, world: &mut World<'_>) -> Result<(), Stop> {
        let mut has_timers = false;
        scan_timers(&*world.txn, &[name.to_owned()].into(), &[], &mut |_, _| {
            has_timers = true;
            false
        })?;
        self.release_schedule(name, world)?;
        let (has_calls, calls_before) = (self.calls.of(name) != Counts::default(), self.calls.next_sequence);
        if has_timers || has_calls {
            let catalog = self.catalog_mut();
            let may_resume = !catalog.cluster.calls.is_paused || catalog.has_paused_calls_for_hold();
            let pauses = has_calls && catalog.serves();
            if pauses {
                catalog.cluster.calls.continue_from_outdated_state();
            }
            let held = ScheduleCopy::Held {
                calls_before,
                has_paused_calls: pauses && may_resume,
            };
            catalog.schedules.insert(name.to_owned(), held);
        }
        Ok(())
    }

    /// Lets an application's timers and calls run, if they are copied or held.
    pub(crate) fn release_schedule(&mut self, name: &str, world: &mut World<'_>) -> Result<(), Stop> {
        self.end_hold_of(name, world)?;
        if self.catalog.follows_schedule(name) {
            self.catalog_mut().schedules.remove(name);
            self.release_copied_timers(&BTreeSet::from([name.to_owned()]), world)?;
        }
        Ok(())
    }

    pub(crate) fn end_hold_of(&mut self, name: &str, world: &mut World<'_>) -> Result<(), Stop> {
        let Some(&ScheduleCopy::Held { has_paused_calls, .. }) = self.catalog.schedules.get(name) else {
            return Ok(());
        };
        let catalog = self.catalog_mut();
        catalog.schedules.remove(name);
        if has_paused_calls && !catalog.has_paused_calls_for_hold() {
            catalog.cluster.calls.is_paused = false;
        }
        let (range, mut markers) = (prefix_range(exemption_key(name, b"")), Vec::new());
        (world.txn).scan(TIMER_TABLE, &range.start, Some(&range.end), false, &mut |key, _| {
            markers.push(key.to_vec());
            true
        })?;
        markers.iter().try_for_each(|key| self.replace(key, None, world))
    }

    /// Resumes an application's held timers and calls, or deletes a batch of them. The last batch ends the hold.
    pub(super) fn resolve_hold(
        &mut self,
        index: Index,
        name: &str,
        cancels: bool,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        let Some(&ScheduleCopy::Held { calls_before, .. }) = self.catalog.schedules.get(name) else {
            return Ok(refused("not_found", format!("{name} has no held timers or calls")));
        };
        let max = limits::PURGE_ROWS_MAX;
        let has_more = cancels
            && (self.delete_held_timers(name, max, world)? == max
                || self.delete_calls_before(name, calls_before, max, world)? == max);
        if !has_more {
            self.end_hold_of(name, world)?;
        }
        Ok(Decision::Done { index })
    }

    fn delete_held_timers(&mut self, name: &str, count: usize, world: &mut World<'_>) -> Result<usize, Stop> {
        let (state, range, mut held) = (&*world.txn, prefix_range(key_of(name, b"")), Vec::new());
        let mut exempt = BTreeSet::new();
        let markers = prefix_range(exemption_key(name, b""));
        state.scan(TIMER_TABLE, &markers.start, Some(&markers.end), false, &mut |key, _| {
            exempt.insert(key[markers.start.len()..].to_vec());
            true
        })?;
        state.scan(TIMER_TABLE, &range.start, Some(&range.end), false, &mut |key, row| {
            let key = &key[range.start.len()..];
            let due = parts(&row.document).filter(|_| !exempt.contains(key));
            held.extend(due.map(|(due, _)| (Bytes::copy_from_slice(key), due)));
            held.len() < count
        })?;
        for (key, due) in &held {
            self.cancel_timer(name, key, *due, world)?;
        }
        self.timer_next = next_due(&*world.txn)?;
        Ok(held.len())
    }
}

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
use crate::{Catalog, Decision, Index, PlanMigration, StateError, StateRead, Stop, limits, refused};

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
        let is_open = |copy: &ScheduleCopy| matches!(copy, ScheduleCopy::Held { .. } | ScheduleCopy::Releasing { .. });
        let held = self.schedules.iter().filter(move |(_, copy)| is_open(copy));
        held.map(|(name, _)| name.as_str())
    }

    /// Returns whether an application has timers that must not run.
    pub(super) fn has_inactive_timers(&self, application: &str) -> bool {
        self.follows_schedule(application) || self.holds_schedule(application)
    }

    /// Returns whether a call was held and then resumed, so that another cluster may have sent it.
    #[must_use]
    pub fn has_resumed_call(&self, application: &str, sequence: u64) -> bool {
        matches!(
            self.schedules.get(application),
            Some(ScheduleCopy::Releasing { resumed_before: Some(end) } | ScheduleCopy::Resumed { calls_before: end }) if sequence < *end
        )
    }

    /// Returns whether an application's calls wait for the end of a hold.
    #[must_use]
    pub fn withholds_calls(&self, application: &str) -> bool {
        matches!(
            self.schedules.get(application),
            Some(ScheduleCopy::Held { has_calls: true, .. })
        )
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
                ScheduleCopy::Following { .. }
                | ScheduleCopy::Declined { .. }
                | ScheduleCopy::Held { .. }
                | ScheduleCopy::Releasing { .. }
                | ScheduleCopy::Resumed { .. } => {}
            }
        }
        Ok(())
    }

    /// Holds an application's current timers and calls, if it has any.
    pub(crate) fn hold_schedule(&mut self, name: &str, world: &mut World<'_>) -> Result<(), Stop> {
        let has_timers = has_timers(&*world.txn, name)?;
        self.release_schedule(name, world)?;
        let (has_calls, calls_before) = (self.calls.of(name) != Counts::default(), self.calls.next_sequence);
        if has_timers || has_calls {
            let catalog = self.catalog_mut();
            let held = ScheduleCopy::Held {
                calls_before,
                has_calls,
                cancelled_up_to: None,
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

    /// Ends a hold in one entry.
    pub(crate) fn end_hold_of(&mut self, name: &str, world: &mut World<'_>) -> Result<(), Stop> {
        self.end_hold_in_batches(name, usize::MAX, world).map(drop)
    }

    /// Deletes up to `count` markers of a hold, and ends it after the last one. Returns their number.
    pub(crate) fn end_hold_in_batches(
        &mut self,
        name: &str,
        count: usize,
        world: &mut World<'_>,
    ) -> Result<usize, Stop> {
        use ScheduleCopy::{Held, Releasing, Resumed};
        if !matches!(
            self.catalog.schedules.get(name),
            Some(Held { .. } | Releasing { .. } | Resumed { .. })
        ) {
            return Ok(0);
        }
        let markers = markers_of(&*world.txn, name, count)?;
        markers.iter().try_for_each(|key| self.replace(key, None, world))?;
        if markers.len() < count {
            self.catalog_mut().schedules.remove(name);
        }
        Ok(markers.len())
    }

    /// Refuses a migration that could not tell the copies of an earlier one from the application's own timers and calls.
    pub(crate) fn refuse_mixed_schedule(
        &self,
        plan: &PlanMigration,
        state: &dyn StateRead,
    ) -> Result<Option<Decision>, StateError> {
        let name = &plan.application;
        let has_calls = self.calls.of(name) != Counts::default();
        let is_mixed = match self.catalog.schedules.get(name) {
            _ if !(plan.follow && plan.whole && self.catalog.serves()) => false,
            Some(ScheduleCopy::Held { calls_before, .. }) => {
                has_calls && self.calls.next_sequence > *calls_before || !markers_of(state, name, 1)?.is_empty()
            }
            Some(ScheduleCopy::Releasing { .. }) => true,
            Some(ScheduleCopy::Resumed { .. }) => has_calls || has_timers(state, name)?,
            Some(ScheduleCopy::Following { .. } | ScheduleCopy::Declined { .. }) | None => false,
        };
        let remedy = if self.catalog.held_schedules().any(|it| it == name) {
            format!("Run `seachange app timers cancel-held {name}` first")
        } else {
            "Remove and purge the application here, and install it again".to_owned()
        };
        let reason = format!(
            "the timers and calls of {name} include those of an earlier copy, which the source may have run or cancelled \
             since, and which cannot be replaced without this cluster's own. {remedy}"
        );
        Ok(is_mixed.then(|| refused("migration_invalid", reason)))
    }

    /// Performs one batch of resuming or cancelling an application's held timers and calls.
    pub(super) fn resolve_hold(
        &mut self,
        index: Index,
        name: &str,
        cancels: bool,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        let max = limits::PURGE_ROWS_MAX;
        let resumed_before = match self.catalog.schedules.get(name) {
            Some(&ScheduleCopy::Held { calls_before, .. }) => {
                let has_more = cancels
                    && (self.cancel_held_timers(name, max, world)?
                        || self.delete_calls_before(name, calls_before, max, world)? == max);
                if has_more {
                    return Ok(Decision::Done { index });
                }
                (!cancels).then_some(calls_before)
            }
            Some(&ScheduleCopy::Releasing { resumed_before }) => resumed_before,
            Some(_) | None => return Ok(refused("not_found", format!("{name} has no held timers or calls"))),
        };
        let next = if self.end_hold_in_batches(name, max, world)? == max {
            Some(ScheduleCopy::Releasing { resumed_before })
        } else {
            resumed_before.map(|calls_before| ScheduleCopy::Resumed { calls_before })
        };
        if let Some(next) = next {
            self.catalog_mut().schedules.insert(name.to_owned(), next);
        }
        Ok(Decision::Done { index })
    }

    /// Deletes the held timers among the next `count` timers. Returns whether more may follow.
    fn cancel_held_timers(&mut self, name: &str, count: usize, world: &mut World<'_>) -> Result<bool, Stop> {
        let (range, mut timers) = (prefix_range(key_of(name, b"")), Vec::new());
        let start = match self.catalog.schedules.get(name) {
            Some(ScheduleCopy::Held {
                cancelled_up_to: Some(last),
                ..
            }) => [&key_of(name, last)[..], &[0]].concat(),
            Some(_) | None => range.start.clone(),
        };
        (world.txn).scan(TIMER_TABLE, &start, Some(&range.end), false, &mut |key, row| {
            let due = parts(&row.document).map(|(due, _)| due);
            timers.push((Bytes::copy_from_slice(&key[range.start.len()..]), due));
            timers.len() < count
        })?;
        for (key, due) in &timers {
            if let Some(due) = due
                && self.is_inactive(name, key, &*world.txn)?
            {
                self.cancel_timer(name, key, *due, world)?;
            }
        }
        self.timer_next = next_due(&*world.txn)?;
        if let Some((last, _)) = timers.last()
            && let Some(ScheduleCopy::Held { cancelled_up_to, .. }) = self.catalog_mut().schedules.get_mut(name)
        {
            *cancelled_up_to = Some(last.clone());
        }
        Ok(timers.len() == count)
    }
}

fn has_timers(state: &dyn StateRead, name: &str) -> Result<bool, StateError> {
    let mut has_any = false;
    scan_timers(state, &[name.to_owned()].into(), &[], &mut |_, _| {
        has_any = true;
        false
    })?;
    Ok(has_any)
}

/// Returns the keys of up to `count` markers of the timers that were set during a hold.
fn markers_of(state: &dyn StateRead, name: &str, count: usize) -> Result<Vec<Vec<u8>>, StateError> {
    let (range, mut markers) = (prefix_range(exemption_key(name, b"")), Vec::new());
    state.scan(TIMER_TABLE, &range.start, Some(&range.end), false, &mut |key, _| {
        markers.push(key.to_vec());
        markers.len() < count
    })?;
    Ok(markers)
}

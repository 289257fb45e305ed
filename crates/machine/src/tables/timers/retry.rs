//! Retries failed timers ahead of their backoff, after a version switch or at an operator's request, and cancels them.

use bytes::Bytes;

use super::failed::{failed_keys, failure_of};
use crate::log::codec::Codec;
use crate::state::machine::{Machine, World};
use crate::state::system::decode;
use crate::tables::model::timers::{TIMER_TABLE, key_of, load_timer, next_due, row_of};
use crate::{Decision, Feature, Index, ResolveTimers, Stop, TimerAction, Version, limits, record, refused};

/// Key prefix of each application's [`Sweep`]. The application's name follows.
const SWEEPS: u8 = 3;

/// The progress of a sweep, which retries all of an application's failed timers after a version switch.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Sweep {
    /// The last switch that has started a sweep.
    switch: (Index, Version),
    /// The key at which the sweep continues. `None` once it is complete.
    next: Option<Bytes>,
}
record!(Sweep { switch, next });

pub(super) fn sweep_key(application: &str) -> Vec<u8> {
    [&[SWEEPS], application.as_bytes()].concat()
}

impl Machine {
    pub(super) fn last_switch(&self, application: &str) -> (Index, Version) {
        let application = self.catalog.applications.get(application);
        application
            .and_then(|it| it.history.last().copied())
            .unwrap_or_default()
    }

    fn store_sweep(&mut self, application: &str, next: Option<Bytes>, world: &mut World<'_>) -> Result<(), Stop> {
        let switch = self.last_switch(application);
        let sweep = Sweep { switch, next };
        self.replace(&sweep_key(application), Some(sweep.to_bytes().into()), world)
    }

    /// Ensures that the application's next version switch starts a sweep.
    pub(super) fn watch_for_switch(&mut self, application: &str, world: &mut World<'_>) -> Result<(), Stop> {
        if world.txn.get(TIMER_TABLE, &sweep_key(application))?.is_some() {
            return Ok(());
        }
        self.store_sweep(application, None, world)
    }

    /// Starts a sweep without a version switch.
    pub(super) fn retry_all(&mut self, application: &str, world: &mut World<'_>) -> Result<(), Stop> {
        self.store_sweep(application, Some(Bytes::new()), world)
    }

    /// Makes one batch of failed timers due for each application whose active version has changed.
    ///
    /// This runs after every control entry and every automatic revert. Each batch causes a `RunTimers` entry, which is
    /// also a control entry and so triggers the next batch, until the sweep is complete.
    pub(crate) fn retry_after_switch(&mut self, world: &mut World<'_>) -> Result<(), Stop> {
        if !self.catalog.has(Feature::FailedTimers) || !self.catalog.serves() {
            return Ok(());
        }
        self.resume_postponed(world)?;
        let mut sweeps = Vec::new();
        let end = [SWEEPS + 1];
        world
            .txn
            .scan(TIMER_TABLE, &[SWEEPS], Some(&end), false, &mut |key, row| {
                let application = String::from_utf8_lossy(&key[1..]).into_owned();
                sweeps.push((application, decode::<Sweep>(key, &row.document)));
                true
            })?;
        for (application, sweep) in sweeps {
            let sweep = sweep?;
            if sweep.switch != self.last_switch(&application) {
                self.retry_batch(&application, b"", world)?;
            } else if let Some(next) = sweep.next {
                self.retry_batch(&application, &next, world)?;
            }
        }
        Ok(())
    }

    fn retry_batch(&mut self, application: &str, start: &[u8], world: &mut World<'_>) -> Result<(), Stop> {
        let mut keys = failed_keys(&*world.txn, application, start, limits::TIMER_RETRY_BATCH_MAX + 1)?;
        if keys.is_empty() && start.is_empty() {
            return self.replace(&sweep_key(application), None, world);
        }
        let next = keys.get(limits::TIMER_RETRY_BATCH_MAX).cloned();
        keys.truncate(limits::TIMER_RETRY_BATCH_MAX);
        self.resolve(application, &keys, TimerAction::Retry, world)?;
        self.store_sweep(application, next, world)
    }

    /// Applies an operator's request. It is refused if none of the keys belongs to a failed timer.
    pub(crate) fn resolve_timers(
        &mut self,
        index: Index,
        request: &ResolveTimers,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        let (application, max) = (&request.application, limits::TIMER_RETRY_BATCH_MAX);
        if !self.catalog.applications.contains_key(application) {
            let reason = self.catalog.no_application(application).message();
            return Ok(refused("unknown_application", reason));
        }
        // During a takeover, the other cluster may already have copied the timer.
        if !self.catalog.serves() {
            let reason =
                "nothing was changed, because this cluster is not serving clients. Try again after the takeover";
            return Ok(refused("not_serving", reason));
        }
        if let Some(refusal) = self.catalog.refuse_precopied(application) {
            return Ok(refusal);
        }
        if let TimerAction::ResumeHeld | TimerAction::CancelHeld = request.action {
            return self.resolve_hold(index, application, request.action == TimerAction::CancelHeld, world);
        }
        let is_valid = |key: &Bytes| (1..=limits::KEY_BYTES_MAX).contains(&key.len());
        if !(1..=max).contains(&request.keys.len()) || !request.keys.iter().all(is_valid) {
            let reason = format!(
                "nothing was changed: specify 1 to {max} timer keys of 1 to {} bytes each",
                limits::KEY_BYTES_MAX
            );
            return Ok(refused("malformed", reason));
        }
        if self.resolve(application, &request.keys, request.action, world)? == 0 {
            let reason = format!(
                "{application} has no failed timer with that key. It may have succeeded or been replaced. List the failed \
                 timers with `seachange app timers failed {application}`"
            );
            return Ok(refused("not_found", reason));
        }
        Ok(Decision::Done { index })
    }

    /// Applies an action to the failed timers among `keys`, and returns their number.
    fn resolve(
        &mut self,
        application: &str,
        keys: &[Bytes],
        action: TimerAction,
        world: &mut World<'_>,
    ) -> Result<usize, Stop> {
        let mut count = 0;
        for key in keys {
            let by_key = key_of(application, key);
            let timer = load_timer(&*world.txn, &by_key)?;
            let Some(((due, document), _)) = timer.zip(failure_of(&*world.txn, &by_key)?) else {
                continue;
            };
            count += 1;
            match action {
                TimerAction::Retry | TimerAction::ResumeHeld => {
                    let row = row_of(due.min(self.position.time), &document);
                    self.store_timer(&by_key[1..], &row, world)?;
                }
                TimerAction::Cancel | TimerAction::CancelHeld => self.cancel_timer(application, key, due, world)?,
            }
        }
        self.timer_next = next_due(&*world.txn)?;
        Ok(count)
    }
}

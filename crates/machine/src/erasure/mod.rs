//! Erasure, which bounds how long the nodes store deleted and replaced values (docs/adr/0055).
//!
//! The erasure time has four quarters. A mark is set every two quarters. One quarter after a mark, the earlier replies are erased
//! and a round begins. A value that is deleted just after a mark therefore leaves the nodes one quarter to complete the next round.

mod documents;
pub(crate) mod model;

pub use self::documents::{ERASE_COMMAND, VERSION_DIGITS, history_prefix};
use self::model::Mark;
pub use self::model::{AdvanceErasure, Erasure, Round};
use crate::{
    Catalog, ChangeId, Decision, Feature, Index, Machine, Outcome, Setting, Stage, StateError, StateTxn, TimeMs,
};

/// The outcome that replaces an erased reply. Every client knows that the command may have run, and does not send it again.
const ERASED: Outcome = Outcome::SessionExpired;

impl Erasure {
    fn is_mark_pending(&self) -> bool {
        self.round.is_none_or(|round| round.index < self.mark.index)
    }
}

impl Catalog {
    /// Returns the erasure time in milliseconds, if it is set.
    #[must_use]
    pub fn erasure_ms(&self) -> Option<u64> {
        Some(self.setting(Setting::ErasureSeconds)?.saturating_mul(1000))
    }

    /// Returns the time from which [`AdvanceErasure`] sets a mark or erases replies.
    #[must_use]
    pub fn next_erasure_step(&self) -> Option<TimeMs> {
        let erasure = self.erasure?;
        let quarters = if erasure.is_mark_pending() { 1 } else { 2 };
        Some(TimeMs(
            erasure.mark.time.0.saturating_add(self.erasure_ms()? / 4 * quarters),
        ))
    }

    /// Returns the migrations that have retained replaced values for their revert for longer than the erasure time.
    pub fn overdue_migrations(&self, now: TimeMs) -> impl Iterator<Item = (&str, ChangeId)> {
        self.migration_changes.keys().filter_map(move |name| {
            let (since, erasure_ms) = (self.erasure?.since, self.erasure_ms()?);
            let (id, change, _) = self.migration_change(name)?;
            let switch = change
                .history
                .iter()
                .find(|event| Some(event.index) == change.switch_index)?;
            let has_values =
                !self.stores(name).is_empty() || self.moving(name).is_some() || self.stepping(name).is_some();
            let is_late = switch.time.max(since).0.saturating_add(erasure_ms) < now.0;
            (change.stage == Stage::Switched && has_values && is_late).then_some((name.as_str(), id))
        })
    }

    /// Returns the tables whose open conversion has retained replaced values for its revert for longer than the erasure time.
    pub fn overdue_conversions(&self, now: TimeMs) -> impl Iterator<Item = &str> {
        let open = self.steps.values().flat_map(|steps| &steps.detached);
        open.filter_map(move |(table, running)| {
            let since = running.since.max(self.erasure?.since);
            (since.0.saturating_add(self.erasure_ms()?) < now.0).then_some(table.as_str())
        })
    }
}

impl Machine {
    /// Starts the schedule again, or ends it, after the erasure time has changed.
    pub(crate) fn restart_erasure(&mut self, index: Index) {
        let (mark, before) = (self.erasure_mark(index), self.catalog.erasure);
        let is_set = self.catalog.has(Feature::Erasure) && self.catalog.erasure_ms().is_some();
        self.catalog_mut().erasure = is_set.then(|| Erasure {
            since: mark.time,
            mark,
            keys_from: before.map_or(0, |before| before.keys_from),
            round: before.and_then(|before| before.round),
            standbys_have: before.map(|before| before.standbys_have).unwrap_or_default(),
        });
    }

    fn erasure_mark(&self, index: Index) -> Mark {
        Mark {
            index,
            time: self.time(),
            keys: self.request_keys.next_number(),
        }
    }

    pub(crate) fn advance_erasure(
        &mut self,
        index: Index,
        request: AdvanceErasure,
        txn: &mut dyn StateTxn,
    ) -> Result<Decision, StateError> {
        let Some(mut erasure) = self.catalog.erasure else {
            return Ok(Decision::Done { index });
        };
        erasure.standbys_have = erasure.standbys_have.max(request.standbys_have.min(index));
        if self.catalog.next_erasure_step().is_some_and(|due| due <= self.time()) {
            if erasure.is_mark_pending() {
                self.erase_replies(index, &mut erasure, txn)?;
            } else {
                erasure.mark = self.erasure_mark(index);
            }
        }
        self.catalog_mut().erasure = Some(erasure);
        Ok(Decision::Done { index })
    }

    /// Erases a batch of the replies before the mark, and begins the round after the last batch.
    fn erase_replies(&mut self, index: Index, erasure: &mut Erasure, txn: &mut dyn StateTxn) -> Result<(), StateError> {
        let mark = erasure.mark;
        erasure.keys_from = self.replace_key_replies(erasure.keys_from..mark.keys, &ERASED, txn)?;
        if erasure.keys_from < mark.keys {
            return Ok(());
        }
        // A reply that a takeover has copied has an index of the other cluster, which this log may never reach.
        let is_old = |replied: Index| replied <= mark.index || replied > index;
        self.sessions.erase_replies(&is_old, &ERASED);
        erasure.round = Some(Round {
            index,
            covers: mark.time,
        });
        Ok(())
    }
}

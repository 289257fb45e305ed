//! Deletes expired request keys when no new keys do.

use machine::Body;

use crate::background::{Due, Duty, LeaderView};

/// The time for which expired keys accumulate, so that one entry deletes many.
const DELAY_MS: u64 = 10_000;

pub(crate) struct KeyExpiry;

impl Duty for KeyExpiry {
    fn next(&mut self, view: &LeaderView<'_>) -> Option<Due> {
        let is_due = view.summary.key_expiry?.0.saturating_add(DELAY_MS) <= view.log_time.0;
        is_due.then(|| Due::new(Body::Tick, "deleting expired idempotency keys"))
    }
}

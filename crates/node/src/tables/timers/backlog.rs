//! Every node counts its due timers and row expiries, for metrics and `status`.

use std::time::Duration;

use machine::{Machine, StateError, TimeMs};
use tracing::debug;

use crate::limits::EXECUTOR_INTERVAL;
use crate::tasks::TaskContext;

/// Timers counted under one lock of the state, during which nothing is applied.
const PAGE_TIMERS: u64 = 2048;
/// The shortest pause after a count, as a multiple of the time that it held the lock. Counting uses at most 10% of the time.
const PAUSE_FACTOR: u32 = 9;

/// Updates the count periodically. It reads from disk, so it needs a worker thread.
pub(crate) async fn count(context: TaskContext) {
    let mut next_count = context.environment.clock.now();
    while context.pause(EXECUTOR_INTERVAL).await {
        let now = context.clocks.lower_bound();
        if context.published.facts().timer_to_run().is_none_or(|next| next > now) {
            // The next backlog must inherit neither this count nor its pause.
            context.measures.timers_due.set(0);
            next_count = context.environment.clock.now();
        } else if context.environment.clock.now() >= next_count {
            match count_at(&context, now) {
                Ok(busy) => next_count = context.environment.clock.now() + busy * PAUSE_FACTOR,
                // The applier reads the same rows, and reports damage.
                Err(error) => debug!(%error, "could not count due timers"),
            }
        }
    }
}

/// Counts the timers that are due at `now` and publishes the result. Returns how long the state was locked.
fn count_at(context: &TaskContext, now: TimeMs) -> Result<Duration, StateError> {
    let (clock, gauge) = (&context.environment.clock, &context.measures.timers_due);
    let (mut total, mut busy, mut next) = (0, Duration::ZERO, Some(Vec::new()));
    while let Some(cursor) = next.filter(|_| !context.published.stop.is_closed()) {
        let shared = context.shared.read();
        // Waiting for the lock costs nothing, and during a backlog it takes longer than counting.
        let start = clock.now();
        let count;
        (count, next) = Machine::count_due_timers(&shared.state, now, &cursor, PAGE_TIMERS)?;
        busy += clock.now() - start;
        total += count;
        // A partial count is a lower bound, so a new backlog is visible before its count ends.
        gauge.set(total.max(gauge.get()));
    }
    gauge.set(total);
    Ok(busy)
}

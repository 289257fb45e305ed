//! Every node counts its due timers and row expiries, for metrics and `status`.

use std::sync::Arc;
use std::time::Duration;

use environment::metrics::Gauge;
use machine::{Machine, StateError, TimeMs};
use parking_lot::RwLock;
use tracing::debug;

use crate::background::StateWatch;
use crate::limits::EXECUTOR_INTERVAL;
use crate::metrics::Metrics;
use crate::state::clocks::Clocks;
use crate::state::shared_state::SharedState;

/// Number of timers counted per acquisition of the state lock. No entry is applied while the lock is held.
const PAGE_TIMERS: u64 = 2048;
/// Minimum pause after a count, as a multiple of the time for which the count held the lock. Counting therefore holds
/// the lock at most 10% of the time.
const PAUSE_FACTOR: u32 = 9;

/// Updates the count periodically. It reads from disk, so it needs a worker thread.
pub(crate) async fn count(watch: StateWatch, clocks: Clocks, shared: Arc<RwLock<SharedState>>, metrics: Arc<Metrics>) {
    let mut next_count = watch.now();
    while watch.pause(EXECUTOR_INTERVAL).await {
        let now = clocks.lower_bound();
        if watch.state.summary().timer_to_run().is_none_or(|next| next > now) {
            // No timer is due. Reset the count and the pause, so that they do not carry over to the next backlog.
            metrics.timers_due.set(0);
            next_count = watch.now();
        } else if watch.now() >= next_count {
            match count_at(&watch, &shared, &metrics.timers_due, now) {
                Ok(busy) => next_count = watch.now() + busy * PAUSE_FACTOR,
                // The applier reads the same rows and reports any corruption, so only log the error here.
                Err(error) => debug!(%error, "could not count due timers"),
            }
        }
    }
}

/// Counts the timers that are due at `now` and publishes the result. Returns how long that took.
fn count_at(
    watch: &StateWatch,
    shared: &RwLock<SharedState>,
    gauge: &Gauge,
    now: TimeMs,
) -> Result<Duration, StateError> {
    let clock = &watch.environment.clock;
    let (mut total, mut busy, mut next) = (0, Duration::ZERO, Some(Vec::new()));
    while let Some(cursor) = next.filter(|_| !watch.is_stopping()) {
        let rows = shared.read().state.read_version();
        // Exclude the wait for the lock. Waiting delays no other task, and during a backlog it takes longer than
        // counting.
        let start = clock.now();
        let count;
        (count, next) = Machine::count_due_timers(&rows, now, &cursor, PAGE_TIMERS)?;
        busy += clock.now() - start;
        total += count;
        // A partial count is a lower bound. Publish it, so that a new backlog is visible before counting has finished.
        gauge.set(total.max(gauge.get()));
    }
    gauge.set(total);
    Ok(busy)
}

//! The times at which the essential tasks last completed a round. A task that hangs cannot report that itself.

use std::sync::{Arc, Weak};
use std::time::Duration;

use environment::Instant;
use parking_lot::Mutex;

/// The running tasks that are expected to complete rounds.
#[derive(Debug, Default)]
pub struct Rounds(Mutex<Vec<Weak<Round>>>);

/// One task's registration, which ends when it is dropped.
#[derive(Debug)]
pub struct Round {
    task: &'static str,
    completed: Mutex<Instant>,
}

impl Rounds {
    pub fn register(&self, task: &'static str, now: Instant) -> Arc<Round> {
        let round = Arc::new(Round {
            task,
            completed: Mutex::new(now),
        });
        let mut all = self.0.lock();
        all.retain(|round| round.strong_count() > 0);
        all.push(Arc::downgrade(&round));
        round
    }

    /// Returns the tasks that have not completed a round for `limit`.
    pub fn overdue(&self, now: Instant, limit: Duration) -> Vec<&'static str> {
        let all = self.0.lock();
        let running = all.iter().filter_map(Weak::upgrade);
        running
            .filter(|round| now - *round.completed.lock() >= limit)
            .map(|round| round.task)
            .collect()
    }
}

impl Round {
    pub fn complete(&self, now: Instant) {
        *self.completed.lock() = now;
    }
}

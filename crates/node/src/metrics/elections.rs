//! Counts recent elections.

use std::collections::VecDeque;

use environment::Instant;
use parking_lot::Mutex;

use crate::limits::{ELECTIONS_MAX, ELECTIONS_WINDOW};

/// The start times of recent terms. Each term counts as an election, whether or not it produced a leader.
#[derive(Debug, Default)]
pub struct Elections(Mutex<VecDeque<Instant>>);

impl Elections {
    /// Records the start of a term.
    pub fn record(&self, now: Instant) {
        let mut times = self.0.lock();
        times.push_back(now);
        if times.len() > ELECTIONS_MAX {
            times.pop_front();
        }
    }

    /// Returns the number of elections within the last `ELECTIONS_WINDOW`.
    pub fn recent_count(&self, now: Instant) -> u64 {
        let times = self.0.lock();
        times.iter().filter(|at| now - **at < ELECTIONS_WINDOW).count() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elections_are_counted_within_window() {
        let elections = Elections::default();
        for _ in 0..=ELECTIONS_MAX {
            elections.record(Instant::default());
        }
        let just = Instant::default() + ELECTIONS_WINDOW;
        elections.record(just);
        assert_eq!(elections.recent_count(Instant::default()), ELECTIONS_MAX as u64);
        assert_eq!(elections.recent_count(just), 1);
    }
}

//! Periodically proposes a mark, an entry at which the members compare their digests.

use std::time::Duration;

use environment::Instant;
use machine::Body;

use super::scrub::scan_interval;
use crate::background::{Due, Duty, LeaderView};
use crate::limits::COMPARE_RETRY;

pub(crate) struct Marks {
    interval: Duration,
    last: Instant,
}

impl Marks {
    pub fn new(interval: Duration, now: Instant) -> Marks {
        Marks { interval, last: now }
    }
}

impl Duty for Marks {
    fn next(&mut self, view: &LeaderView<'_>) -> Option<Due> {
        let interval = scan_interval(view.catalog(), self.interval);
        let due = if view.summary.differing().is_empty() {
            interval
        } else {
            interval.min(COMPARE_RETRY)
        };
        if view.now < self.last + due {
            return None;
        }
        self.last = view.now;
        Some(Due::new(Body::MarkDigest, "starting a digest comparison"))
    }
}

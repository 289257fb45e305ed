//! Periodically proposes a mark, an entry at which the members compare their digests.

use std::time::Duration;

use environment::Moment;
use machine::Body;

use super::{Due, Duty, Look};
use crate::executors::scan_interval;
use crate::limits::COMPARE_AGAIN;

pub(super) struct Marks {
    interval: Duration,
    last: Moment,
}

impl Marks {
    pub fn new(interval: Duration, now: Moment) -> Marks {
        Marks { interval, last: now }
    }
}

impl Duty for Marks {
    fn next(&mut self, look: &Look<'_>) -> Option<Due> {
        let interval = scan_interval(look.catalog(), self.interval);
        let due = match look.facts.differing().is_empty() {
            true => interval,
            false => interval.min(COMPARE_AGAIN),
        };
        if look.now < self.last + due {
            return None;
        }
        self.last = look.now;
        Some(Due::new(Body::MarkDigest, "starting a digest comparison"))
    }
}

use std::sync::Mutex;
use std::time::Duration;

use crate::Instant;

/// A rate limiter for logging an event that can occur repeatedly.
#[derive(Debug)]
pub struct LogThrottle {
    every: Duration,
    /// Time of the last report, and the number of occurrences suppressed since then.
    last_report: Mutex<(Option<Instant>, u64)>,
}

impl LogThrottle {
    /// Creates a limiter that allows at most one report per interval.
    #[must_use]
    pub fn every(every: Duration) -> LogThrottle {
        LogThrottle {
            every,
            last_report: Mutex::default(),
        }
    }

    /// Records an occurrence. If it should be reported, returns the number of occurrences suppressed since the last
    /// report. Otherwise returns `None`.
    pub fn happened(&self, now: Instant) -> Option<u64> {
        // Ignore poisoning, because a panic cannot leave these two values in an invalid state.
        let mut state = self
            .last_report
            .lock()
            .unwrap_or_else(std::sync::PoisonError::into_inner);
        let (last, suppressed) = &mut *state;
        if last.is_some_and(|last| now - last < self.every) {
            *suppressed += 1;
            return None;
        }
        *last = Some(now);
        Some(std::mem::take(suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suppressed_occurrences_are_counted() {
        let throttle = LogThrottle::every(Duration::from_secs(10));
        let at = |seconds| throttle.happened(Instant(Duration::from_secs(seconds)));
        let state = [at(1), at(2), at(10), at(11), at(12), at(30), at(40)];
        assert_eq!(state, [Some(0), None, None, Some(2), None, Some(1), Some(0)]);
    }
}

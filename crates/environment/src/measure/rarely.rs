use std::sync::Mutex;
use std::time::Duration;

use crate::Moment;

/// A rate limiter for logging an event that can occur repeatedly.
#[derive(Debug)]
pub struct Rarely {
    every: Duration,
    /// Time of the last report, and the number of occurrences suppressed since then.
    told: Mutex<(Option<Moment>, u64)>,
}

impl Rarely {
    /// Creates a limiter that allows at most one report per interval.
    #[must_use]
    pub fn every(every: Duration) -> Rarely {
        Rarely {
            every,
            told: Mutex::default(),
        }
    }

    /// Records an occurrence. If it should be reported, returns the number of occurrences suppressed since the last
    /// report. Otherwise returns `None`.
    pub fn happened(&self, now: Moment) -> Option<u64> {
        // Ignore poisoning, because a panic cannot leave these two values in an invalid state.
        let mut told = self.told.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        let (last, passed_over) = &mut *told;
        if last.is_some_and(|last| now - last < self.every) {
            *passed_over += 1;
            return None;
        }
        *last = Some(now);
        Some(std::mem::take(passed_over))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suppressed_occurrences_are_counted() {
        let rarely = Rarely::every(Duration::from_secs(10));
        let at = |seconds| rarely.happened(Moment(Duration::from_secs(seconds)));
        let told = [at(1), at(2), at(10), at(11), at(12), at(30), at(40)];
        assert_eq!(told, [Some(0), None, None, Some(2), None, Some(1), Some(0)]);
    }
}

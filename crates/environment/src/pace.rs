//! A clock that can be slowed down, for a library whose timeouts are fixed at startup.

use std::sync::{PoisonError, RwLock};
use std::time::Duration;

use crate::Instant;

/// A scaled clock that runs at or below the speed of the real clock. Slowing it lengthens every timeout that is
/// measured with it by the same factor.
///
/// The consensus library's timeouts suit nodes with low latency between them. With higher latency, all timeouts must
/// grow in proportion, and the latency is known only after the library has started.
#[derive(Debug, Default)]
pub struct Pace(RwLock<Rate>);

/// The rate of the scaled clock, and both clocks' readings at the last rate change.
#[derive(Debug, Clone, Copy)]
struct Rate {
    /// Real duration as a percentage of scaled duration.
    percent: u32,
    since: Instant,
    /// The scaled time at `since`.
    scaled: Instant,
}

impl Default for Rate {
    fn default() -> Self {
        Rate {
            percent: 100,
            since: Instant::default(),
            scaled: Instant::default(),
        }
    }
}

impl Rate {
    fn at(self, now: Instant) -> Instant {
        match self.percent {
            100 => self.scaled + (now - self.since),
            slower => self.scaled + (now - self.since).saturating_mul(100) / slower,
        }
    }

    fn stretch(self, time: Duration) -> Duration {
        match self.percent {
            100 => time,
            // Round up, because truncation would end a wait slightly too early.
            slower => (time.saturating_mul(slower) / 100).saturating_add(Duration::from_nanos(1)),
        }
    }
}

impl Pace {
    fn rate(&self) -> Rate {
        *self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the slowdown from `now` on. For example, with a `percent` of 200, one scaled second lasts two real seconds.
    /// Values below 100 are treated as 100.
    pub fn set(&self, percent: u32, now: Instant) {
        let mut rate = self.0.write().unwrap_or_else(PoisonError::into_inner);
        *rate = Rate {
            percent: percent.max(100),
            since: now,
            scaled: rate.at(now),
        };
    }

    /// Returns the current slowdown, as a percentage. 100 means real time.
    pub fn percent(&self) -> u32 {
        self.rate().percent
    }

    /// Converts the real time `now` to scaled time.
    pub fn at(&self, now: Instant) -> Instant {
        self.rate().at(now)
    }

    /// Converts a scaled time to real time, assuming that the rate does not change.
    pub fn when(&self, scaled: Instant) -> Instant {
        let rate = self.rate();
        rate.since + rate.stretch(scaled - rate.scaled)
    }

    /// Converts a scaled duration to a real duration.
    pub fn stretch(&self, time: Duration) -> Duration {
        self.rate().stretch(time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant(Duration::from_millis(ms))
    }

    #[test]
    fn scaled_time_is_continuous_across_changes() {
        let pace = Pace::default();
        assert_eq!((pace.at(at(1_234)), pace.when(at(1_234))), (at(1_234), at(1_234)));
        pace.set(400, at(1_000));
        assert_eq!(
            [1_000, 1_400, 2_000].map(|ms| pace.at(at(ms))),
            [1_000, 1_100, 1_250].map(at)
        );
        pace.set(100, at(2_000));
        assert_eq!([2_000, 2_500].map(|ms| pace.at(at(ms))), [1_250, 1_750].map(at));
        pace.set(10, at(2_500));
        assert_eq!(pace.percent(), 100, "scaled time never runs faster than real time");
    }

    #[test]
    fn wait_never_ends_early() {
        let pace = Pace::default();
        for percent in [100, 125, 333, 777] {
            pace.set(percent, at(u64::from(percent)));
            for wait in [1, 7, 50, 449] {
                let until = pace.at(at(10_000)) + Duration::from_nanos(wait * 999_983);
                assert!(pace.at(pace.when(until)) >= until, "{percent} {wait}");
            }
        }
        assert_eq!(pace.stretch(Duration::from_millis(100)).as_millis(), 777);
    }
}

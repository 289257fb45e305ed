use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::time::Duration;

use environment::{Instant, with_current};
use openraft::async_runtime::instant;

/// An instant on the current environment's scaled clock. openraft's timeouts are fixed at startup, and slowing this
/// clock lengthens all of them when latency is high.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RaftInstant(pub Instant);

impl instant::Instant for RaftInstant {
    fn now() -> RaftInstant {
        RaftInstant(with_current(|environment| environment.pace.at(environment.clock.now())))
    }

    fn checked_add(&self, duration: Duration) -> Option<RaftInstant> {
        self.0.0.checked_add(duration).map(Instant).map(RaftInstant)
    }

    fn checked_sub(&self, duration: Duration) -> Option<RaftInstant> {
        self.0.0.checked_sub(duration).map(Instant).map(RaftInstant)
    }
}

impl Add<Duration> for RaftInstant {
    type Output = RaftInstant;
    fn add(self, rest: Duration) -> RaftInstant {
        RaftInstant(self.0 + rest)
    }
}

impl AddAssign<Duration> for RaftInstant {
    fn add_assign(&mut self, rest: Duration) {
        *self = *self + rest;
    }
}

impl Sub<Duration> for RaftInstant {
    type Output = RaftInstant;
    fn sub(self, earlier: Duration) -> RaftInstant {
        RaftInstant(Instant(self.0.0.saturating_sub(earlier)))
    }
}

impl SubAssign<Duration> for RaftInstant {
    fn sub_assign(&mut self, earlier: Duration) {
        *self = *self - earlier;
    }
}

impl Sub<RaftInstant> for RaftInstant {
    type Output = Duration;
    fn sub(self, earlier: RaftInstant) -> Duration {
        self.0 - earlier.0
    }
}

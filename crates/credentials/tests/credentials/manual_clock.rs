//! A manually advanced clock for tests.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use environment::{BoxFuture, Clock, Instant};

/// The initial wall-clock time.
pub const START_MS: u64 = 1_800_000_000_000;

/// A clock that advances only when a test sets it.
#[derive(Default)]
pub struct ManualClock(pub AtomicU64);

impl Clock for ManualClock {
    fn now(&self) -> Instant {
        Instant(Duration::from_millis(self.0.load(Ordering::Relaxed)))
    }
    fn wall_ms(&self) -> u64 {
        START_MS + self.0.load(Ordering::Relaxed)
    }
    fn sleep_until(&self, _: Instant) -> BoxFuture<'static, ()> {
        Box::pin(std::future::pending())
    }
}

use std::future::Future;
use std::ops::{Add, Sub};
use std::time::Duration;

use crate::{BoxFuture, Environment};

/// A monotonic instant: the time elapsed since an arbitrary origin, which is fixed for the life of the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Instant(pub Duration);

impl Add<Duration> for Instant {
    type Output = Instant;
    fn add(self, rest: Duration) -> Instant {
        Instant(self.0.saturating_add(rest))
    }
}

impl Sub for Instant {
    type Output = Duration;
    /// Saturates at zero.
    fn sub(self, earlier: Instant) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

/// A node's source of time.
pub trait Clock: Send + Sync {
    /// Returns the current monotonic time.
    fn now(&self) -> Instant;
    /// Returns the wall-clock time in milliseconds since the Unix epoch. It can jump forward or backward.
    fn wall_ms(&self) -> u64;
    /// Returns a future that completes at `deadline` or soon after.
    fn sleep_until(&self, deadline: Instant) -> BoxFuture<'static, ()>;
}

/// The error returned when a [`timeout`] expires before its future completes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimedOut;

/// Runs `future` for at most `limit`.
///
/// # Errors
/// Returns [`TimedOut`] and drops the future if the limit expires first.
pub async fn timeout<F: Future>(environment: &Environment, limit: Duration, future: F) -> Result<F::Output, TimedOut> {
    let sleep = environment.clock.sleep_until(environment.clock.now() + limit);
    futures::pin_mut!(future);
    match futures::future::select(future, sleep).await {
        futures::future::Either::Left((output, _)) => Ok(output),
        futures::future::Either::Right(((), _)) => Err(TimedOut),
    }
}

impl Environment {
    /// Waits for `duration`.
    pub async fn sleep(&self, duration: Duration) {
        self.clock.sleep_until(self.clock.now() + duration).await;
    }
}

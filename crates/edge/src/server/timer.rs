//! Implements hyper's timer with the environment's clock, so that hyper's timeouts are simulated too.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant as StdInstant};

use environment::{BoxFuture, Environment, Instant};
use hyper::rt::{Sleep, Timer};
use parking_lot::Mutex;

/// A hyper timer that uses the environment's clock.
#[derive(Clone)]
pub(crate) struct EnvironmentTimer {
    environment: Environment,
    started: Instant,
    // hyper uses `std::time::Instant`, which only the system clock can create. This instant corresponds to `started`, and only
    // differences from it are used.
    origin: StdInstant,
}

impl EnvironmentTimer {
    #[allow(clippy::disallowed_methods)] // see `origin`
    pub fn new(environment: Environment) -> Self {
        EnvironmentTimer {
            started: environment.clock.now(),
            environment,
            origin: StdInstant::now(),
        }
    }
}

impl Timer for EnvironmentTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        let deadline = self.environment.clock.now() + duration;
        Box::pin(Sleeping(Mutex::new(self.environment.clock.sleep_until(deadline))))
    }

    fn sleep_until(&self, deadline: StdInstant) -> Pin<Box<dyn Sleep>> {
        let deadline = self.started + deadline.saturating_duration_since(self.origin);
        Box::pin(Sleeping(Mutex::new(self.environment.clock.sleep_until(deadline))))
    }

    fn now(&self) -> StdInstant {
        self.origin + (self.environment.clock.now() - self.started)
    }
}

// The mutex is never locked. It only makes the future `Sync`, as hyper requires, and is accessed through `get_mut`.
struct Sleeping(Mutex<BoxFuture<'static, ()>>);

impl Future for Sleeping {
    type Output = ();
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        self.0.get_mut().as_mut().poll(context)
    }
}

impl Sleep for Sleeping {}

//! Implements hyper's timer with the environment's clock, so that hyper's timeouts are simulated too.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant as StdInstant};

use environment::{BoxFuture, Clock, Environment, Instant};
use hyper::rt::{Sleep, Timer};
use parking_lot::Mutex;

/// The environment's clock, as a source of timers for hyper.
#[derive(Clone)]
pub(crate) struct EnvironmentTimer {
    clock: Arc<dyn Clock>,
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
            clock: environment.clock.clone(),
            origin: StdInstant::now(),
        }
    }

    pub fn for_connection(&self) -> ConnectionTimer {
        ConnectionTimer(Arc::new(Shared {
            source: self.clone(),
            alarm: Mutex::default(),
        }))
    }
}

/// The timer of one connection. Invariant: only the connection's task polls its sleeps.
///
/// hyper starts a sleep for the head of each request, and almost always cancels it. The sleeps therefore share one timer
/// of the clock, which is replaced only if it has expired or would expire too late.
pub(crate) struct ConnectionTimer(Arc<Shared>);

struct Shared {
    source: EnvironmentTimer,
    /// The clock's running timer and its deadline.
    alarm: Mutex<Option<(BoxFuture<'static, ()>, Instant)>>,
}

impl Timer for ConnectionTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        self.sleep_until(self.now() + duration)
    }

    fn sleep_until(&self, deadline: StdInstant) -> Pin<Box<dyn Sleep>> {
        let source = &self.0.source;
        Box::pin(Sleeping {
            shared: self.0.clone(),
            deadline: source.started + deadline.saturating_duration_since(source.origin),
        })
    }

    fn now(&self) -> StdInstant {
        let source = &self.0.source;
        source.origin + (source.clock.now() - source.started)
    }
}

struct Sleeping {
    shared: Arc<Shared>,
    deadline: Instant,
}

impl Future for Sleeping {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let mut alarm = self.shared.alarm.lock();
        alarm.take_if(|(_, deadline)| *deadline > self.deadline);
        loop {
            let start = || (self.shared.source.clock.sleep_until(self.deadline), self.deadline);
            let (timer, deadline) = alarm.get_or_insert_with(start);
            ready!(timer.as_mut().poll(context));
            let is_due = *deadline == self.deadline;
            *alarm = None;
            if is_due {
                return Poll::Ready(());
            }
        }
    }
}

impl Sleep for Sleeping {}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[derive(Default)]
    struct ManualClock {
        now: Arc<Mutex<Instant>>,
        deadlines_s: Mutex<Vec<u64>>,
    }

    impl Clock for ManualClock {
        fn now(&self) -> Instant {
            *self.now.lock()
        }

        fn wall_ms(&self) -> u64 {
            0
        }

        fn sleep_until(&self, deadline: Instant) -> BoxFuture<'static, ()> {
            self.deadlines_s.lock().push(deadline.0.as_secs());
            let now = self.now.clone();
            Box::pin(std::future::poll_fn(move |_| {
                if *now.lock() < deadline {
                    Poll::Pending
                } else {
                    Poll::Ready(())
                }
            }))
        }
    }

    #[tokio::test]
    async fn shared_timer_keeps_each_deadline() {
        let (clock, mut environment) = (Arc::new(ManualClock::default()), environment::real::environment());
        environment.clock = clock.clone();
        let timer = EnvironmentTimer::new(environment).for_connection();
        let origin = timer.now();
        for (now_s, deadline_s) in [
            (0, 60),
            (1, 61),
            (2, 62),
            (60, 62),
            (62, 62),
            (63, 99),
            (64, 70),
            (70, 70),
        ] {
            *clock.now.lock() = Instant(Duration::from_secs(now_s));
            let sleep = timer.sleep_until(origin + Duration::from_secs(deadline_s));
            assert_eq!(sleep.now_or_never().is_some(), now_s == deadline_s, "{now_s}");
        }
        assert_eq!(*clock.deadlines_s.lock(), [60, 62, 99, 70]);
    }
}

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use environment::{BoxFuture, Clock, Instant};

use super::{Event, EventKey, Nanos, World};

/// The wall-clock time at which the simulation starts (2026-01-01), in milliseconds since the Unix epoch.
const EPOCH_MS: u64 = 1_767_225_600_000;

/// The clock of one machine. It can drift, and its wall-clock time can be offset.
#[derive(Clone)]
pub struct NodeClock {
    world: World,
    /// The drift in parts per million. A positive value makes the clock run fast, and a negative value slow.
    drift_ppm: i64,
    /// The offset of the wall-clock time, in milliseconds.
    wall_offset_ms: Arc<AtomicI64>,
}

impl NodeClock {
    /// Creates a clock that runs fast by `drift_ppm` parts per million.
    #[must_use]
    pub fn new(world: World, drift_ppm: i64) -> NodeClock {
        NodeClock {
            world,
            drift_ppm,
            wall_offset_ms: Arc::default(),
        }
    }

    /// Sets the offset of the wall clock from the true time.
    pub fn set_wall_offset(&self, milliseconds: i64) {
        self.wall_offset_ms.store(milliseconds, Ordering::Relaxed);
    }

    fn local(&self, world: Nanos) -> Nanos {
        scaled(world, 1_000_000 + self.drift_ppm, 1_000_000)
    }

    /// Converts a local time to the world's time, rounding up.
    fn global(&self, local: Nanos) -> Nanos {
        scaled(local, 1_000_000, 1_000_000 + self.drift_ppm).saturating_add(1)
    }
}

fn scaled(value: Nanos, times: i64, over: i64) -> Nanos {
    let scaled = i128::from(value) * i128::from(times) / i128::from(over.max(1));
    Nanos::try_from(scaled).unwrap_or(Nanos::MAX)
}

impl Clock for NodeClock {
    fn now(&self) -> Instant {
        Instant(Duration::from_nanos(self.local(self.world.now())))
    }

    fn wall_ms(&self) -> u64 {
        let passed = self.local(self.world.now()) / 1_000_000;
        (EPOCH_MS + passed).saturating_add_signed(self.wall_offset_ms.load(Ordering::Relaxed))
    }

    fn sleep_until(&self, deadline: Instant) -> BoxFuture<'static, ()> {
        let local = Nanos::try_from(deadline.0.as_nanos()).unwrap_or(Nanos::MAX);
        sleep_until(&self.world, self.global(local))
    }
}

/// Sleeps until a time on the world's clock.
pub(super) fn sleep_until(world: &World, deadline: Nanos) -> BoxFuture<'static, ()> {
    Box::pin(Sleep {
        world: world.clone(),
        deadline,
        key: None,
    })
}

struct Sleep {
    world: World,
    deadline: Nanos,
    /// The key of the queued wakeup event.
    key: Option<EventKey>,
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let Sleep { world, deadline, key } = &mut *self;
        let mut core = world.0.core.lock();
        let ready = core.now + core.ahead >= *deadline;
        let queued = key.as_ref().filter(|_| !ready).and_then(|key| core.queue.get(key));
        if matches!(queued, Some(Event::Wake(waker)) if waker.will_wake(context.waker())) {
            return Poll::Pending;
        }
        let before = key.take().and_then(|key| core.queue.remove(&key));
        if !ready {
            let wake = Event::Wake(context.waker().clone());
            *key = Some(core.insert(*deadline, wake));
        }
        drop(core);
        drop(before);
        if ready { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        if let Some(key) = self.key.take() {
            let event = self.world.0.core.lock().queue.remove(&key);
            drop(event);
        }
    }
}

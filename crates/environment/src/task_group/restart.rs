//! Restarts tasks that panic, with an exponential back-off.

use std::panic::{AssertUnwindSafe, resume_unwind};
use std::time::Duration;

use futures::FutureExt;

use super::{TaskGroup, Thread, lock};
use crate::{BoxFuture, Instant};

const DELAY_MIN: Duration = Duration::from_secs(1);
const DELAY_MAX: Duration = Duration::from_secs(60);
/// The time without a panic after which a task is no longer reported, and its back-off is reset.
const RECOVERY_TIME: Duration = Duration::from_secs(600);

pub(super) type Factory = Box<dyn FnMut() -> BoxFuture<'static, ()> + Send>;

/// The latest restart of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Restart {
    /// The task's name.
    pub task: &'static str,
    /// The number of panics since the back-off was last reset.
    pub panics: u32,
    /// The time between the panic and the restart.
    pub delay: Duration,
    panicked_at: Instant,
}

impl Restart {
    fn is_recent(&self, now: Instant) -> bool {
        now - self.panicked_at < RECOVERY_TIME
    }
}

impl TaskGroup {
    /// Returns the restarting tasks that have panicked in the last ten minutes.
    pub fn restarts(&self) -> Vec<Restart> {
        let Some(restarts) = self.0.restarts.get() else {
            return Vec::new();
        };
        let now = self.0.parent.clock.now();
        lock(restarts)
            .values()
            .filter(|restart| restart.is_recent(now))
            .copied()
            .collect()
    }

    pub(super) fn add_restarting(
        &self,
        thread: Thread,
        name: &'static str,
        mut task: Factory,
        delay: Option<Duration>,
    ) {
        let group = self.clone();
        let attempt = async move {
            if let Some(delay) = delay {
                group.0.parent.sleep(delay).await;
            }
            let outcome = AssertUnwindSafe(async { task().await }).catch_unwind().await;
            if let Err(panic) = outcome {
                let restart = group.record_panic(name);
                (group.0.on_restart)(&restart);
                group.add_restarting(thread, name, task, Some(restart.delay));
                resume_unwind(panic);
            }
        };
        self.add(thread, name, false, Box::pin(attempt));
    }

    pub(super) fn record_panic(&self, task: &'static str) -> Restart {
        let now = self.0.parent.clock.now();
        let mut restarts = lock(self.0.restarts.get_or_init(Default::default));
        let previous = restarts.get(task).filter(|previous| previous.is_recent(now));
        let restart = Restart {
            task,
            panics: previous.map_or(1, |previous| previous.panics.saturating_add(1)),
            delay: previous.map_or(DELAY_MIN, |previous| DELAY_MAX.min(previous.delay * 2)),
            panicked_at: now,
        };
        restarts.insert(task, restart);
        restart
    }
}

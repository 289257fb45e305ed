//! Paces a background task: it wakes when the applied state changes, and ends when the node stops.

use std::sync::Arc;
use std::time::Duration;

use environment::{Environment, Instant, timeout};
use machine::{Catalog, Index};

use crate::limits::EXECUTOR_INTERVAL;
use crate::state::applied_state::AppliedState;
use crate::state::rounds::Round;

/// One task's subscription to the applied state. Each clone tracks separately which changes it has seen.
#[derive(Clone)]
pub struct StateWatch {
    pub environment: Environment,
    pub state: Arc<AppliedState>,
    /// The value of `state.changed` when the last wait ended.
    seen: Index,
    round: Option<Arc<Round>>,
}

impl StateWatch {
    pub fn new(environment: Environment, state: Arc<AppliedState>) -> StateWatch {
        StateWatch {
            environment,
            state,
            seen: Index::default(),
            round: None,
        }
    }

    /// Makes health depend on the rounds of `task` until this watch is dropped. A round ends when the task waits for the next.
    pub fn report_rounds(&mut self, task: &'static str) {
        self.round = Some(self.state.rounds.register(task, self.now()));
    }

    fn complete_round(&self) {
        if let Some(round) = &self.round {
            round.complete(self.now());
        }
    }

    /// Waits until the applied state changes or `EXECUTOR_INTERVAL` expires. Returns false if the node is stopping.
    pub async fn changed(&mut self) -> bool {
        self.changed_within(EXECUTOR_INTERVAL).await
    }

    /// Like [`StateWatch::changed`], but waits for at most `limit`.
    pub async fn changed_within(&mut self, limit: Duration) -> bool {
        self.complete_round();
        let (counter, seen) = (&self.state.changed, self.seen);
        let changed = counter.until(|| counter.get() != seen);
        let sleep = self.environment.sleep(limit);
        futures::pin_mut!(changed, sleep);
        futures::future::select(changed, sleep).await;
        self.seen = counter.get();
        !counter.is_closed()
    }

    /// Wakes the tasks that wait for a change, although the state is the same.
    pub fn wake_tasks(&self) {
        self.state.changed.set(self.state.changed.get().next());
    }

    /// Waits until `is_met` holds, for at most `limit`. It is checked again whenever the state changes.
    pub async fn until(&self, limit: Duration, is_met: impl FnMut() -> bool) {
        let met = self.state.changed.until(is_met);
        timeout(&self.environment, limit, met).await.ok();
    }

    /// Sleeps for `duration`, regardless of changes. Returns false if the node is stopping.
    pub async fn pause(&self, duration: Duration) -> bool {
        self.complete_round();
        timeout(&self.environment, duration, self.state.stop.closed())
            .await
            .is_err()
    }

    /// Runs `task` until the node begins to stop, which is before it closes its log and cancels its task group.
    pub async fn until_stopped(self, task: impl Future<Output = ()>) {
        futures::future::select(std::pin::pin!(self.state.stop.closed()), Box::pin(task)).await;
    }

    pub fn is_stopping(&self) -> bool {
        self.state.changed.is_closed()
    }

    pub fn catalog(&self) -> Arc<Catalog> {
        self.state.catalog()
    }

    pub fn now(&self) -> Instant {
        self.environment.clock.now()
    }
}

//! The leader's task that follows the queue of calls, and starts an attempt for each call that is due.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use environment::channel::mpsc;
use environment::{Instant, timeout};
use futures::future::{join4, select};
use futures::{FutureExt, StreamExt};
use machine::calls::{self, CallRef, GaveUp, Route, StoredCall};
use machine::limits::CALLS_OF_ENTRY_MAX;
use machine::{Catalog, Commands, ReadError, StateRead};
use tracing::debug;

use super::attempt::{Job, Sender};
use super::schedule::{Access, Schedule};
use super::{Calls, Endpoint, committer, redelivery};
use crate::background::{LeaderGate, StateWatch};
use crate::limits::{EXECUTOR_INTERVAL, SUCCESSION_LEASE};
use crate::pipeline::reads::Readers;
use crate::standby::loss_bound::LossBound;
use crate::state::clocks::Clocks;

/// The time for which attempts may start after a quorum has confirmed this node as the leader. It ends before the
/// shortest lease, so that no other leader has been elected yet.
const CONFIRMATION_LIFETIME: Duration = SUCCESSION_LEASE.saturating_sub(Duration::from_millis(20));
/// The interval between reviews of the whole schedule.
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(crate) struct Executor {
    pub calls: Arc<Calls>,
    pub watch: StateWatch,
    pub gate: LeaderGate,
    pub clocks: Clocks,
    pub readers: Readers,
    pub commands: Arc<dyn Commands>,
    pub bound: LossBound,
}

/// Clears the schedule when the node stops leading.
struct ClearOnDrop<'a>(&'a Calls);

impl Drop for ClearOnDrop<'_> {
    fn drop(&mut self) {
        *self.0.schedule.lock() = Schedule::default();
        self.0.oldest.lock().clear();
    }
}

/// The progress of one leader term.
#[derive(Default)]
struct Cursor {
    /// The sequence number from which the queue has not been read.
    queue: u64,
    /// The sequence number from which the next review looks for cancelled calls.
    review: u64,
    review_at: Instant,
    confirmed_until: Instant,
    /// The state of cutovers when it last changed. A cutover brings calls that another cluster may have sent.
    service: Option<machine::Service>,
}

impl Executor {
    /// Runs until the node stops. Dropping the future aborts all requests.
    pub async fn run(self) {
        // A node without endpoints must still give up on calls at their deadlines.
        let state = &self.watch.state;
        let is_needed = || !(self.calls.endpoints.current)().is_empty() || state.catalog().cluster.calls.is_used;
        state.changed.until(is_needed).await;
        let _clear = ClearOnDrop(&self.calls);
        let (jobs, mut due) = mpsc::unbounded_channel();
        let (results, ended) = mpsc::unbounded_channel();
        let (beginnings, beginning) = mpsc::unbounded_channel();
        let sender = Sender::new(
            self.watch.environment.clone(),
            self.calls.clone(),
            self.bound.clone(),
            results,
            beginnings,
        );
        // The schedule limits the number of attempts, and thereby the length of these queues.
        let due = futures::stream::poll_fn(|context| due.poll_recv(context));
        let workers = join4(
            committer::commit_results(&self.watch, &self.readers, &*self.commands, ended),
            committer::commit_beginnings(&*self.commands, beginning),
            redelivery::run(self.watch.clone(), &self.readers, &*self.commands),
            // Without the box, the compiler cannot prove that the future is `Send`.
            due.for_each_concurrent(None, |job| sender.attempt(job)).boxed(),
        );
        select(pin!(self.schedule(&sender, &jobs)), pin!(workers)).await;
    }

    async fn schedule(&self, sender: &Sender, jobs: &mpsc::UnboundedSender<Job>) {
        let mut cursor = Cursor::default();
        while !self.watch.is_stopping() {
            match self.advance(&mut cursor, sender, jobs).await {
                Ok(()) => self.wait(&cursor, sender).await,
                Err(error) => {
                    debug!(%error, "cannot send calls now");
                    self.watch.pause(EXECUTOR_INTERVAL).await;
                }
            }
        }
    }

    fn access(&self, catalog: &Catalog, application: &str, endpoint: &str) -> Access {
        if self.calls.is_draining.load(Ordering::SeqCst)
            || catalog.cluster.calls.pauses(endpoint)
            || !catalog.serves_application(application)
            || catalog.withholds_calls(application)
        {
            return Access::Held;
        }
        let endpoint = self.calls.endpoints.get(endpoint, application);
        endpoint.map_or(Access::Denied, |endpoint| Access::Open(endpoint.concurrency))
    }

    /// Returns the time at which the next attempt can start.
    fn next_due(&self) -> Option<Instant> {
        let catalog = self.watch.catalog();
        let policy = |application: &str, endpoint: &str| self.access(&catalog, application, endpoint);
        self.calls.schedule.lock().next(&policy).map(|(due, _)| due)
    }

    /// Waits until the applier has queued a call, an attempt has ended, or a call is due.
    async fn wait(&self, cursor: &Cursor, sender: &Sender) {
        let state = &self.watch.state;
        let until_due = self.next_due().map_or(Duration::MAX, |due| due - self.watch.now());
        if until_due.is_zero() {
            return;
        }
        let queued = pin!(state.applied.until(|| state.calls().next_sequence > cursor.queue));
        let ended = pin!(sender.ended.notified());
        let limit = until_due.min(EXECUTOR_INTERVAL);
        timeout(&self.watch.environment, limit, select(queued, ended))
            .await
            .ok();
    }

    async fn advance(
        &self,
        cursor: &mut Cursor,
        sender: &Sender,
        jobs: &mpsc::UnboundedSender<Job>,
    ) -> Result<(), ReadError> {
        if self.watch.state.calls().next_sequence > cursor.queue {
            let start = cursor.queue;
            let page = self
                .readers
                .inspect(move |state| calls::queue_page(state, start))
                .await?;
            let (mut schedule, now) = (self.calls.schedule.lock(), self.watch.now());
            page.calls.into_iter().for_each(|queued| schedule.track(queued, now));
            cursor.queue = page.end;
        }
        if self.watch.now() >= cursor.review_at {
            self.review(cursor).await?;
            sender.close_idle_connections();
        }
        let (catalog, time) = (self.watch.catalog(), self.clocks.log_time());
        let policy = |application: &str, endpoint: &str| self.access(&catalog, application, endpoint);
        if cursor.service.as_ref() != Some(&catalog.cluster.service) {
            cursor.service = Some(catalog.cluster.service.clone());
            let next = self.watch.state.calls().next_sequence;
            self.calls.schedule.lock().inherited_before = next;
        }
        let is_held = |route: &Route| catalog.holds_calls(route);
        self.calls.schedule.lock().release(self.watch.now(), is_held);
        let expired = self.calls.schedule.lock().take_expired(time, &policy);
        expired
            .into_iter()
            .for_each(|call| sender.give_up(call, GaveUp::Deadline));
        if self.next_due().is_none_or(|due| due > self.watch.now()) {
            return Ok(());
        }
        self.bound.require().await?;
        if self.watch.now() >= cursor.confirmed_until {
            let asked = self.watch.now();
            let confirmed = self.gate.confirm().await;
            confirmed.map_err(|error| ReadError::Unconfirmed(error.to_string()))?;
            cursor.confirmed_until = asked + CONFIRMATION_LIFETIME;
        }
        self.start_due(sender, jobs).await
    }

    /// Forgets some cancelled calls, and publishes the age of the oldest calls.
    async fn review(&self, cursor: &mut Cursor) -> Result<(), ReadError> {
        let pending: u64 = self.watch.state.calls().routes.values().map(|it| it.pending).sum();
        if self.calls.schedule.lock().len() as u64 > pending {
            let start = cursor.review;
            let page = self
                .readers
                .inspect(move |state| calls::queue_page(state, start))
                .await?;
            self.calls.schedule.lock().retain(start..page.end, &page.calls);
            cursor.review = if page.end < cursor.queue { page.end } else { 0 };
        }
        let time = self.clocks.log_time();
        let oldest = self.calls.schedule.lock().oldest(time);
        *self.calls.oldest.lock() = oldest;
        cursor.review_at = self.watch.now() + REVIEW_INTERVAL;
        Ok(())
    }

    /// Reads the calls that are due from the state, and starts their attempts.
    async fn start_due(&self, sender: &Sender, jobs: &mpsc::UnboundedSender<Job>) -> Result<(), ReadError> {
        let (catalog, now) = (self.watch.catalog(), self.watch.now());
        let policy = |application: &str, endpoint: &str| self.access(&catalog, application, endpoint);
        let next = || self.calls.schedule.lock().start_next(now, &policy);
        let due: Arc<[CallRef]> = std::iter::from_fn(next).take(CALLS_OF_ENTRY_MAX).collect();
        let wanted = due.clone();
        let load = move |state: &dyn StateRead| {
            let stored = wanted
                .iter()
                .map(|call| calls::load(state, &call.application, &call.key));
            stored.collect::<Result<Vec<_>, _>>()
        };
        let stored = self.readers.inspect(load).await.inspect_err(|_| {
            let mut schedule = self.calls.schedule.lock();
            due.iter().for_each(|call| schedule.postpone(call.id, now));
        })?;
        // Calls may have been paused, or their endpoint removed, during the read.
        let catalog = self.watch.catalog();
        for (call, stored) in due.iter().zip(stored) {
            let stored = stored.filter(|stored| stored.id == call.id && stored.failure.is_none());
            let endpoint = stored
                .as_ref()
                .and_then(|it| self.calls.endpoints.get(&it.route.endpoint, &call.application));
            match stored {
                Some(it)
                    if endpoint.is_none()
                        || self.access(&catalog, &call.application, &it.route.endpoint) == Access::Held =>
                {
                    self.calls.schedule.lock().postpone(call.id, now);
                }
                Some(it) if catalog.holds_calls(&it.route) => self.calls.schedule.lock().hold(call.id, it.route),
                _ => match stored.and_then(|stored| self.job(&catalog, call, &stored, endpoint?, sender)) {
                    // The receiver lives as long as the executor.
                    Some(job) => drop(jobs.send(job)),
                    None => self.calls.schedule.lock().forget(call.id),
                },
            }
        }
        Ok(())
    }

    /// Returns the next attempt of a pending call, or gives up on the call.
    fn job(
        &self,
        catalog: &Catalog,
        call: &CallRef,
        stored: &StoredCall,
        endpoint: Arc<Endpoint>,
        sender: &Sender,
    ) -> Option<Job> {
        let request = stored.request()?;

        let left = Duration::from_millis(stored.deadline.0.saturating_sub(self.clocks.log_time().0));
        let is_unsent =
            stored.is_unsent(&catalog.cluster.calls) && !catalog.has_resumed_call(&call.application, stored.sequence);
        let reason = if request.at_most_once && !is_unsent {
            GaveUp::Interrupted
        } else if left.is_zero() {
            GaveUp::Deadline
        } else {
            return Some(Job {
                call: call.clone(),
                idempotency_key: stored.idempotency_key(),
                request,
                timeout: endpoint.timeout.min(left),
                endpoint,
            });
        };
        sender.give_up(call.clone(), reason);
        None
    }
}

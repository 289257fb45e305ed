//! One attempt to send a call.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use environment::channel::{Notify, mpsc, oneshot};
use environment::{Environment, Instant, timeout};
use machine::calls::{CallId, CallRef, CallResult, GaveUp, Request, Step, Update};
use parking_lot::Mutex;
use tracing::debug;

use super::committer::{Beginning, Ended};
use super::connection::{Connection, Error, Received};
use super::{Calls, Endpoint};
use crate::standby::loss_bound::LossBound;

/// The shortest time for which status 409 is taken to mean that an earlier request is still in progress.
const CONFLICT_TIME_MIN: Duration = Duration::from_secs(300);
/// The size that is counted for a result besides its response.
const RESULT_OVERHEAD_BYTES: usize = 4 << 10;
/// The time after which an unused connection is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest `Retry-After` that is honored.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);
const TIMED_OUT: &str = "the request timed out";

/// A call that is due.
pub(super) struct Job {
    pub call: CallRef,
    pub idempotency_key: CallId,
    pub request: Request,
    pub endpoint: Arc<Endpoint>,
    /// The endpoint's timeout, or the time until the call's deadline if that is shorter.
    pub timeout: Duration,
}

/// The reason to try again, and the minimum delay.
struct Retry(String, Duration);

impl<E: ToString> From<E> for Retry {
    fn from(error: E) -> Retry {
        Retry(error.to_string(), Duration::ZERO)
    }
}

/// Sends requests, and passes their outcomes to the schedule and to the log.
pub(super) struct Sender {
    environment: Environment,
    calls: Arc<Calls>,
    bound: LossBound,
    results: mpsc::UnboundedSender<Ended>,
    beginnings: mpsc::UnboundedSender<Beginning>,
    /// The unused connections of each endpoint, with the time of their last use, in ascending order.
    idle: Mutex<BTreeMap<String, Vec<(Instant, Connection)>>>,
    /// Notified when an attempt has ended.
    pub ended: Notify,
}

impl Sender {
    pub fn new(
        environment: Environment,
        calls: Arc<Calls>,
        bound: LossBound,
        results: mpsc::UnboundedSender<Ended>,
        beginnings: mpsc::UnboundedSender<Beginning>,
    ) -> Sender {
        Sender {
            environment,
            calls,
            bound,
            results,
            beginnings,
            idle: Mutex::default(),
            ended: Notify::new(),
        }
    }

    /// Ends a call without a response.
    pub fn give_up(&self, call: CallRef, reason: GaveUp) {
        let result = CallResult::GaveUp { reason };
        let step = Step::End { result };
        // The receiver lives as long as the executor.
        self.results.send((Update { call, step }, None)).ok();
    }

    pub fn close_idle_connections(&self) {
        let now = self.environment.clock.now();
        for idle in self.idle.lock().values_mut() {
            idle.retain_mut(|(since, connection)| now - *since < IDLE_TIMEOUT && connection.is_open());
        }
    }

    pub async fn attempt(&self, job: Job) {
        self.calls.attempts.increment();
        let outcome = if job.request.at_most_once {
            self.send_at_most_once(&job).await
        } else {
            self.send_repeatable(&job).await
        };
        let (call, id) = (job.call.clone(), job.call.id);
        match outcome {
            Ok(result) => {
                let bytes = (result.bytes() + RESULT_OVERHEAD_BYTES) as u32;
                let permit = self.calls.uncommitted.clone().acquire_many_owned(bytes).await.ok();
                let step = Step::End { result };
                self.results.send((Update { call, step }, permit)).ok();
                self.calls.schedule.lock().forget(id);
            }
            Err(Retry(error, delay)) => {
                let (application, endpoint) = (call.application, job.request.endpoint);
                debug!(application, endpoint, id = %job.idempotency_key, error, "an attempt of a call failed");
                self.calls.failed_attempts.increment();
                let (now, random) = (self.environment.clock.now(), self.environment.chance.next_u64());
                self.calls.schedule.lock().back_off(id, error, now, now + delay, random);
            }
        }
        self.ended.notify_one();
    }

    async fn send_repeatable(&self, job: &Job) -> Result<CallResult, Retry> {
        let received = timeout(&self.environment, job.timeout, self.exchange(job)).await;
        let received = received.map_err(|_| TIMED_OUT)??;
        let status = received.response.status;
        if job.endpoint.retries(status) || status == 409 && self.may_be_in_progress(job, &received) {
            let delay = received.retry_after(self.environment.clock.wall_ms());
            let delay = delay.unwrap_or_default().min(RETRY_AFTER_MAX);
            return Err(Retry(format!("the endpoint responded with status {status}"), delay));
        }
        let response = received.response;
        Ok(CallResult::Response { response })
    }

    fn may_be_in_progress(&self, job: &Job, received: &Received) -> bool {
        let now = self.environment.clock.now();
        let since = self.calls.schedule.lock().record_conflict(job.call.id, now);
        since.is_some_and(|since| {
            received.retry_after(0).is_some() || now - since < CONFLICT_TIME_MIN.max(2 * job.endpoint.timeout)
        })
    }

    /// Sends the request over an idle connection, or over a new one if there is none or if it fails. The server may have
    /// just closed an idle connection.
    async fn exchange(&self, job: &Job) -> Result<Received, Retry> {
        self.bound.require().await?;
        if let Some(connection) = self.take_idle(job)
            && let Ok(received) = self.exchange_on(connection, job).await
        {
            return Ok(received);
        }
        let connection = Connection::open(&job.endpoint).await?;
        // The lease may have ended while connecting.
        self.bound.require().await?;
        Ok(self.exchange_on(connection, job).await?)
    }

    fn take_idle(&self, job: &Job) -> Option<Connection> {
        let mut idle = self.idle.lock();
        let idle = idle.get_mut(&job.request.endpoint)?;
        // A reload may have changed the address or the trusted CAs.
        std::iter::from_fn(|| idle.pop())
            .find_map(|(_, mut it)| (Arc::ptr_eq(&it.endpoint, &job.endpoint) && it.is_open()).then_some(it))
    }

    async fn exchange_on(&self, mut connection: Connection, job: &Job) -> Result<Received, Error> {
        self.calls.schedule.lock().count_request(job.call.id);
        let received = connection.exchange(job.idempotency_key, &job.request).await?;
        if !received.response.is_truncated && !job.request.at_most_once {
            let (endpoint, now) = (job.request.endpoint.clone(), self.environment.clock.now());
            self.idle.lock().entry(endpoint).or_default().push((now, connection));
        }
        Ok(received)
    }

    /// Connects, records the call as begun, and only then sends it. The call can therefore be retried while the endpoint
    /// is down. The connection is new, because a closed idle one would make the outcome unknown.
    async fn send_at_most_once(&self, job: &Job) -> Result<CallResult, Retry> {
        let begin = async {
            let connection = Connection::open(&job.endpoint).await?;
            let (done, recorded) = oneshot::channel();
            self.beginnings.send((job.call.clone(), done)).ok();
            recorded
                .await
                .map_err(|_| "the start of the call could not be recorded")?;
            Ok::<_, Retry>(connection)
        };
        let connection = timeout(&self.environment, job.timeout, begin).await;
        let connection = connection.map_err(|_| TIMED_OUT)??;
        let received = timeout(&self.environment, job.timeout, self.exchange_on(connection, job)).await;
        Ok(match received {
            Ok(Ok(Received { response, .. })) => CallResult::Response { response },
            Ok(Err(_)) | Err(_) => {
                self.calls.failed_attempts.increment();
                let reason = GaveUp::Interrupted;
                CallResult::GaveUp { reason }
            }
        })
    }
}

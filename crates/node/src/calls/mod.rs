//! Sends the calls that applications request to other systems, and proposes their results.
//!
//! Only the leader sends calls, and only to the endpoints in its own configuration. Attempts and their backoff are not
//! replicated: a new leader sends every pending call again at once, with the same idempotency key.

mod attempt;
mod committer;
mod connection;
mod content_coding;
mod endpoint;
pub(crate) mod executor;
mod redelivery;
mod schedule;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use environment::channel::Semaphore;
use environment::metrics::Counter;
use environment::{Environment, Instant};
use machine::calls::CallId;
use machine::{CallAttempts, OldestCall};
use parking_lot::Mutex;

pub use self::endpoint::{Endpoint, EndpointMap, Endpoints, SecretHeaders};
use self::schedule::Schedule;

/// The memory for results that are not committed yet. If the log stalls, attempts stop at this limit.
const UNCOMMITTED_BYTES_MAX: usize = 64 << 20;
/// The time for which a clean stop waits for the attempts in progress.
const DRAIN_TIME_MAX: Duration = Duration::from_secs(5);
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A node's endpoints, and its progress with calls while it leads.
pub(crate) struct Calls {
    pub endpoints: Endpoints,
    schedule: Mutex<Schedule>,
    uncommitted: Arc<Semaphore>,
    is_draining: AtomicBool,
    /// The oldest pending call by application and endpoint, as of the last review of the schedule.
    oldest: Mutex<BTreeMap<(String, String), OldestCall>>,
    pub attempts: Counter,
    pub failed_attempts: Counter,
}

impl Calls {
    pub fn new(endpoints: Endpoints) -> Calls {
        Calls {
            endpoints,
            schedule: Mutex::default(),
            uncommitted: Arc::new(Semaphore::new(UNCOMMITTED_BYTES_MAX)),
            is_draining: AtomicBool::new(false),
            oldest: Mutex::default(),
            attempts: Counter::default(),
            failed_attempts: Counter::default(),
        }
    }

    /// Starts no further attempts, and waits briefly until the results of the others are committed.
    pub async fn drain(&self, environment: &Environment) {
        self.is_draining.store(true, Ordering::SeqCst);
        let is_busy =
            || self.schedule.lock().has_attempts() || self.uncommitted.available_permits() < UNCOMMITTED_BYTES_MAX;
        let deadline = environment.clock.now() + DRAIN_TIME_MAX;
        while is_busy() && environment.clock.now() < deadline {
            environment.sleep(DRAIN_POLL_INTERVAL).await;
        }
    }

    pub fn oldest(&self) -> BTreeMap<(String, String), OldestCall> {
        self.oldest.lock().clone()
    }

    pub fn attempts_of(&self, call: CallId, now: Instant) -> Option<CallAttempts> {
        self.schedule.lock().attempts(call, now)
    }
}

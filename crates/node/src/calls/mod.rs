//! Sends the calls that applications request to other systems, and proposes their results.
//!
//! Only the leader sends calls, and only to the endpoints in its own configuration. Attempts and their backoff are not
//! replicated: a new leader sends every pending call again at once, with the same idempotency key.

mod attempt;
mod committer;
mod connection;
mod endpoint;
pub(crate) mod executor;
mod redelivery;
mod schedule;

use std::collections::BTreeMap;

use environment::Instant;
use environment::metrics::Counter;
use machine::calls::CallId;
use machine::{CallAttempts, OldestCall};
use parking_lot::Mutex;

pub use self::endpoint::{Endpoint, Endpoints, SecretHeaders};
use self::schedule::Schedule;

/// A node's endpoints, and its progress with calls while it leads.
#[derive(Default)]
pub(crate) struct Calls {
    pub endpoints: Endpoints,
    schedule: Mutex<Schedule>,
    /// The oldest pending call by application and endpoint, as of the last review of the schedule.
    oldest: Mutex<BTreeMap<(String, String), OldestCall>>,
    pub attempts: Counter,
    pub failed_attempts: Counter,
}

impl Calls {
    pub fn new(endpoints: Endpoints) -> Calls {
        Calls {
            endpoints,
            ..Calls::default()
        }
    }

    pub fn oldest(&self) -> BTreeMap<(String, String), OldestCall> {
        self.oldest.lock().clone()
    }

    pub fn attempts_of(&self, call: CallId, now: Instant) -> Option<CallAttempts> {
        self.schedule.lock().attempts(call, now)
    }
}

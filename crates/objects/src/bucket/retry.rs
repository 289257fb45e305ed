//! Repeats the requests that fail during an outage.

use std::time::Duration;

use environment::objects::ObjectError;

use super::request::Failure;
use crate::runtime::{Instant, sleep};

const DELAY_MIN: Duration = Duration::from_millis(100);
const DELAY_MAX: Duration = Duration::from_secs(3);

/// A policy for outages. A request that the server rejects, for example for its credentials, is never repeated.
#[derive(Debug, Clone, Copy)]
pub struct Retry {
    /// The time for which a single request is repeated.
    pub requests: Duration,
    /// The time without progress for which a streaming upload, or a download that has begun, is continued.
    pub transfers: Duration,
    /// Receives the first error of each outage.
    pub on_outage: fn(&ObjectError),
}

impl Retry {
    /// The longest period that ends within the timeouts of a backup's operations.
    pub const PERIOD_MAX: Duration = Duration::from_secs(240);

    pub(super) fn of_request(self) -> Attempts {
        Attempts {
            period: self.requests,
            on_outage: self.on_outage,
            failing_since: None,
        }
    }

    pub(super) fn of_transfer(self) -> Attempts {
        Attempts {
            period: self.transfers,
            ..self.of_request()
        }
    }
}

impl Default for Retry {
    /// Returns the policy of a node, whose tasks report a failed request and repeat it themselves.
    fn default() -> Retry {
        Retry {
            requests: Duration::ZERO,
            transfers: Retry::PERIOD_MAX,
            on_outage: |error| tracing::warn!(%error, "a transfer to or from object storage was interrupted; retrying"),
        }
    }
}

/// The consecutive failures of one operation.
pub(super) struct Attempts {
    period: Duration,
    on_outage: fn(&ObjectError),
    failing_since: Option<Instant>,
}

impl Attempts {
    /// Waits before the next attempt, or returns the error if there is to be none.
    pub async fn back_off(&mut self, failure: Failure) -> Result<(), ObjectError> {
        let is_first = self.failing_since.is_none();
        let elapsed = self.failing_since.get_or_insert_with(Instant::now).elapsed();
        if !failure.is_outage || elapsed >= self.period {
            return Err(failure.error);
        }
        if is_first {
            (self.on_outage)(&failure.error);
        }
        sleep((elapsed / 2).clamp(DELAY_MIN, DELAY_MAX)).await;
        Ok(())
    }

    pub async fn run<T, F: Future<Output = Result<T, Failure>>>(
        mut self,
        request: impl Fn() -> F,
    ) -> Result<T, ObjectError> {
        loop {
            match request().await {
                Ok(response) => return Ok(response),
                Err(failure) => self.back_off(failure).await?,
            }
        }
    }
}

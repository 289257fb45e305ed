use std::sync::Arc;

use environment::channel::{OwnedSemaphorePermit, Semaphore};
use environment::{Environment, Instant, timeout};

use crate::{Error, Options, limits};

/// The number of bytes that one permit of the byte semaphore represents.
const UNIT: usize = 1 << 10;
/// The size below which a request counts only against the limit on the number of requests.
const SMALL: usize = 4 << 10;

/// Limits the number and the total size of the requests in flight.
#[derive(Debug)]
pub(crate) struct InFlightLimiter {
    environment: Environment,
    options: Options,
    count: Arc<Semaphore>,
    bytes: Arc<Semaphore>,
}

/// The permits that requests in flight hold from the [`InFlightLimiter`]. They are released on drop.
#[derive(Debug)]
pub(crate) struct Permits {
    _count: OwnedSemaphorePermit,
    _bytes: Option<OwnedSemaphorePermit>,
}

impl InFlightLimiter {
    pub(crate) fn new(environment: Environment, options: Options) -> InFlightLimiter {
        InFlightLimiter {
            count: Arc::new(Semaphore::new(options.in_flight_max)),
            bytes: Arc::new(Semaphore::new(limits::IN_FLIGHT_BYTES_MAX / UNIT)),
            environment,
            options,
        }
    }

    /// Waits until permits are available for `count` requests with a total size of `bytes`. Request permits are always
    /// acquired before byte permits, so callers cannot deadlock.
    pub(crate) async fn reserve(&self, count: usize, bytes: usize, deadline: Instant) -> Result<Permits, Error> {
        let (environment, options) = (&self.environment, &self.options);
        let full = |what: String| {
            Error::Unavailable(format!(
                "{what} remained in flight for {} ms: send fewer requests at a time",
                options.deadline.as_millis()
            ))
        };
        let count = acquire(&self.count, count, deadline, environment).await;
        let count = count.ok_or_else(|| full(format!("{} requests", options.in_flight_max)))?;
        let bytes = if bytes < SMALL {
            None
        } else {
            let units = bytes.min(limits::IN_FLIGHT_BYTES_MAX) / UNIT;
            let bytes = acquire(&self.bytes, units, deadline, environment).await;
            Some(bytes.ok_or_else(|| full(format!("{} bytes of requests", limits::IN_FLIGHT_BYTES_MAX)))?)
        };
        Ok(Permits {
            _count: count,
            _bytes: bytes,
        })
    }
}

async fn acquire(
    semaphore: &Arc<Semaphore>,
    count: usize,
    deadline: Instant,
    environment: &Environment,
) -> Option<OwnedSemaphorePermit> {
    let count = u32::try_from(count).unwrap_or(u32::MAX);
    if let Ok(permit) = semaphore.clone().try_acquire_many_owned(count) {
        return Some(permit);
    }
    let left = deadline - environment.clock.now();
    // Box the slow path, which is rarely needed and would enlarge the future of every request.
    let acquiring = Box::pin(semaphore.clone().acquire_many_owned(count));
    Box::pin(timeout(environment, left, acquiring)).await.ok()?.ok()
}

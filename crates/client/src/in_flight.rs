//! A caller's waits for permits and for a response.
//!
//! They are exempt from Tokio's cooperative budget, which lets a task complete about 128 operations per turn. A task with many
//! ready requests would otherwise poll all of them in every turn, and a backlog would take quadratic time to drain. The caller
//! still yields, because each request needs the driver's task to complete.

use std::sync::Arc;

use environment::channel::{OwnedSemaphorePermit, Semaphore, oneshot, unconstrained};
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

/// Waits for the driver's response. Returns `None` if the driver has ended.
pub(crate) async fn response<T>(receiver: oneshot::Receiver<T>) -> Option<T> {
    unconstrained(receiver).await.ok()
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
    Box::pin(unconstrained(timeout(environment, left, acquiring)))
        .await
        .ok()?
        .ok()
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    #[tokio::test]
    async fn ready_requests_complete_in_one_turn() {
        let (environment, semaphore) = (environment::real::environment(), Arc::new(Semaphore::new(0)));
        let deadline = environment.clock.now() + Options::default().deadline;
        let mut context = Context::from_waker(Waker::noop());
        for _ in 0..1_000 {
            let mut permit = pin!(acquire(&semaphore, 1, deadline, &environment));
            assert!(permit.as_mut().poll(&mut context).is_pending());
            semaphore.add_permits(1);
            let permit = permit.poll(&mut context);
            assert!(permit.map(|permit| permit.unwrap().forget()).is_ready());

            let (sender, receiver) = oneshot::channel();
            sender.send(()).unwrap();
            assert!(pin!(response(receiver)).poll(&mut context).is_ready());
        }
    }
}

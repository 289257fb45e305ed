//! Obtains the indexes that linearizable reads must wait for.

use std::sync::Arc;
use std::time::Duration;

use environment::channel::{mpsc, oneshot};
use environment::{Environment, Instant};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use machine::{Index, ReadError};

use crate::storage::error::StorageError;

/// The number of requests that are started per round trip under load. A read then waits for 3% of a round trip on
/// average before its request starts.
const REQUESTS_PER_ROUND_TRIP: u32 = 16;
/// The minimum interval between overlapping requests. On a fast network, requests therefore do not overlap.
const INTERVAL_MIN: Duration = Duration::from_millis(1);
/// The maximum interval, which keeps one slow request from delaying the following ones.
const INTERVAL_MAX: Duration = Duration::from_millis(30);
const REQUESTS_IN_FLIGHT_MAX: usize = 64;

type Waiter = oneshot::Sender<Result<Index, ReadError>>;

/// Obtains read indexes from the leader, with one request for all reads that are waiting.
#[derive(Clone)]
pub struct ReadIndexBatcher {
    requests: mpsc::UnboundedSender<Waiter>,
}

impl ReadIndexBatcher {
    /// Starts the task that calls `request`. Its calls overlap if they are slow.
    pub fn start<F>(environment: &Environment, request: impl Fn() -> F + Send + Sync + 'static) -> ReadIndexBatcher
    where
        F: Future<Output = Result<Index, ReadError>> + Send + 'static,
    {
        let (requests, waiters) = mpsc::unbounded_channel();
        environment.spawn_permanent("read index", run(environment.clone(), waiters, request));
        ReadIndexBatcher { requests }
    }

    /// Returns the index that a linearizable read starting now must wait for.
    ///
    /// # Errors
    /// [`ReadError::Unconfirmed`].
    pub async fn index(&self) -> Result<Index, ReadError> {
        let (reply, wait) = oneshot::channel();
        self.requests.send(reply).map_err(|_| StorageError::Stopping)?;
        wait.await.map_err(|_| StorageError::Stopping)?
    }
}

async fn run<F>(environment: Environment, mut waiters: mpsc::UnboundedReceiver<Waiter>, request: impl Fn() -> F)
where
    F: Future<Output = Result<Index, ReadError>>,
{
    let clock = Arc::clone(&environment.clock);
    let mut in_flight = FuturesUnordered::new();
    // A request confirms only the reads that arrived before it started, so later ones wait here for the next.
    let mut waiting: Vec<Waiter> = Vec::new();
    let mut interval = INTERVAL_MIN;
    let mut last_start = clock.now();
    loop {
        let delay = (last_start + interval).max(clock.now()) - clock.now();
        let may_start = !waiting.is_empty() && in_flight.len() < REQUESTS_IN_FLIGHT_MAX;
        if may_start && (in_flight.is_empty() || delay.is_zero()) {
            last_start = clock.now();
            in_flight.push(respond(request(), std::mem::take(&mut waiting), last_start));
            continue;
        }
        let due = async {
            if may_start {
                environment.sleep(delay).await;
            } else {
                std::future::pending::<()>().await;
            }
        };
        futures::select_biased! {
            started = in_flight.select_next_some() => {
                interval = ((clock.now() - started) / REQUESTS_PER_ROUND_TRIP).clamp(INTERVAL_MIN, INTERVAL_MAX);
            }
            first = waiters.recv().fuse() => {
                let Some(first) = first else { return };
                waiting.push(first);
            }
            () = due.fuse() => {}
        }
        waiting.extend(std::iter::from_fn(|| waiters.try_recv().ok()));
    }
}

/// Sends the result of a request to its waiters, and returns `started`.
async fn respond(
    request: impl Future<Output = Result<Index, ReadError>>,
    waiters: Vec<Waiter>,
    started: Instant,
) -> Instant {
    let result = request.await;
    for waiter in waiters {
        // The read may have been cancelled.
        waiter.send(result.clone()).ok();
    }
    started
}

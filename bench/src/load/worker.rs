use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use hdrhistogram::Histogram;
use tokio::sync::mpsc::UnboundedReceiver;

use super::{Work, histogram, key, value};
use crate::systems::Connection;

/// The delay after a failed request. Without it, clients would flood a cluster that has no leader.
const AFTER_AN_ERROR: Duration = Duration::from_millis(5);
/// The number of unacknowledged requests of an open-loop worker at which further requests fail without being sent.
const BACKLOG_MAX: usize = 100_000;

/// The state that all workers of a load share.
pub struct Shared {
    pub began: Instant,
    pub stop: AtomicBool,
    pub measured: AtomicBool,
    /// The number of requests that may still be sent.
    left: AtomicU64,
    pub done: AtomicU64,
    pub errors: AtomicU64,
    pub first_error: OnceLock<String>,
    /// The time of the last acknowledgement, in microseconds after `began`.
    pub last_us: AtomicU64,
    /// The longest interval without an acknowledgement, in microseconds.
    pub gap_us: AtomicU64,
}

impl Shared {
    /// Creates the state for at most `requests_max` requests. Measurement is initially off.
    pub fn new(requests_max: u64) -> Shared {
        Shared {
            began: Instant::now(),
            stop: AtomicBool::new(false),
            measured: AtomicBool::new(false),
            left: AtomicU64::new(requests_max),
            done: AtomicU64::new(0),
            errors: AtomicU64::new(0),
            first_error: OnceLock::new(),
            last_us: AtomicU64::new(0),
            gap_us: AtomicU64::new(0),
        }
    }

    /// Starts the measurement.
    pub fn measure_from(&self, now: Instant) {
        self.last_us.store(micros(self.began, now), Ordering::Relaxed);
        self.measured.store(true, Ordering::Relaxed);
    }

    /// Reserves one more request. Returns `false` if the load is stopped or exhausted.
    fn takes_one(&self) -> bool {
        let one = |left: u64| left.checked_sub(1);
        !self.stop.load(Ordering::Relaxed) && self.left.try_update(Ordering::Relaxed, Ordering::Relaxed, one).is_ok()
    }

    /// Records an acknowledgement at time `now`.
    pub fn acknowledged(&self, now: Instant) {
        let now = micros(self.began, now);
        let before = self.last_us.fetch_max(now, Ordering::Relaxed);
        self.gap_us.fetch_max(now.saturating_sub(before), Ordering::Relaxed);
    }
}

/// The requests of an open-loop load that are due at one time.
pub struct Due {
    pub at: Instant,
    pub requests: u64,
}

/// Sends its share of the requests on one connection.
pub struct Worker {
    connection: Connection,
    shared: Arc<Shared>,
    work: Work,
    keys: u64,
    random: u64,
}

impl Worker {
    /// Creates a worker whose sequence of keys is determined by its `number`.
    pub fn new(number: usize, connection: Connection, shared: Arc<Shared>, work: Work, keys: u64) -> Worker {
        Worker {
            connection,
            shared,
            work,
            keys,
            random: 0x9e37_79b9_7f4a_7c15_u64.wrapping_mul(number as u64 + 1),
        }
    }

    /// Runs until no requests remain and all responses have arrived. Returns the latencies.
    pub async fn run(mut self, in_flight: usize) -> Histogram<u64> {
        let mut latencies = histogram();
        let mut requests = FuturesUnordered::new();
        for _ in 0..in_flight {
            requests.extend(self.next_request());
        }
        while let Some((began, result)) = requests.next().await {
            self.record(began, result, &mut latencies);
            requests.extend(self.next_request());
        }
        latencies
    }

    /// Sends the requests that are due, until the schedule ends and all responses have arrived. Returns the latencies,
    /// which start at the due times.
    pub async fn run_paced(mut self, mut schedule: UnboundedReceiver<Due>) -> Histogram<u64> {
        let mut latencies = histogram();
        let mut requests = FuturesUnordered::new();
        loop {
            tokio::select! {
                Some(Due { at, requests: count }) = schedule.recv() => {
                    for _ in 0..count {
                        if requests.len() < BACKLOG_MAX {
                            requests.push(self.request().map(move |(_, result)| (at, result)));
                        } else {
                            self.record(at, Err(anyhow::anyhow!("the backlog is full")), &mut latencies);
                        }
                    }
                }
                Some((due, result)) = requests.next() => self.record(due, result, &mut latencies),
                else => return latencies,
            }
        }
    }

    fn record(&self, began: Instant, result: anyhow::Result<u64>, latencies: &mut Histogram<u64>) {
        let now = Instant::now();
        if !self.shared.measured.load(Ordering::Relaxed) {
            return;
        }
        match result {
            Ok(count) => {
                self.shared.acknowledged(now);
                self.shared.done.fetch_add(count, Ordering::Relaxed);
                latencies.saturating_record(micros(began, now).max(1));
            }
            Err(error) => {
                self.shared.errors.fetch_add(1, Ordering::Relaxed);
                let _ = self.shared.first_error.set(format!("{error:#}"));
            }
        }
    }

    /// Returns the next request, if any. The future yields its start time and the number of completed commands.
    fn next_request(&mut self) -> Option<impl Future<Output = (Instant, anyhow::Result<u64>)> + Send + use<>> {
        self.shared.takes_one().then(|| self.request())
    }

    fn request(&mut self) -> impl Future<Output = (Instant, anyhow::Result<u64>)> + Send + use<> {
        let mut connection = self.connection.clone();
        let count = match self.work {
            Work::Write { batch, .. } => batch,
            Work::Read | Work::Transfer | Work::SetProperty | Work::Scan => 1,
        };
        let mut keys: Vec<String> = (0..count).map(|_| self.key()).collect();
        if self.work == Work::Transfer {
            let payee = std::iter::repeat_with(|| self.key()).find(|key| *key != keys[0]);
            keys.extend(payee);
        }
        let work = self.work;
        async move {
            let began = Instant::now();
            let result = match (work, &keys[..]) {
                (Work::Write { bytes, .. }, [key]) => connection.write(key, value(bytes)).await,
                (Work::Write { bytes, .. }, keys) => connection.write_all(keys, value(bytes)).await,
                (Work::Read, keys) => match keys.first() {
                    Some(key) => connection.read(key).await,
                    None => Ok(()),
                },
                (Work::Transfer, keys) => connection.transfer(&keys[0], &keys[1]).await,
                (Work::Scan, keys) => {
                    Box::pin(async { connection.seachange()?.apply("bench", "scan", keys[0].clone()).await }).await
                }
                (Work::SetProperty, keys) => {
                    Box::pin(async { connection.seachange()?.set_property(&keys[0]).await }).await
                }
            };
            match result {
                Ok(()) => (began, Ok(count as u64)),
                Err(error) => {
                    tokio::time::sleep(AFTER_AN_ERROR).await;
                    (began, Err(error))
                }
            }
        }
    }

    fn key(&mut self) -> String {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        key((self.random >> 16) % self.keys)
    }
}

/// Returns the microseconds from `from` to `to`.
fn micros(from: Instant, to: Instant) -> u64 {
    u64::try_from((to - from).as_micros()).unwrap_or(u64::MAX)
}

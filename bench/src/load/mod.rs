//! A closed-loop load that is the same for every system: a fixed number of requests in flight over a fixed number of
//! connections.

mod pace;
mod paced;
mod worker;

use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hdrhistogram::Histogram;
use tokio::task::JoinHandle;

use crate::systems::Connection;

pub use pace::Pace;
pub use paced::Paced;
use worker::{Shared, Worker};

/// The default number of keys over which writes and reads are spread.
pub const KEYS: u64 = 100_000;
/// The length of a key.
pub const KEY_BYTES: usize = 16;
/// The warm-up time before a measurement.
pub const WARM_UP: Duration = Duration::from_secs(1);
/// The interval at which the number of completed commands is sampled.
const PACE_EVERY: Duration = Duration::from_millis(100);

/// The operation that one request performs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Work {
    /// Writes `batch` values of `bytes` bytes, each as a separate command, and waits for all of them.
    Write { bytes: usize, batch: usize },
    /// Performs a linearizable read of one value.
    Read,
    /// Transfers one cent between two accounts of apps/ledger-1. It needs at least two keys.
    Transfer,
    /// Sets a property of a row of apps/resources-1.
    SetProperty,
    /// Reads ten consecutive rows in a command of the scan benchmark's application.
    Scan,
}

/// The parameters of a load.
#[derive(Debug, Clone, Copy)]
pub struct Load {
    pub work: Work,
    /// The total number of concurrent requests.
    pub in_flight: usize,
    /// The number of keys over which the requests are spread.
    pub keys: u64,
}

/// The results of a load.
#[derive(Debug)]
pub struct Measured {
    pub per_second: f64,
    pub errors: u64,
    pub first_error: Option<String>,
    pub longest_gap: Duration,
    latencies: Histogram<u64>,
}

impl Measured {
    /// Returns the latency at a quantile between 0 and 1.
    pub fn quantile(&self, part: f64) -> Duration {
        Duration::from_micros(self.latencies.value_at_quantile(part))
    }
}

/// Runs a load and measures it for `length` after the warm-up. Calls `meanwhile` when the measurement begins.
pub async fn run(
    load: Load,
    length: Duration,
    connections: &[Connection],
    meanwhile: impl AsyncFnOnce(),
) -> anyhow::Result<Measured> {
    let shared = Arc::new(Shared::new(u64::MAX));
    let workers = start(load, connections, &shared);
    tokio::time::sleep(WARM_UP).await;
    let began = Instant::now();
    shared.measure_from(began);
    meanwhile().await;
    tokio::time::sleep(length.saturating_sub(began.elapsed())).await;
    let (done, length) = (shared.done.load(Ordering::Relaxed), began.elapsed());
    shared.acknowledged(began + length);
    shared.measured.store(false, Ordering::Relaxed);
    shared.stop.store(true, Ordering::Relaxed);
    measured(done, length, &shared, workers).await
}

/// Sends and measures exactly `requests` requests. Returns the results, and the progress over time.
pub async fn run_all(load: Load, requests: u64, connections: &[Connection]) -> anyhow::Result<(Measured, Pace)> {
    let shared = Arc::new(Shared::new(requests));
    shared.measure_from(shared.began);
    let workers = start(load, connections, &shared);
    let mut pace = Pace::default();
    while !workers.iter().all(JoinHandle::is_finished) {
        tokio::time::sleep(PACE_EVERY).await;
        pace.note(shared.began.elapsed(), shared.done.load(Ordering::Relaxed));
    }
    let length = Duration::from_micros(shared.last_us.load(Ordering::Relaxed));
    let done = shared.done.load(Ordering::Relaxed);
    // The last response arrived during the final sleep, so replace that sample with the actual end time.
    pace.end(length, done);
    Ok((measured(done, length, &shared, workers).await?, pace))
}

/// Starts one worker per connection, and divides the in-flight requests among them.
fn start(load: Load, connections: &[Connection], shared: &Arc<Shared>) -> Vec<JoinHandle<Histogram<u64>>> {
    let used = connections.len().min(load.in_flight);
    let workers = connections[..used].iter().enumerate().map(|(number, connection)| {
        let share = load.in_flight / used + usize::from(number < load.in_flight % used);
        let worker = Worker::new(number, connection.clone(), shared.clone(), load.work, load.keys);
        tokio::spawn(worker.run(share))
    });
    workers.collect()
}

async fn measured(
    done: u64,
    length: Duration,
    shared: &Shared,
    workers: Vec<JoinHandle<Histogram<u64>>>,
) -> anyhow::Result<Measured> {
    let mut latencies = histogram();
    for worker in workers {
        latencies.add(worker.await?)?;
    }
    let longest_gap = Duration::from_micros(shared.gap_us.load(Ordering::Relaxed));
    let errors = shared.errors.load(Ordering::Relaxed);
    Ok(Measured {
        per_second: done as f64 / length.as_secs_f64(),
        errors,
        first_error: shared.first_error.get().cloned(),
        longest_gap,
        latencies,
    })
}

fn histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, 60_000_000, 3).expect("valid histogram bounds")
}

/// Returns a key of length [`KEY_BYTES`].
pub fn key(number: u64) -> String {
    format!("{number:016x}")
}

/// Returns a value that is `bytes` long together with its key. Successive values are different random bytes, so that a
/// system can neither compress them nor skip an overwrite.
pub fn value(bytes: usize) -> Bytes {
    const POOL_BYTES: usize = 1 << 20;
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    static POOL: LazyLock<Vec<u8>> = LazyLock::new(|| {
        let random = RandomState::new();
        (0..POOL_BYTES / 8)
            .flat_map(|number| random.hash_one(number).to_le_bytes())
            .collect()
    });
    let length = bytes - KEY_BYTES;
    let start = NEXT.fetch_add(length | 1, Ordering::Relaxed) % POOL_BYTES;
    match POOL.get(start..start + length) {
        Some(slice) => Bytes::from_static(slice),
        None => POOL[start..]
            .iter()
            .chain(POOL.iter().cycle())
            .take(length)
            .copied()
            .collect(),
    }
}

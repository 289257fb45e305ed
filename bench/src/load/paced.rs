//! An open-loop load: requests are sent on a schedule, whether or not earlier ones were acknowledged.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use super::worker::{Due, Shared, Worker};
use super::{Measured, WARM_UP, Work, measured};
use crate::systems::Connection;

/// The interval of the schedule. The requests of one interval are all due at its start.
const TICK: Duration = Duration::from_millis(1);

/// The parameters of an open-loop load.
#[derive(Debug, Clone, Copy)]
pub struct Paced {
    pub work: Work,
    pub per_second: f64,
    /// The number of keys over which the requests are spread.
    pub keys: u64,
}

impl Paced {
    /// Runs the load, and measures it for `length` after the warm-up. A latency starts at the time at which the request
    /// was due, so a stall counts against every request that it delays.
    ///
    /// Also returns the longest time by which the schedule itself was late, which shows stalls of the whole machine.
    pub async fn run(self, length: Duration, connections: &[Connection]) -> anyhow::Result<(Measured, Duration)> {
        let shared = Arc::new(Shared::new(u64::MAX));
        let (mut queues, mut workers) = (Vec::new(), Vec::new());
        for (number, connection) in connections.iter().enumerate() {
            let (queue, due) = unbounded_channel();
            let worker = Worker::new(number, connection.clone(), shared.clone(), self.work, self.keys);
            queues.push(queue);
            workers.push(tokio::spawn(worker.run_paced(due)));
        }
        // Tokio's timers round up to a millisecond, which would be added to every latency.
        let schedule = tokio::task::spawn_blocking({
            let shared = shared.clone();
            move || schedule(self.per_second, &queues, &shared)
        });
        tokio::time::sleep(WARM_UP).await;
        let began = Instant::now();
        shared.measure_from(began);
        tokio::time::sleep(length).await;
        let (done, length) = (shared.done.load(Ordering::Relaxed), began.elapsed());
        // The measurement stays on, so that the latencies include the requests that are still in flight.
        shared.stop.store(true, Ordering::Relaxed);
        let late_max = schedule.await?;
        Ok((measured(done, length, &shared, workers).await?, late_max))
    }
}

/// Hands each tick's requests to the next worker until the load stops. Returns the longest delay of a measured tick.
fn schedule(per_second: f64, queues: &[UnboundedSender<Due>], shared: &Shared) -> Duration {
    let (began, mut sent, mut late_max) = (Instant::now(), 0, Duration::ZERO);
    for (tick, queue) in (1..).zip(queues.iter().cycle()) {
        let at = began + TICK * tick;
        std::thread::sleep(at.saturating_duration_since(Instant::now()));
        if shared.measured.load(Ordering::Relaxed) {
            late_max = late_max.max(at.elapsed());
        }
        let total = ((at - began).as_secs_f64() * per_second) as u64;
        let requests = total - std::mem::replace(&mut sent, total);
        if shared.stop.load(Ordering::Relaxed) || queue.send(Due { at, requests }).is_err() {
            break;
        }
    }
    late_max
}

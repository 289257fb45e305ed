//! The benchmark's clients, which keep a fixed number of commands in flight.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use environment::Instant;
use futures::StreamExt;
use futures::stream::FuturesUnordered;

use super::{Histogram, Plan};
use crate::commands::demo::load::{Random, Sender};

/// The number of keys over which the writes are spread.
const KEYS: u32 = 1_000_000;
/// The maximum number of commands in flight per session. A higher concurrency uses more connections.
const IN_FLIGHT_MAX: u32 = client::limits::IN_FLIGHT_MAX as u32;

/// Returns the number of connections that the plan's concurrency can use.
pub fn connections(plan: Plan) -> u32 {
    let needed = plan.in_flight.div_ceil(IN_FLIGHT_MAX);
    plan.connections.min(plan.in_flight).max(needed)
}

/// Sends batches until the load is stopped. Returns the latencies of those that completed while `measured` was set.
/// `rate` limits the commands per second of all connections together.
pub async fn send_batches(sender: Sender, plan: Plan, rate: Option<u32>, measured: Arc<AtomicBool>) -> Histogram {
    let connections = connections(plan);
    // If the commands cannot be divided evenly, each of the first connections gets one more.
    let in_flight = plan.in_flight / connections + u32::from((sender.number as u32) < plan.in_flight % connections);
    let batch = plan.batch.min(in_flight);
    let mut random = Random::of(sender.number);
    let mut payloads = || -> Vec<Bytes> { (0..batch).map(|_| payload(&mut random, plan.bytes as usize)).collect() };
    let mut latencies = Histogram::default();
    let interval = rate.map(|rate| Duration::from_secs(1) * connections * batch / rate);
    let mut due = sender.environment.clock.now();
    // A pause is not made up for, because the burst would exceed the rate.
    let mut next_start = || {
        let interval = interval?;
        due = (due + interval).max(sender.environment.clock.now());
        Some(due)
    };
    let mut batches = FuturesUnordered::new();
    for _ in 0..in_flight / batch {
        batches.push(send_batch(&sender, payloads(), next_start()));
    }
    while let Some((started, succeeded, failed)) = batches.next().await {
        let now = sender.environment.clock.now();
        let measured = measured.load(Ordering::Relaxed);
        for _ in 0..succeeded {
            sender.record_acknowledgement(now);
            if measured {
                latencies.record(now - started);
            }
        }
        sender.record_failures(failed);
        if !sender.is_stopped() {
            batches.push(send_batch(&sender, payloads(), next_start()));
        }
    }
    latencies
}

/// Sends one batch. Returns its start time, and the numbers of acknowledged and failed commands.
async fn send_batch(sender: &Sender, payloads: Vec<Bytes>, start: Option<Instant>) -> (Instant, u64, u64) {
    if let Some(start) = start {
        sender.environment.clock.sleep_until(start).await;
    }
    let started = sender.environment.clock.now();
    let submit = |payload| sender.client.submit("bench", "put", 1, payload);
    let results = futures::future::join_all(payloads.into_iter().map(submit)).await;
    let failed = results.iter().filter(|result| result.is_err()).count() as u64;
    (started, results.len() as u64 - failed, failed)
}

/// Returns a payload that consists of a random key and padding.
fn payload(random: &mut Random, bytes: usize) -> Bytes {
    let mut payload = BytesMut::with_capacity(bytes);
    payload.put_slice(format!("{:016x}", random.below(KEYS)).as_bytes());
    payload.resize(bytes, b'.');
    payload.freeze()
}

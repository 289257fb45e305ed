//! A load generator that keeps a fixed number of commands in flight.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::{BufMut, Bytes, BytesMut};
use client::Client;
use environment::channel::oneshot;
use environment::{Environment, Instant};
use futures::StreamExt;
use futures::stream::FuturesUnordered;

use super::{Histogram, Plan};
use crate::cli::connection::client_at;
use crate::commands::demo::acknowledgements::Acknowledgements;
use crate::commands::demo::load::Random;

/// The number of keys over which the writes are spread.
const KEYS: u32 = 1_000_000;
/// The maximum number of commands in flight per session. A higher concurrency uses more connections.
const IN_FLIGHT_MAX: u32 = client::limits::IN_FLIGHT_MAX as u32;

/// A running load generator.
pub struct Load {
    clients: Vec<Arc<Client>>,
    ends: Vec<oneshot::Receiver<Histogram>>,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    stop: AtomicBool,
    measured: AtomicBool,
    errors: AtomicU64,
    acknowledged: Arc<Acknowledgements>,
}

/// Cumulative error and retry counts.
#[derive(Debug, Clone, Copy)]
pub struct Counts {
    /// The number of commands that failed.
    pub errors: u64,
    /// The number of automatic retries by the clients.
    pub retried: u64,
}

impl Load {
    /// Starts the clients.
    pub fn start(plan: &Plan, addresses: &[String], environment: &Environment) -> anyhow::Result<Load> {
        let shared = Arc::new(Shared::default());
        let mut load = Load {
            clients: Vec::new(),
            ends: Vec::new(),
            shared: shared.clone(),
        };
        let connections = plan
            .connections
            .min(plan.in_flight)
            .max(plan.in_flight.div_ceil(IN_FLIGHT_MAX));
        for number in 0..connections {
            let client = Arc::new(client_at(addresses, environment)?);
            let (done, end) = oneshot::channel();
            // If the commands cannot be divided evenly, each of the first connections gets one more.
            let in_flight = plan.in_flight / connections + u32::from(number < plan.in_flight % connections);
            let sender = Sender {
                client: client.clone(),
                shared: shared.clone(),
                environment: environment.clone(),
                batch: plan.batch.min(in_flight),
                bytes: plan.bytes as usize,
                random: Random::of(number as usize),
            };
            environment.spawn("bench", async move {
                let _ = done.send(sender.run(in_flight).await);
            });
            load.clients.push(client);
            load.ends.push(end);
        }
        Ok(load)
    }

    /// Enables or disables the recording of latencies.
    pub fn measure(&self, measured: bool) {
        self.shared.measured.store(measured, Ordering::Relaxed);
    }

    /// Returns the error and retry counts so far.
    pub fn counts(&self) -> Counts {
        Counts {
            errors: self.shared.errors.load(Ordering::Relaxed),
            retried: self.clients.iter().map(|client| client.counts().retries).sum(),
        }
    }

    /// Stops sending, waits for the commands in flight, and returns the acknowledgement times and latencies.
    pub async fn stop(self) -> (Arc<Acknowledgements>, Histogram) {
        self.shared.stop.store(true, Ordering::Relaxed);
        let mut latencies = Histogram::default();
        for end in self.ends {
            if let Ok(theirs) = end.await {
                latencies.add(&theirs);
            }
        }
        (self.shared.acknowledged.clone(), latencies)
    }
}

struct Sender {
    client: Arc<Client>,
    shared: Arc<Shared>,
    environment: Environment,
    batch: u32,
    bytes: usize,
    random: Random,
}

impl Sender {
    async fn run(mut self, in_flight: u32) -> Histogram {
        let mut latencies = Histogram::default();
        let mut batches = FuturesUnordered::new();
        for _ in 0..in_flight / self.batch {
            batches.push(self.send_batch());
        }
        while let Some((started, succeeded, failed)) = batches.next().await {
            let now = self.environment.clock.now();
            let measured = self.shared.measured.load(Ordering::Relaxed);
            for _ in 0..succeeded {
                self.shared.acknowledged.record(now);
                if measured {
                    latencies.record(now - started);
                }
            }
            self.shared.errors.fetch_add(failed, Ordering::Relaxed);
            if !self.shared.stop.load(Ordering::Relaxed) {
                batches.push(self.send_batch());
            }
        }
        latencies
    }

    /// Sends one batch. Returns its start time, and the numbers of acknowledged and failed commands.
    fn send_batch(&mut self) -> impl Future<Output = (Instant, u64, u64)> + use<> {
        let payloads: Vec<Bytes> = (0..self.batch).map(|_| self.payload()).collect();
        let (client, clock) = (self.client.clone(), self.environment.clock.clone());
        async move {
            let started = clock.now();
            let sent = payloads
                .into_iter()
                .map(|payload| client.submit("bench", "put", 1, payload));
            let results = futures::future::join_all(sent).await;
            let failed = results.iter().filter(|result| result.is_err()).count() as u64;
            (started, results.len() as u64 - failed, failed)
        }
    }

    /// Returns a payload that consists of a random key and padding.
    fn payload(&mut self) -> Bytes {
        let mut payload = BytesMut::with_capacity(self.bytes);
        payload.put_slice(format!("{:016x}", self.random.below(KEYS)).as_bytes());
        payload.resize(self.bytes, b'.');
        payload.freeze()
    }
}

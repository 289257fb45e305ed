//! A load generator: clients that send commands until they are stopped, and measurements of what they observed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use client::Client;
use client::wire::{CommandOutcome, CommandReply};
use environment::channel::oneshot;
use environment::{Environment, Instant};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use serde::Serialize;

use super::acknowledgements::{Acknowledgements, Window};
use crate::cli::connection::client_at;
use crate::cli::output::per_second;

/// The outcome of a command, as seen by its client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// The command was applied.
    Acknowledged {
        /// Index of the entry that applied the command.
        index: u64,
    },
    /// The application refused the command.
    Refused,
    /// The client returned an error.
    Failed {
        /// Whether the command may have been applied nevertheless.
        unknown: bool,
    },
}

impl End {
    pub fn of(result: &Result<CommandReply, client::Error>) -> End {
        match result {
            Ok(reply) => match reply.outcome {
                CommandOutcome::Applied => End::Acknowledged { index: reply.index },
                CommandOutcome::Refused => End::Refused,
            },
            Err(error) => End::Failed {
                unknown: error.is_outcome_unknown(),
            },
        }
    }
}

/// A running load. Each client returns a `T` when it stops.
pub struct Load<T> {
    environment: Environment,
    clients: Vec<Client>,
    ends: Vec<oneshot::Receiver<T>>,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    stop: AtomicBool,
    failed: AtomicU64,
    acknowledged: Acknowledgements,
}

/// A point in time, with the clients' cumulative counts at that time.
#[derive(Debug, Clone, Copy)]
pub struct Mark {
    pub at: Instant,
    /// Number of errors returned to callers.
    failed: u64,
    /// Number of automatic retries.
    pub retried: u64,
}

/// The period between two marks.
#[derive(Debug, Clone, Copy)]
pub struct Phase {
    pub from: Mark,
    pub to: Mark,
}

impl Phase {
    pub fn between(from: Mark, to: Mark) -> Phase {
        Phase { from, to }
    }

    pub fn length(self) -> Duration {
        self.to.at - self.from.at
    }

    fn window(self) -> Window {
        let (from, to) = (self.from.at, self.to.at);
        Window { from, to }
    }
}

/// The disruption that the clients observed during a phase.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Impact {
    /// Longest interval without an acknowledgement, in milliseconds, rounded to one decimal place.
    pub gap_ms: f64,
    /// Number of errors returned to callers.
    pub failed: u64,
    /// Number of automatic retries by the clients.
    pub retried: u64,
}

/// The results of a load that has stopped.
pub struct Sent<T> {
    pub by_client: Vec<T>,
    shared: Arc<Shared>,
}

impl<T> Sent<T> {
    /// Returns the number of acknowledgements in a phase.
    pub fn acknowledged(&self, phase: Phase) -> u64 {
        self.shared.acknowledged.count_in(phase.window()) as u64
    }

    /// Returns the rate of acknowledgements in a phase.
    pub fn per_second(&self, phase: Phase) -> u64 {
        per_second(self.acknowledged(phase), phase.length())
    }

    pub fn impact(&self, phase: Phase) -> Impact {
        let gap = self.shared.acknowledged.longest_gap(phase.window());
        Impact {
            gap_ms: (gap.as_secs_f64() * 10_000.0).round() / 10.0,
            failed: phase.to.failed - phase.from.failed,
            retried: phase.to.retried - phase.from.retried,
        }
    }
}

impl<T: Default + Send + 'static> Load<T> {
    /// Starts `count` clients, each with its own session and connection. `run` must finish once its sender is stopped.
    pub fn start<F: Future<Output = T> + Send + 'static>(
        count: usize,
        addresses: &[String],
        environment: &Environment,
        run: impl Fn(Sender) -> F,
    ) -> anyhow::Result<Load<T>> {
        let mut load = Load {
            environment: environment.clone(),
            clients: Vec::new(),
            ends: Vec::new(),
            shared: Arc::default(),
        };
        for number in 0..count {
            let client = client_at(addresses, environment)?;
            let (done, end) = oneshot::channel();
            let running = run(Sender {
                number,
                client: client.clone(),
                environment: environment.clone(),
                shared: load.shared.clone(),
            });
            environment.spawn("commands", async move {
                let _ = done.send(running.await);
            });
            load.clients.push(client);
            load.ends.push(end);
        }
        Ok(load)
    }

    /// Returns a mark for the current time.
    pub fn mark(&self) -> Mark {
        Mark {
            at: self.environment.clock.now(),
            failed: self.shared.failed.load(Ordering::Relaxed),
            retried: self.clients.iter().map(|client| client.counts().retries).sum(),
        }
    }

    /// Returns the phase from `from` until now.
    pub fn since(&self, from: Mark) -> Phase {
        Phase::between(from, self.mark())
    }

    /// Stops the load after each client has finished its commands in flight.
    pub async fn stop(self) -> Sent<T> {
        self.shared.stop.store(true, Ordering::Relaxed);
        let mut by_client = Vec::with_capacity(self.ends.len());
        for end in self.ends {
            by_client.push(end.await.unwrap_or_default());
        }
        Sent {
            by_client,
            shared: self.shared,
        }
    }
}

/// One client of a load.
pub struct Sender {
    /// The client's position in the load, counted from 0.
    pub number: usize,
    pub client: Client,
    pub environment: Environment,
    shared: Arc<Shared>,
}

impl Sender {
    pub fn is_stopped(&self) -> bool {
        self.shared.stop.load(Ordering::Relaxed)
    }

    pub fn record_acknowledgement(&self, now: Instant) {
        self.shared.acknowledged.record(now);
    }

    pub fn record_failures(&self, count: u64) {
        self.shared.failed.fetch_add(count, Ordering::Relaxed);
    }

    /// Sends one command with a JSON payload, and records its outcome.
    pub async fn send(&self, application: &str, command: &str, payload: &impl Serialize) -> End {
        let Ok(payload) = serde_json::to_vec(payload) else {
            return End::Failed { unknown: false };
        };
        let result = self.client.submit(application, command, 1, payload).await;
        match result {
            Ok(_) => self.record_acknowledgement(self.environment.clock.now()),
            Err(_) => self.record_failures(1),
        }
        End::of(&result)
    }
}

/// A non-cryptographic pseudorandom number generator.
pub struct Random(SmallRng);

impl Random {
    /// Returns a generator with a distinct seed for each client.
    pub fn of(client: usize) -> Random {
        Random(SmallRng::seed_from_u64(client as u64))
    }

    /// Returns a number less than `limit`.
    pub fn below(&mut self, limit: u32) -> u32 {
        self.0.random_range(0..limit.max(1))
    }
}

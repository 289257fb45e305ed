//! A load generator: clients that each send one command at a time until they are stopped.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use client::Client;
use client::wire::CommandOutcome;
use environment::Environment;
use environment::channel::oneshot;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::acknowledgements::Acknowledgements;
use crate::cli::connection::client_at;

/// A generator of the commands that one client sends.
pub trait Script: Send + 'static {
    /// The record that is retained for each command.
    type Sent: Send + 'static;
    /// The application that receives the commands.
    const APPLICATION: &'static str;

    /// Generates the command with the given number.
    fn next(&mut self, number: usize) -> NextCommand<Self::Sent>;

    /// Stores a command's outcome in its record.
    fn record_outcome(sent: &mut Self::Sent, end: End);
}

/// A command to send.
pub struct NextCommand<S> {
    /// The record to retain for the command.
    pub sent: S,
    /// The command's name.
    pub command: &'static str,
    /// The serialized payload.
    pub payload: serde_json::Result<Vec<u8>>,
}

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

/// A running load.
pub struct Load<S: Script> {
    clients: Vec<Arc<Client>>,
    ends: Vec<oneshot::Receiver<Vec<S::Sent>>>,
    shared: Arc<Shared>,
}

struct Shared {
    stop: AtomicBool,
    failed: AtomicU64,
    acknowledged: Acknowledgements,
}

/// Cumulative counts of client errors and automatic retries.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Number of errors returned to callers.
    pub failed: u64,
    /// Number of automatic retries.
    pub retried: u64,
}

/// The commands that a load sent, and the times of their acknowledgements.
pub struct Sent<T> {
    /// Each client's commands, in the order sent.
    pub by_client: Vec<Vec<T>>,
    shared: Arc<Shared>,
}

impl<T> Sent<T> {
    /// Returns the times of all acknowledgements.
    pub fn acknowledged(&self) -> &Acknowledgements {
        &self.shared.acknowledged
    }
}

impl<S: Script> Load<S> {
    /// Starts one client per script, each with its own session and connection.
    pub fn start(
        scripts: impl IntoIterator<Item = S>,
        addresses: &[String],
        environment: &Environment,
    ) -> anyhow::Result<Load<S>> {
        let shared = Arc::new(Shared {
            stop: AtomicBool::new(false),
            failed: AtomicU64::new(0),
            acknowledged: Acknowledgements::default(),
        });
        let mut load = Load {
            clients: Vec::new(),
            ends: Vec::new(),
            shared: shared.clone(),
        };
        for script in scripts {
            let client = Arc::new(client_at(addresses, environment)?);
            let (done, end) = oneshot::channel();
            let sender = Sender {
                client: client.clone(),
                shared: shared.clone(),
                environment: environment.clone(),
            };
            environment.spawn("commands", async move {
                let _ = done.send(sender.run(script).await);
            });
            load.clients.push(client);
            load.ends.push(end);
        }
        Ok(load)
    }

    /// Returns the number of errors and retries so far.
    pub fn counts(&self) -> Counts {
        Counts {
            failed: self.shared.failed.load(Ordering::Relaxed),
            retried: self.clients.iter().map(|client| client.counts().retries).sum(),
        }
    }

    /// Stops the load after each client has finished its current command.
    pub async fn stop(self) -> Sent<S::Sent> {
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

struct Sender {
    client: Arc<Client>,
    shared: Arc<Shared>,
    environment: Environment,
}

impl Sender {
    async fn run<S: Script>(self, mut script: S) -> Vec<S::Sent> {
        let mut all = Vec::new();
        while !self.shared.stop.load(Ordering::Relaxed) {
            let NextCommand {
                mut sent,
                command,
                payload,
            } = script.next(all.len());
            let end = match payload {
                Ok(payload) => self.send(S::APPLICATION, command, payload).await,
                Err(_) => End::Failed { unknown: false },
            };
            S::record_outcome(&mut sent, end);
            all.push(sent);
        }
        all
    }

    async fn send(&self, application: &str, command: &str, payload: Vec<u8>) -> End {
        match self.client.submit(application, command, 1, payload).await {
            Ok(reply) => {
                self.shared.acknowledged.record(self.environment.clock.now());
                match reply.outcome {
                    CommandOutcome::Applied => End::Acknowledged { index: reply.index },
                    CommandOutcome::Refused => End::Refused,
                }
            }
            Err(error) => {
                self.shared.failed.fetch_add(1, Ordering::Relaxed);
                End::Failed {
                    unknown: error.is_outcome_unknown(),
                }
            }
        }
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

//! Simulated clients, which use the real client library over simulated sockets to send transfers, register writes and
//! reads.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::wire::{Code, CommandOutcome, CommandReply, Consistency, RowAnswer};
use client::{Admin, Client, Error, Options};
use environment::Environment;
use parking_lot::Mutex;
use serde_json::Value;
use server::samples::ledger::TransferCommand;

use crate::history::{History, Outcome};
use crate::oracles::linearizable::Action;
use crate::world::{Nanos, Rng, World};

/// The number of accounts with which the ledger starts.
pub const ACCOUNTS: u64 = 12;
/// The initial balance of each account, in cents.
pub const BALANCE: i64 = 10_000;
/// The minimum number of registers that clients write and read.
pub const REGISTERS_MIN: u64 = 4;

/// The state that all clients share.
pub struct Shared {
    /// The simulated world, which provides the time.
    pub world: World,
    /// The operations and results that the clients have observed.
    pub history: Mutex<History>,
    /// Tells the clients to stop after their current request.
    pub stop: AtomicBool,
    /// Addresses of the nodes.
    pub addresses: Vec<String>,
    /// The number of registers. It grows with the number of clients, because the cost of the linearizability check is
    /// exponential in the number of overlapping operations.
    pub registers: u64,
}

/// A simulated client.
pub struct Sender {
    shared: Arc<Shared>,
    environment: Environment,
    number: u64,
    rng: Rng,
    client: Client,
    admin: Admin,
    sent: u64,
    /// The maximum pause between two requests.
    pause: Duration,
}

/// Returns the id of the account with the given number.
#[must_use]
pub fn account(number: u64) -> String {
    format!("account-{number:02}")
}

/// Returns the log index that a read of a row reflects, whether or not the row exists.
#[must_use]
pub fn read_index(response: &Result<RowAnswer, Error>) -> Option<u64> {
    match response {
        Ok(response) => Some(response.index),
        Err(Error::Problem(problem)) if problem.code == Code::RowNotFound => problem.index,
        Err(_) => None,
    }
}

impl Sender {
    /// Creates a client that initially knows either all nodes, or the founder and one random node. It knows more than
    /// one because a node may be lost permanently.
    ///
    /// # Errors
    /// Fails if the client options are invalid, which is a bug in the simulator.
    pub fn new(
        shared: &Arc<Shared>,
        environment: Environment,
        number: u64,
        mut rng: Rng,
        pause: Duration,
    ) -> Result<Sender, Error> {
        let known = if rng.flip() {
            shared.addresses.clone()
        } else {
            let picked = rng.pick(&shared.addresses).into_iter();
            let known: BTreeSet<&String> = picked.chain(shared.addresses.first()).collect();
            known.into_iter().cloned().collect()
        };
        let deadline = Duration::from_secs(rng.between(2, 40));
        let options = Options::new(known).named(format!("client-{number}")).deadline(deadline);
        Ok(Sender {
            client: Client::connect(environment.clone(), options.clone())?,
            admin: Admin::new(environment.clone(), options)?,
            shared: shared.clone(),
            environment,
            number,
            rng,
            sent: 0,
            pause,
        })
    }

    /// Sends requests until `stop` is set.
    pub async fn run(mut self) {
        while !self.shared.stop.load(Ordering::Relaxed) {
            let most = u64::try_from(self.pause.as_micros()).unwrap_or(u64::MAX);
            let pause = Duration::from_micros(self.rng.below(most.saturating_add(1)));
            self.environment.sleep(pause).await;
            if self.shared.stop.load(Ordering::Relaxed) {
                return;
            }
            self.sent += 1;
            match self.rng.below(100) {
                0..45 => self.transfer().await,
                45..70 => self.write().await,
                70..94 => self.read().await,
                94.. => self.sum().await,
            }
        }
    }

    fn now(&self) -> Nanos {
        self.shared.world.now()
    }

    async fn transfer(&mut self) {
        let from = self.rng.below(ACCOUNTS);
        let to = (from + 1 + self.rng.below(ACCOUNTS - 1)) % ACCOUNTS;
        let id = format!("t-{}-{}", self.number, self.sent);
        let amount = u32::try_from(self.rng.between(1, 40)).unwrap_or(1);
        let command = TransferCommand {
            id: id.clone(),
            from: account(from),
            to: account(to),
            amount,
        };
        let Ok(payload) = serde_json::to_vec(&command) else {
            return;
        };
        self.set(&id, Outcome::Pending);
        // Some transfers have no session, so they must not be retried once they may have been received.
        let response = match self.rng.below(4) {
            0 => {
                let traced = self.admin.submit_traced("ledger", "transfer", 1, payload).await;
                traced.map(|(reply, _)| reply)
            }
            _ => self.client.submit("ledger", "transfer", 1, payload).await,
        };
        let outcome = self.outcome(response);
        let is_known = matches!(outcome, Outcome::Applied(_) | Outcome::Refused);
        self.set(&id, outcome);
        self.shared.history.lock().acknowledged += u64::from(is_known);
    }

    fn set(&self, id: &str, outcome: Outcome) {
        self.shared.history.lock().transfers.insert(id.to_owned(), outcome);
    }

    fn outcome(&self, response: Result<CommandReply, Error>) -> Outcome {
        let reply = match response {
            Ok(reply) => reply,
            Err(error) => {
                let code = error.code().name().to_owned();
                self.shared.history.lock().command_errors.insert(code);
                return self.failure(&error);
            }
        };
        self.shared.history.lock().record_write(reply.index);
        match reply.outcome {
            CommandOutcome::Applied => Outcome::Applied(reply.index),
            CommandOutcome::Refused => Outcome::Refused,
        }
    }

    fn failure(&self, error: &Error) -> Outcome {
        self.shared.history.lock().error(error.code().name());
        match error {
            Error::Unavailable(_) | Error::Invalid(_) => Outcome::NotDone,
            Error::OutcomeUnknown(_) | Error::Unreadable { .. } => Outcome::Unknown,
            Error::Problem(problem) if problem.code == Code::OutcomeUnknown => Outcome::Unknown,
            Error::Problem(problem) => Outcome::Failed(problem.code.name().to_owned()),
        }
    }

    async fn write(&mut self) {
        let key = self.key();
        // The value is valid JSON, so that it is returned exactly as it was sent.
        let value = format!("\"{}-{}\"", self.number, self.sent);
        let payload = format!("{key}{value}");
        let now = self.now();
        let called = self.shared.history.lock().call(&key, now, Action::Write(value));
        let response = self.client.submit("bench", "put", 1, payload).await;
        let outcome = self.outcome(response);
        let now = self.now();
        let mut history = self.shared.history.lock();
        match outcome {
            Outcome::Applied(_) | Outcome::Refused => {
                history.acknowledged += 1;
                history.complete(&called, now, None);
            }
            Outcome::NotDone | Outcome::Failed(_) => history.discard(&called),
            Outcome::Unknown | Outcome::Pending => {}
        }
    }

    async fn read(&mut self) {
        let key = self.key();
        let now = self.now();
        let called = self.shared.history.lock().call(&key, now, Action::Read(None));
        let floor = self.shared.history.lock().written;
        let response = self
            .admin
            .get_row("bench", "values", &key, Consistency::Linearizable)
            .await;
        if let Some(index) = read_index(&response) {
            self.shared.history.lock().record_read(floor, index);
        }
        let seen = match response {
            Ok(response) => Some(String::from_utf8_lossy(&response.row.document).into_owned()),
            Err(Error::Problem(problem)) if problem.code == Code::RowNotFound => None,
            Err(error) => {
                self.failure(&error);
                return;
            }
        };
        let now = self.now();
        let action = Some(Action::Read(seen));
        self.shared.history.lock().complete(&called, now, action);
    }

    async fn sum(&mut self) {
        let floor = self.shared.history.lock().written;
        let response = self.admin.query("ledger", "total", "", Consistency::Linearizable).await;
        let response = match response {
            Ok(response) => response,
            Err(error) => {
                self.failure(&error);
                return;
            }
        };
        self.shared.history.lock().record_read(floor, response.index);
        let total: Value = serde_json::from_slice(&response.answer).unwrap_or_default();
        let now = self.now();
        let sum = total["balance"].as_i64().unwrap_or(i64::MIN);
        self.shared.history.lock().sums.push((now, sum));
    }

    /// Returns a random register key. It is 16 bytes long, as the `bench` application requires.
    fn key(&mut self) -> String {
        format!("register-{:07}", self.rng.below(self.shared.registers))
    }
}

//! Clients that write and read continuously during the run.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::wire::{Code, CommandOutcome, CommandReply, Consistency};
use client::{Admin, Client, Error, Options};
use environment::Environment;
use futures::future::join_all;
use serde_json::json;
use sim::oracles::linearizable::{Action, Operation};

use sim::world::Rng;

use crate::history::{History, Outcome, Transfer};

/// The number of accounts.
pub const ACCOUNTS: usize = 20;
/// The initial balance of each account. It is large enough that no transfer is refused for insufficient funds.
pub const INITIAL_BALANCE: i64 = 1_000_000;
const PAYERS: usize = 6;
const WRITERS: usize = 4;
/// The number of readers per protocol.
const READERS: usize = 3;
/// The number of writers that share one client, and therefore its session and connection.
const WRITERS_PER_CLIENT: usize = 3;
/// Request deadlines. The first outlasts most faults, which causes retries. The second does not, which causes unknown
/// outcomes.
const DEADLINES: [Duration; 2] = [Duration::from_secs(5), Duration::from_millis(600)];
/// The pause between two requests of one task. It provides enough load without starving the nodes of CPU time.
const PACE: Duration = Duration::from_millis(10);
/// The number of keys that are written concurrently.
const KEYS: usize = 4;
/// The time after which new keys are used, so that each key's history stays short enough to check.
const KEY_LIFETIME: Duration = Duration::from_secs(2);

/// The load generator and the state that its tasks share.
#[derive(Clone)]
pub struct Load {
    pub addresses: Vec<String>,
    pub environment: Environment,
    pub history: Arc<History>,
    pub stopped: Arc<AtomicBool>,
}

pub fn account(number: usize) -> String {
    format!("account-{number:02}")
}

/// Reads a register. The row's document is the register's value as a JSON string.
pub async fn read_register(admin: &Admin, key: &str) -> Result<Option<String>, Error> {
    match admin.get_row("bench", "values", key, Consistency::Linearizable).await {
        Ok(response) => Ok(Some(value_of(&response.row.document))),
        Err(error) if error.code() == Code::RowNotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn value_of(document: &[u8]) -> String {
    // No client writes a document that is not a JSON string, so the fallback value fails the linearizability check.
    serde_json::from_slice(document).unwrap_or_else(|_| format!("{document:?}"))
}

/// The protocol that a reader uses.
enum Reader {
    /// HTTP, against one fixed node. A follower confirms the read with its leader.
    Http(Box<Admin>),
    /// The binary client protocol, against the leader.
    Frames(Client),
}

impl Reader {
    async fn read(&self, key: &str) -> Result<Option<String>, Error> {
        match self {
            Reader::Http(admin) => read_register(admin, key).await,
            Reader::Frames(client) => {
                let (_, document) = client.get("bench", "values", key, Consistency::Linearizable).await?;
                Ok(document.map(|document| value_of(&document)))
            }
        }
    }
}

impl Load {
    /// Opens the accounts.
    pub async fn open_accounts(&self) -> anyhow::Result<()> {
        let client = self.client("opener", Duration::from_secs(30))?;
        for number in 0..ACCOUNTS {
            let open = json!({"id": account(number), "owner": "Ada Lovelace", "balance": INITIAL_BALANCE});
            let reply = client.submit("ledger", "open", 1, open.to_string()).await?;
            anyhow::ensure!(reply.outcome == CommandOutcome::Applied, "{reply:?}");
        }
        Ok(())
    }

    /// Runs until the stop flag is set and all outstanding requests have completed.
    pub async fn run(&self, rng: &mut Rng) -> anyhow::Result<()> {
        let (mut payers, mut writers, mut readers) = (Vec::new(), Vec::new(), Vec::new());
        let mut client = self.client("0", DEADLINES[0])?;
        for number in 0..PAYERS + WRITERS {
            if number % WRITERS_PER_CLIENT == 0 {
                let deadline = DEADLINES[number / WRITERS_PER_CLIENT % DEADLINES.len()];
                client = self.client(&number.to_string(), deadline)?;
            }
            if number < PAYERS {
                payers.push(self.pay(number, client.clone(), rng.fork()))
            } else {
                writers.push(self.write(number, client.clone(), rng.fork()))
            }
        }
        for number in 0..READERS {
            let options = Options::new(self.addresses.clone()).deadline(DEADLINES[0]);
            let admin = Admin::new(self.environment.clone(), options)?;
            let admin = admin.at(self.addresses[number % self.addresses.len()].clone())?;
            readers.push(self.read(Reader::Http(Box::new(admin)), rng.fork()));
            let client = self.client(&format!("reader {number}"), DEADLINES[number % DEADLINES.len()])?;
            readers.push(self.read(Reader::Frames(client), rng.fork()));
        }
        futures::join!(join_all(payers), join_all(writers), join_all(readers));
        Ok(())
    }

    fn client(&self, name: &str, deadline: Duration) -> Result<Client, Error> {
        let options = Options::new(self.addresses.clone()).named(name).deadline(deadline);
        Client::connect(self.environment.clone(), options)
    }

    /// Returns the current time in microseconds.
    pub fn now(&self) -> u64 {
        u64::try_from(self.environment.clock.now().0.as_micros()).unwrap_or(u64::MAX)
    }

    async fn should_continue(&self) -> bool {
        self.environment.sleep(PACE).await;
        !self.stopped.load(Ordering::Relaxed)
    }

    async fn pay(&self, payer: usize, client: Client, mut rng: Rng) {
        let mut number = 0;
        while self.should_continue().await {
            number += 1;
            let from = rng.index(ACCOUNTS);
            let to = (from + 1 + rng.index(ACCOUNTS - 1)) % ACCOUNTS;
            let mut transfer = Transfer {
                id: format!("{payer}-{number}"),
                from: account(from),
                to: account(to),
                amount: 1 + i64::try_from(rng.index(100)).unwrap_or(0),
                called: self.now(),
                returned: 0,
                outcome: Outcome::Unknown(String::new()),
            };
            let Transfer {
                id, from, to, amount, ..
            } = &transfer;
            let payload = json!({"id": id, "from": from, "to": to, "amount": amount});
            let result = client.submit("ledger", "transfer", 1, payload.to_string()).await;
            if let Err(error) = &result {
                self.history.failed("transfer", error);
            }
            transfer.returned = self.now();
            transfer.outcome = outcome_of(result);
            self.history.transfers.lock().push(transfer);
        }
    }

    /// Returns one of the keys that are currently in use. Keys are 16 bytes long, as the application requires.
    fn key(&self, rng: &mut Rng) -> String {
        let round = self.environment.clock.now().0.as_millis() / KEY_LIFETIME.as_millis();
        format!("{round:08}-{:07}", rng.index(KEYS))
    }

    async fn write(&self, writer: usize, client: Client, mut rng: Rng) {
        let mut number = 0;
        while self.should_continue().await {
            number += 1;
            let key = self.key(&mut rng);
            let value = format!("{writer}-{number}");
            let called = self.now();
            let payload = format!("{key}{}", json!(value));
            let result = client.submit("bench", "put", 1, payload).await;
            if let Err(error) = &result {
                self.history.failed("write", error);
            }
            let returned = match result {
                Ok(reply) if reply.outcome == CommandOutcome::Applied => Some(self.now()),
                Err(error) if may_have_applied(&error) => None,
                // The write was not applied. If a reader sees its value anyway, the linearizability check fails.
                Ok(_) | Err(_) => continue,
            };
            let operation = Operation {
                called,
                returned,
                action: Action::Write(value),
            };
            self.history.operation(&key, operation);
        }
    }

    async fn read(&self, reader: Reader, mut rng: Rng) {
        while self.should_continue().await {
            let key = self.key(&mut rng);
            let called = self.now();
            match reader.read(&key).await {
                Ok(seen) => {
                    let operation = Operation {
                        called,
                        returned: Some(self.now()),
                        action: Action::Read(seen),
                    };
                    self.history.operation(&key, operation);
                }
                // A failed read does not constrain the history.
                Err(error) => self.history.failed("read", &error),
            }
        }
    }
}

fn may_have_applied(error: &Error) -> bool {
    match error {
        Error::OutcomeUnknown(_) | Error::Unreadable { .. } => true,
        Error::Problem(_) => error.is_outcome_unknown(),
        Error::Unavailable(_) | Error::Invalid(_) => false,
    }
}

fn outcome_of(result: Result<CommandReply, Error>) -> Outcome {
    match result {
        Ok(reply) if reply.outcome == CommandOutcome::Applied => match serde_json::from_slice(&reply.reply) {
            Ok(balances) => Outcome::Acknowledged(balances),
            Err(error) => Outcome::NotApplied(format!("applied with the reply {:?}: {error}", reply.reply)),
        },
        Ok(reply) => Outcome::NotApplied(String::from_utf8_lossy(&reply.reply).into_owned()),
        Err(error) if may_have_applied(&error) => Outcome::Unknown(error.to_string()),
        Err(error) => Outcome::NotApplied(error.to_string()),
    }
}

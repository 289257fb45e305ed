//! The history of client requests and their results.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use sim::oracles::linearizable::Operation;

/// The outcome of a command, as its client observed it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    Acknowledged(Balances),
    /// The command was refused, or is known not to have been applied.
    NotApplied(String),
    Unknown(String),
}

/// The reply to a transfer: both balances after it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Deserialize)]
pub struct Balances {
    pub from: i64,
    pub to: i64,
}

/// One transfer. Times are in microseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transfer {
    pub id: String,
    pub from: String,
    pub to: String,
    pub amount: i64,
    pub called: u64,
    pub returned: u64,
    pub outcome: Outcome,
}

/// The history of all clients.
#[derive(Debug, Default)]
pub struct History {
    pub transfers: Mutex<Vec<Transfer>>,
    /// The operations on each register, by key.
    pub registers: Mutex<BTreeMap<String, Vec<Operation>>>,
    /// The number of failed commands and reads, by cause.
    pub failures: Mutex<BTreeMap<String, u64>>,
}

impl History {
    pub fn operation(&self, key: &str, operation: Operation) {
        let mut registers = self.registers.lock();
        registers.entry(key.to_owned()).or_default().push(operation);
    }

    pub fn failed(&self, what: &str, error: &client::Error) {
        let kind = format!("{what}: {}", error.code());
        *self.failures.lock().entry(kind).or_default() += 1;
    }
}

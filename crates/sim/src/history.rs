//! The history of the clients' requests and responses, in simulated time.

use std::collections::{BTreeMap, BTreeSet};

use crate::oracles::linearizable::{Action, Operation};
use crate::world::Nanos;

/// The outcome of a transfer, as far as the client that sent it knows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// No response has arrived yet.
    Pending,
    /// The transfer was applied at the given index.
    Applied(u64),
    /// The application refused the transfer, so it had no effect.
    Refused,
    /// The cluster reported that the transfer failed, so it had no effect.
    Failed(String),
    /// The transfer was definitely not applied.
    NotDone,
    /// The transfer may have been applied, at most once.
    Unknown,
}

/// The observations of all clients.
#[derive(Debug, Default)]
pub struct History {
    /// Transfers, by id.
    pub transfers: BTreeMap<String, Outcome>,
    /// Operations on registers, by key.
    pub registers: BTreeMap<String, Vec<Operation>>,
    /// The sums of all balances that linearizable queries returned, each with its time.
    pub sums: Vec<(Nanos, i64)>,
    /// The number of acknowledged commands.
    pub acknowledged: u64,
    /// The highest log index of an acknowledged command.
    pub written: u64,
    /// A description of a read that missed an acknowledged command. It is stored until the run reports it.
    pub stale_read: Option<String>,
    /// The number of failed requests, by error code.
    pub errors: BTreeMap<String, u64>,
    /// The error codes of failed commands, which `errors` also counts.
    pub command_errors: BTreeSet<String>,
}

/// A handle to a recorded operation on a register.
#[derive(Debug, Clone)]
pub struct OperationHandle {
    key: String,
    at: usize,
}

impl History {
    /// Records the start of an operation on a register.
    pub fn call(&mut self, key: &str, now: Nanos, action: Action) -> OperationHandle {
        let operations = self.registers.entry(key.to_owned()).or_default();
        operations.push(Operation {
            called: now,
            returned: None,
            action,
        });
        OperationHandle {
            key: key.to_owned(),
            at: operations.len() - 1,
        }
    }

    /// Records the response to an operation. For a read, `action` contains the value that was read.
    pub fn complete(&mut self, called: &OperationHandle, now: Nanos, action: Option<Action>) {
        let operations = self.registers.get_mut(&called.key);
        if let Some(operation) = operations.and_then(|all| all.get_mut(called.at)) {
            operation.returned = Some(now);
            operation.action = action.unwrap_or(operation.action.clone());
        }
    }

    /// Marks an operation as definitely not applied, by turning it into a read without a response.
    pub fn discard(&mut self, called: &OperationHandle) {
        let operations = self.registers.get_mut(&called.key);
        if let Some(operation) = operations.and_then(|all| all.get_mut(called.at)) {
            operation.action = Action::Read(None);
        }
    }

    /// Records the log index of an acknowledged command.
    pub fn record_write(&mut self, index: u64) {
        self.written = self.written.max(index);
    }

    /// Records the index of a linearizable read. `floor` is the value of [`History::written`] when the read began.
    pub fn record_read(&mut self, floor: u64, index: u64) {
        if index < floor {
            let what = format!("a read returned index {index}, but entry {floor} was acknowledged before it began");
            self.stale_read.get_or_insert(what);
        }
    }

    /// Records a failed request.
    pub fn error(&mut self, what: &str) {
        *self.errors.entry(what.to_owned()).or_default() += 1;
    }
}

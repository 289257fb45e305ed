//! The values that each version must read. The model uses neither the application's conversions nor remainders.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// A write to one ticket. Every operation except `Delete` creates the ticket if it does not exist.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(in crate::workloads) enum Operation {
    Delete,
    /// Changes the field that all versions share.
    Increment,
    /// Changes the field that only the active version has.
    SetDetail(u64),
    SetState(State),
    /// Makes the ticket expire after this many milliseconds of log time.
    ExpireAfter(u64),
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::workloads) enum State {
    #[default]
    Open,
    /// A value that only the active version has. Other versions read it as `Open`.
    Held,
    Closed,
}

impl State {
    pub fn name(self, version: u16) -> String {
        match self {
            State::Open => "open".to_owned(),
            State::Held => format!("held{version}"),
            State::Closed => "closed".to_owned(),
        }
    }
}

pub(super) fn detail_field(version: u16) -> String {
    format!("detail{version}")
}

#[derive(Default, Serialize, Deserialize)]
struct Ticket {
    count: u64,
    is_closed: bool,
    expires_at_ms: Option<u64>,
    /// The versions that read the state as `Held`.
    held_in: BTreeSet<u16>,
    /// The last detail that each version wrote.
    details: BTreeMap<u16, u64>,
}

impl Ticket {
    fn set_state(&mut self, version: u16, state: State) {
        self.is_closed = state == State::Closed;
        match state {
            State::Open => {
                self.held_in.remove(&version);
            }
            State::Held => {
                self.held_in.insert(version);
            }
            // Every version sees this write, so their values must not return if the ticket is opened again.
            State::Closed => self.held_in.clear(),
        }
    }

    fn document(&self, version: u16) -> Value {
        let state = if self.is_closed {
            State::Closed
        } else if self.held_in.contains(&version) {
            State::Held
        } else {
            State::Open
        };
        let detail = self.details.get(&version).copied().unwrap_or(0);
        json!({"count": self.count, "state": state.name(version), detail_field(version): detail})
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Model {
    tickets: BTreeMap<String, Ticket>,
}

impl Model {
    pub fn remove_expired(&mut self, now_ms: u64) {
        self.tickets
            .retain(|_, it| it.expires_at_ms.is_none_or(|at| at > now_ms));
    }

    pub fn apply(&mut self, version: u16, now_ms: u64, key: &str, operation: Operation) {
        let mut ticket = self.tickets.remove(key).unwrap_or_default();
        // Writing a row removes its expiry time.
        ticket.expires_at_ms = None;
        match operation {
            Operation::Delete => return,
            Operation::Increment => ticket.count += 1,
            Operation::SetDetail(detail) => {
                ticket.details.insert(version, detail);
            }
            Operation::SetState(state) => ticket.set_state(version, state),
            Operation::ExpireAfter(ms) => ticket.expires_at_ms = Some(now_ms + ms),
        }
        self.tickets.insert(key.to_owned(), ticket);
    }

    /// Returns the documents that `version` must read, by key.
    pub fn rows(&self, version: u16) -> BTreeMap<String, Value> {
        let tickets = self.tickets.iter();
        tickets.map(|(key, it)| (key.clone(), it.document(version))).collect()
    }
}

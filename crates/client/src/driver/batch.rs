//! Batches of commands that a caller awaits as a whole, with one deadline and one wakeup. The cluster sees separate
//! requests: each command has its own ticket and sequence number, and is retried independently.

use environment::Instant;
use environment::channel::oneshot;

use super::pending::{Response, Ticket};
use crate::in_flight::Permits;
use crate::wire::frames::{IdempotencyKey, SubmitRef};
use crate::{Command, Error};

/// A non-empty batch, as a caller sends it to the driver.
pub(crate) struct NewBatch {
    pub(crate) application: String,
    pub(crate) commands: Vec<Command>,
    pub(crate) deadline: Instant,
    /// One permit per command.
    pub(crate) permits: Permits,
    pub(crate) responder: oneshot::Sender<Vec<BatchOutcome>>,
}

/// The outcome of one command of a batch. `None` if no outcome was reported.
pub(crate) type BatchOutcome = Option<Result<Response, Error>>;

/// A batch with unfinished commands. Invariant: its commands have consecutive tickets, starting at `first`.
pub(super) struct Batch {
    request: NewBatch,
    first: Ticket,
    outcomes: Vec<BatchOutcome>,
    unfinished: usize,
}

impl Batch {
    pub(super) fn new(request: NewBatch, first: Ticket) -> Self {
        let count = request.commands.len();
        Batch {
            first,
            outcomes: (0..count).map(|_| None).collect(),
            unfinished: count,
            request,
        }
    }

    pub(super) fn deadline(&self) -> Instant {
        self.request.deadline
    }

    pub(super) fn tickets(&self) -> std::ops::Range<Ticket> {
        self.first..self.first + self.outcomes.len() as u64
    }

    /// Returns the request for the command with this ticket, using the given idempotency key.
    pub(super) fn submit(&self, ticket: Ticket, idempotency_key: Option<IdempotencyKey>) -> Option<SubmitRef<'_>> {
        let command = self.request.commands.get(self.position(ticket)?)?;
        Some(SubmitRef {
            claim: idempotency_key,
            application: &self.request.application,
            command: &command.name,
            version: command.version,
            payload: &command.payload,
        })
    }

    /// Records the result of one command. Returns `true` if the whole batch has finished.
    pub(super) fn finish(&mut self, ticket: Ticket, result: Result<Response, Error>) -> bool {
        let outcome = self.position(ticket).and_then(|at| self.outcomes.get_mut(at));
        if let Some(outcome @ None) = outcome {
            *outcome = Some(result);
            self.unfinished -= 1;
        }
        self.unfinished == 0
    }

    /// Releases the batch's permits and wakes the caller.
    pub(super) fn complete(self) {
        drop(self.request.permits);
        // The caller may have dropped its future.
        let _ = self.request.responder.send(self.outcomes);
    }

    fn position(&self, ticket: Ticket) -> Option<usize> {
        usize::try_from(ticket.checked_sub(self.first)?).ok()
    }
}

use environment::Instant;
use environment::channel::oneshot;

use super::batch::NewBatch;
use super::link::LinkId;
use super::sessions::Slot;
use crate::Error;
use crate::in_flight::Permits;
use crate::wire::frames::{FromClient, Get, Reply, Row, Submit};

/// The id of a request, which is also its correlation id. A client never reuses one.
pub(super) type Ticket = u64;

/// An operation that a caller requests from the driver.
#[derive(Debug)]
pub(crate) enum Operation {
    /// Submits a command in the client's own session.
    Submit(Submit),
    /// Submits a command with the idempotency key that it already has, if any.
    Forward(Submit),
    /// Opens a session for the caller.
    OpenSession,
    /// Reads a row.
    Get(Get),
}

impl Operation {
    /// Returns the size of the payload.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Operation::Submit(submit) | Operation::Forward(submit) => submit.payload.len(),
            Operation::OpenSession | Operation::Get(_) => 0,
        }
    }
}

/// A message from a caller to the driver.
pub(crate) enum Call {
    /// One request.
    One(NewRequest),
    /// A batch of commands that one caller awaits as a whole.
    Batch(NewBatch),
}

/// A single request, as a caller sends it to the driver.
pub(crate) struct NewRequest {
    pub(crate) operation: Operation,
    pub(crate) deadline: Instant,
    pub(crate) permits: Permits,
    pub(crate) responder: oneshot::Sender<Done>,
}

/// The result of a finished request.
#[derive(Debug)]
pub(crate) struct Done {
    pub(crate) result: Result<Response, Error>,
    pub(crate) attempts: u32,
    /// Whether an attempt ended without a response that reveals its outcome.
    pub(crate) in_doubt: bool,
}

impl Done {
    /// Returns the result of a request that was never sent.
    pub(crate) fn unsent(error: Error) -> Done {
        Done {
            result: Err(error),
            attempts: 0,
            in_doubt: false,
        }
    }
}

/// The successful response to a request.
#[derive(Debug)]
pub(crate) enum Response {
    Reply(Reply),
    Session(u64),
    Row(Row),
}

/// The kind of a pending request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A caller's command in the client's own session.
    Own,
    /// A caller's command with its own idempotency key, or without any.
    Forwarded,
    /// A request that opens a session for a caller.
    SessionForCaller,
    /// A request that opens the client's own session.
    SessionForClient,
    /// A caller's read.
    Read,
}

/// An unfinished request.
pub(super) struct Pending {
    pub(super) kind: Kind,
    /// The frame to send. `None` for a command of a batch, which stores its own commands.
    pub(super) frame: Option<Box<FromClient>>,
    pub(super) caller: Option<Caller>,
    /// The request's session and sequence number, once they are assigned.
    pub(super) slot: Option<Slot>,
    /// The connection on which the request awaits its response.
    pub(super) link: Option<LinkId>,
    /// The time until which the request is backing off.
    pub(super) delayed: Option<Instant>,
    /// Whether an attempt ended without a response that reveals its outcome.
    pub(super) in_doubt: bool,
    pub(super) attempts: u32,
    pub(super) backoffs: u32,
}

/// The caller that awaits a request.
pub(super) enum Caller {
    /// A caller that awaits only this request.
    Single {
        deadline: Instant,
        responder: oneshot::Sender<Done>,
        /// Released when the request finishes.
        _permits: Permits,
    },
    /// The caller of the batch that begins with this ticket.
    Batch(Ticket),
}

impl Pending {
    pub(super) fn new(request: NewRequest) -> Self {
        let (kind, frame) = match request.operation {
            Operation::Submit(submit) => (Kind::Own, FromClient::Submit(submit)),
            Operation::Forward(submit) => (Kind::Forwarded, FromClient::Submit(submit)),
            Operation::OpenSession => (Kind::SessionForCaller, FromClient::OpenSession),
            Operation::Get(get) => (Kind::Read, FromClient::Get(get)),
        };
        let caller = Caller::Single {
            deadline: request.deadline,
            responder: request.responder,
            _permits: request.permits,
        };
        Pending {
            caller: Some(caller),
            ..Pending::bare(kind, Some(Box::new(frame)))
        }
    }

    /// Creates a command of the batch that begins with ticket `first`. `slot` is its sequence number, if it already has
    /// one.
    pub(super) fn in_batch(first: Ticket, slot: Option<Slot>) -> Self {
        Pending {
            slot,
            caller: Some(Caller::Batch(first)),
            ..Pending::bare(Kind::Own, None)
        }
    }

    pub(super) fn open_own_session() -> Self {
        Pending::bare(Kind::SessionForClient, Some(Box::new(FromClient::OpenSession)))
    }

    fn bare(kind: Kind, frame: Option<Box<FromClient>>) -> Self {
        Pending {
            kind,
            frame,
            caller: None,
            slot: None,
            link: None,
            delayed: None,
            in_doubt: false,
            attempts: 0,
            backoffs: 0,
        }
    }

    /// Returns whether the request is safe to retry even if an earlier attempt was applied.
    pub(super) fn is_idempotent(&self) -> bool {
        let has_key = matches!(self.frame.as_deref(), Some(FromClient::Submit(submit)) if submit.claim.is_some());
        self.kind != Kind::Forwarded || has_key
    }

    /// Returns whether the request may have taken effect. Opening a session that is never used does not count as an
    /// effect.
    pub(super) fn is_in_doubt(&self) -> bool {
        match self.kind {
            Kind::Own | Kind::Forwarded => self.in_doubt || self.link.is_some(),
            Kind::SessionForCaller | Kind::SessionForClient | Kind::Read => false,
        }
    }
}

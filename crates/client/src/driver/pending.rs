use environment::Moment;
use environment::channel::oneshot;

use super::link::LinkId;
use super::sessions::Slot;
use super::together::NewTogether;
use crate::Error;
use crate::places::Places;
use crate::wire::frames::{FromClient, Get, Reply, Row, Submit};

/// The id of a request, which is also its correlation id. A client never reuses one.
pub(super) type Ticket = u64;

/// An operation that a caller requests from the driver.
#[derive(Debug)]
pub(crate) enum Ask {
    /// Submits a command in the client's own session.
    Submit(Submit),
    /// Submits a command with the idempotency key that it already has, if any.
    Forward(Submit),
    /// Opens a session for the caller.
    OpenSession,
    /// Reads a row.
    Get(Get),
}

impl Ask {
    /// Returns the size of the payload.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Ask::Submit(submit) | Ask::Forward(submit) => submit.payload.len(),
            Ask::OpenSession | Ask::Get(_) => 0,
        }
    }
}

/// A message from a caller to the driver.
pub(crate) enum Call {
    /// One request.
    One(NewRequest),
    /// A batch of commands that one caller awaits as a whole.
    Together(NewTogether),
}

/// A single request, as a caller sends it to the driver.
pub(crate) struct NewRequest {
    pub(crate) ask: Ask,
    pub(crate) deadline: Moment,
    pub(crate) places: Places,
    pub(crate) answer: oneshot::Sender<Done>,
}

/// The result of a finished request.
#[derive(Debug)]
pub(crate) struct Done {
    pub(crate) result: Result<Answer, Error>,
    pub(crate) attempts: u32,
    /// Whether an attempt ended without a response that reveals its outcome.
    pub(crate) doubt: bool,
}

impl Done {
    /// Returns the result of a request that was never sent.
    pub(crate) fn unsent(error: Error) -> Done {
        Done {
            result: Err(error),
            attempts: 0,
            doubt: false,
        }
    }
}

/// The successful response to a request.
#[derive(Debug)]
pub(crate) enum Answer {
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
    SessionForUs,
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
    pub(super) on: Option<LinkId>,
    /// The time until which the request is backing off.
    pub(super) delayed: Option<Moment>,
    /// Whether an attempt ended without a response that reveals its outcome.
    pub(super) doubt: bool,
    pub(super) attempts: u32,
    pub(super) repeats: u32,
}

/// The caller that awaits a request.
pub(super) enum Caller {
    /// A caller that awaits only this request.
    Alone {
        deadline: Moment,
        answer: oneshot::Sender<Done>,
        /// Released when the request finishes.
        _places: Places,
    },
    /// The caller of the batch that begins with this ticket.
    Together(Ticket),
}

impl Pending {
    pub(super) fn new(request: NewRequest) -> Self {
        let (kind, frame) = match request.ask {
            Ask::Submit(submit) => (Kind::Own, FromClient::Submit(submit)),
            Ask::Forward(submit) => (Kind::Forwarded, FromClient::Submit(submit)),
            Ask::OpenSession => (Kind::SessionForCaller, FromClient::OpenSession),
            Ask::Get(get) => (Kind::Read, FromClient::Get(get)),
        };
        let caller = Caller::Alone {
            deadline: request.deadline,
            answer: request.answer,
            _places: request.places,
        };
        Pending {
            caller: Some(caller),
            ..Pending::bare(kind, Some(Box::new(frame)))
        }
    }

    /// Creates a command of the batch that begins with ticket `first`. `slot` is its sequence number, if it already has
    /// one.
    pub(super) fn one_of(first: Ticket, slot: Option<Slot>) -> Self {
        Pending {
            slot,
            caller: Some(Caller::Together(first)),
            ..Pending::bare(Kind::Own, None)
        }
    }

    pub(super) fn session_for_us() -> Self {
        Pending::bare(Kind::SessionForUs, Some(Box::new(FromClient::OpenSession)))
    }

    fn bare(kind: Kind, frame: Option<Box<FromClient>>) -> Self {
        Pending {
            kind,
            frame,
            caller: None,
            slot: None,
            on: None,
            delayed: None,
            doubt: false,
            attempts: 0,
            repeats: 0,
        }
    }

    /// Returns whether the request is safe to retry even if an earlier attempt was applied.
    pub(super) fn is_repeatable(&self) -> bool {
        match (self.kind, self.frame.as_deref()) {
            (Kind::SessionForCaller | Kind::SessionForUs | Kind::Own | Kind::Read, _) => true,
            (Kind::Forwarded, Some(FromClient::Submit(submit))) => submit.claim.is_some(),
            (Kind::Forwarded, Some(FromClient::Hello(_) | FromClient::OpenSession | FromClient::Get(_)) | None) => {
                false
            }
        }
    }

    /// Returns whether the request may have taken effect. Opening a session that is never used does not count as an
    /// effect.
    pub(super) fn is_in_doubt(&self) -> bool {
        match self.kind {
            Kind::Own | Kind::Forwarded => self.doubt || self.on.is_some(),
            Kind::SessionForCaller | Kind::SessionForUs | Kind::Read => false,
        }
    }
}

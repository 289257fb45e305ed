//! Submitting commands and control entries to the log, and their results.

use super::Pending;
use crate::apply::refusal;
use crate::log::codec::{Codec, Error, Reader};
use crate::{Body, ChangeId, Index, NodeId, Reply, Request, SessionId, record};

/// The maximum number of requests in an atomic batch.
pub const ATOMIC_BATCH_COMMANDS_MAX: usize = 1024;
/// The maximum size of an atomic batch, measured with [`Request::encoded_bytes_max`]. A batch of one request may be
/// larger.
pub const ATOMIC_BATCH_BYTES_MAX: usize = 256 << 10;

/// The result of a control entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// The entry was applied.
    Done {
        /// The entry's index.
        index: Index,
    },
    /// A session was opened.
    SessionOpened {
        session: SessionId,
        /// The index of the entry that opened the session.
        index: Index,
    },
    /// A change was planned.
    Planned(ChangeId),
    /// A node was registered.
    Registered(NodeId),
    /// The result of each Kafka request, in order.
    Completed(Vec<crate::kafka::OperationResult>),
    /// The entry was refused and had no effect. The reason is the same on every node.
    Refused {
        /// A stable error code.
        code: &'static str,
        /// A human-readable message that says what failed, why, and what to do.
        reason: String,
    },
}

impl Codec for Decision {
    fn encode(&self, out: &mut Vec<u8>) {
        let (kind, number) = match self {
            Decision::Done { index } => (1, index.0),
            // Released nodes know only this form, and derive the index from the id.
            Decision::SessionOpened { session, index } if session.embedded_index() == Some(*index) => (2, session.0),
            Decision::SessionOpened { session, index } => {
                out.push(7);
                session.encode(out);
                return index.encode(out);
            }
            Decision::Planned(change) => (3, change.0),
            Decision::Registered(node) => (4, node.0),
            Decision::Completed(replies) => {
                out.push(6);
                return replies.encode(out);
            }
            Decision::Refused { code, reason } => {
                out.push(5);
                (*code).to_owned().encode(out);
                return reason.encode(out);
            }
        };
        out.push(kind);
        number.encode(out);
    }
    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        let kind = reader.byte()?;
        if kind == 6 {
            return Codec::decode(reader).map(Decision::Completed);
        }
        if kind == 5 {
            let code = refusal::known(&String::decode(reader)?);
            let reason = Codec::decode(reader)?;
            return Ok(Decision::Refused { code, reason });
        }
        let number = u64::decode(reader)?;
        match kind {
            1 => Ok(Decision::Done { index: Index(number) }),
            2 => {
                let session = SessionId(number);
                let index = session.embedded_index();
                let index = index.ok_or_else(|| reader.invalid("a session id is out of range"))?;
                Ok(Decision::SessionOpened { session, index })
            }
            3 => Ok(Decision::Planned(ChangeId(number))),
            4 => Ok(Decision::Registered(NodeId(number))),
            7 => Ok(Decision::SessionOpened {
                session: SessionId(number),
                index: Codec::decode(reader)?,
            }),
            kind => Err(reader.unknown("decision", u64::from(kind))),
        }
    }
}

/// The times at which a command reached each stage on the leader, in microseconds since the leader received it. `None`
/// means that the time is unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct StageTimes {
    /// The command was batched into an entry.
    pub batched: Option<u64>,
    /// The entry was durable in the leader's log.
    pub appended: Option<u64>,
    /// The entry was known to be committed.
    pub committed: Option<u64>,
    /// Apply started.
    pub apply_started: Option<u64>,
    /// Apply finished.
    pub applied: Option<u64>,
    /// The reply was available.
    pub responded: u64,
    /// Whether this was a retry that received the cached reply of an earlier entry.
    pub repeated: bool,
}
record!(StageTimes {
    batched,
    appended,
    committed,
    apply_started,
    applied,
    responded,
    repeated
});

/// A reply with the timings of its stages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimedReply {
    pub reply: Reply,
    pub times: StageTimes,
}
record!(TimedReply { reply, times });

/// The reason why a request or control entry has no result.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SubmitError {
    /// This node is not the leader. The request was not applied.
    #[error("this node is not the leader")]
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// The request may have been applied, or may still be.
    #[error("the outcome is unknown: {0}")]
    OutcomeUnknown(String),
    /// Too many requests are queued. The request was not applied.
    #[error("the node is overloaded: {0}")]
    Overloaded(String),
    /// The request exceeds a size limit, and was not applied.
    #[error("{0}")]
    TooLarge(String),
    /// There is not enough free disk space. The request was not applied.
    #[error("the disk is full: {0}")]
    DiskFull(String),
    /// The node is stopping or cannot serve. The request was not applied.
    #[error("the node is unavailable: {0}")]
    Unavailable(String),
}

/// Submits commands and control entries to the log. Only the leader accepts them.
pub trait Commands: Send + Sync {
    /// Submits a request and waits for its reply.
    fn submit(&self, request: Request) -> Pending<'_, Result<Reply, SubmitError>>;
    /// Submits requests atomically, in one entry, and returns their replies in the same order.
    /// [`ATOMIC_BATCH_COMMANDS_MAX`] and [`ATOMIC_BATCH_BYTES_MAX`] limit the batch.
    fn submit_batch<'a>(&'a self, requests: &'a [Request]) -> Pending<'a, Result<Vec<Reply>, SubmitError>>;
    /// Submits requests in order, and returns their pending results in the same order. The leader accepts them only
    /// while its leadership is uninterrupted.
    ///
    /// The requests that are applied always form a prefix of the list, and are applied in order. If a result is neither
    /// a reply nor [`SubmitError::OutcomeUnknown`], that request and all later ones were not applied and never will be.
    fn submit_in_order(&self, requests: Vec<Request>) -> Vec<Pending<'_, Result<Reply, SubmitError>>>;
    /// Proposes a control entry and waits for its result.
    fn propose(&self, body: Body) -> Pending<'_, Result<Decision, SubmitError>>;
}

/// Forwards submissions from a follower to the leader over their peer connection. This is available from level 2 on
/// ([`crate::Feature::PassedCommands`]). [`SubmitError::NotLeader`] means that the request was not accepted, so the
/// caller may try another route.
pub trait Forwarding: Send + Sync {
    /// Forwards [`Commands::submit`] to `leader`.
    fn submit_to<'a>(&'a self, leader: NodeId, request: &'a Request) -> Pending<'a, Result<Reply, SubmitError>>;
    /// Like [`Forwarding::submit_to`], but also returns the leader's stage timings.
    fn submit_timed_to<'a>(
        &'a self,
        leader: NodeId,
        request: &'a Request,
    ) -> Pending<'a, Result<TimedReply, SubmitError>>;
    /// Forwards [`Commands::submit_in_order`] to `leader`. The leader holds each reply until the caller awaits it.
    fn submit_in_order_to(
        &self,
        leader: NodeId,
        requests: Vec<Request>,
    ) -> Vec<Pending<'_, Result<Reply, SubmitError>>>;
    /// Forwards [`Commands::propose`] to `leader`.
    fn propose_to<'a>(&'a self, leader: NodeId, body: &'a Body) -> Pending<'a, Result<Decision, SubmitError>>;
}

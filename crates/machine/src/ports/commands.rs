//! What comes into the log, and what came of it.

use super::Pending;
use crate::codec::{Codec, Error, Reader};
use crate::{Body, ChangeId, Index, NodeId, Reply, Request, SessionId, record, refusal};

/// Requests that may be brought into the log together, at most.
pub const TOGETHER_COMMANDS_MAX: usize = 1024;
/// Bytes that several such requests may take in an entry, by [`Request::encoded_bytes_max`]; a single one may take more.
pub const TOGETHER_BYTES_MAX: usize = 256 << 10;

/// What came of a control entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// Done, at that index.
    Done {
        /// Of the entry.
        index: Index,
    },
    /// A session was opened.
    SessionOpened {
        /// Its id.
        session: SessionId,
        /// The entry that opened it.
        index: Index,
    },
    /// A change was planned.
    Planned(ChangeId),
    /// A node was registered.
    Registered(NodeId),
    /// What came of each request of Kafka's clients, in order.
    Answered(Vec<crate::kafka::Answer>),
    /// Refused: nothing was changed; the reason is the same on every node.
    Refused {
        /// A stable name of the reason.
        code: &'static str,
        /// For people: what, why, and what to do.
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
            Decision::Answered(answers) => {
                out.push(6);
                return answers.encode(out);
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
            return Codec::decode(reader).map(Decision::Answered);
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

/// When a command came how far on the node that led, in microseconds since that node was given it. None: that is not known.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct StageTimes {
    /// It was packed into an entry.
    pub packed: Option<u64>,
    /// That was durable in the node's own log.
    pub appended: Option<u64>,
    /// It was known to be committed.
    pub committed: Option<u64>,
    /// Its apply began.
    pub apply_begun: Option<u64>,
    /// Its apply ended.
    pub applied: Option<u64>,
    /// The answer was there.
    pub answered: u64,
    /// An earlier request's answer was repeated, whose entry had been there before.
    pub repeated: bool,
}
record!(StageTimes {
    packed,
    appended,
    committed,
    apply_begun,
    applied,
    answered,
    repeated
});

/// A reply, and what its way took.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimedReply {
    /// The reply.
    pub reply: Reply,
    /// Its way.
    pub times: StageTimes,
}
record!(TimedReply { reply, times });

/// Why a request or control entry has no answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SubmitError {
    /// This node does not lead. Nothing was done.
    #[error("this node does not lead the cluster")]
    NotLeader {
        /// Who does, if known.
        leader: Option<NodeId>,
    },
    /// It may have been applied, or may still be.
    #[error("the outcome is unknown: {0}")]
    OutcomeUnknown(String),
    /// Too much is waiting. Nothing was done.
    #[error("the node has too much waiting: {0}")]
    Overloaded(String),
    /// Past a limit. Nothing was done.
    #[error("{0}")]
    TooLarge(String),
    /// The disk has no room for it. Nothing was done.
    #[error("the disk is full: {0}")]
    DiskFull(String),
    /// The node is stopping or cannot serve. Nothing was done.
    #[error("the node cannot serve: {0}")]
    Unavailable(String),
}

/// Brings commands and control entries into the log, at the node that leads.
pub trait Commands: Send + Sync {
    /// Brings a request into the log and waits for its reply. Only the leader takes it.
    fn submit(&self, request: Request) -> Pending<'_, Result<Reply, SubmitError>>;
    /// Brings requests into the log together, in one entry or not at all, and waits for their replies, which stand in the
    /// same order. Only the leader takes them. [`TOGETHER_COMMANDS_MAX`] and [`TOGETHER_BYTES_MAX`] bound them.
    fn submit_together<'a>(&'a self, requests: &'a [Request]) -> Pending<'a, Result<Vec<Reply>, SubmitError>>;
    /// Brings requests into the log in their order; the answers stand in the same order. Only the leader takes them, and
    /// only for as long as it leads without a break: whatever happens, those that are ever applied are the first of
    /// them, each behind the one before it. So once one is answered with anything but a reply or
    /// [`SubmitError::OutcomeUnknown`], it was not applied, and none behind it was or will be.
    fn submit_in_order(&self, requests: Vec<Request>) -> Vec<Pending<'_, Result<Reply, SubmitError>>>;
    /// Brings a control entry into the log and waits for what came of it. Only the leader takes it.
    fn propose(&self, body: Body) -> Pending<'_, Result<Decision, SubmitError>>;
}

/// Has the leader do the same for a node that follows it, over the connection that there is between them: from level 2 on
/// ([`crate::Feature::PassedCommands`]). [`SubmitError::NotLeader`] where it was not taken, and may be in another way.
pub trait Passing: Send + Sync {
    /// As [`Commands::submit`].
    fn submit_to<'a>(&'a self, leader: NodeId, request: &'a Request) -> Pending<'a, Result<Reply, SubmitError>>;
    /// The same, with what the leader can tell of the way.
    fn submit_timed_to<'a>(
        &'a self,
        leader: NodeId,
        request: &'a Request,
    ) -> Pending<'a, Result<TimedReply, SubmitError>>;
    /// As [`Commands::submit_in_order`]. Answers stay at the leader until somebody waits for them.
    fn submit_in_order_to(
        &self,
        leader: NodeId,
        requests: Vec<Request>,
    ) -> Vec<Pending<'_, Result<Reply, SubmitError>>>;
    /// As [`Commands::propose`].
    fn propose_to<'a>(&'a self, leader: NodeId, body: &'a Body) -> Pending<'a, Result<Decision, SubmitError>>;
}

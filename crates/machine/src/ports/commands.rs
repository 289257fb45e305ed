//! Submitting commands and control entries to the log, and their results.

use super::Pending;
use crate::{Body, Decision, NodeId, Reply, Request, Term, record};

/// The maximum number of requests in one call of [`Commands::submit_batch`].
pub const ATOMIC_BATCH_COMMANDS_MAX: usize = 1024;
/// The maximum size of such a batch, measured with [`Request::encoded_bytes_max`]. A batch of one request may be
/// larger.
pub const ATOMIC_BATCH_BYTES_MAX: usize = 256 << 10;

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

/// The failure of a batch, whose first requests may have been applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BatchError {
    /// The replies to the first requests.
    pub replies: Vec<Reply>,
    /// The error of all other requests.
    pub error: SubmitError,
}

impl From<SubmitError> for BatchError {
    fn from(error: SubmitError) -> BatchError {
        let replies = Vec::new();
        BatchError { replies, error }
    }
}

/// Identifies a client's connection on its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnectionId(pub u64);

/// The uninterrupted period in which a leader has accepted requests. They are proposed only in that period.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LeaderTerm {
    /// The term in which this node is the leader.
    pub term: Term,
    /// Number of fences so far ([`crate::Service::fences`]). Requests after a fence are void, so a request that was
    /// accepted before a fence must not be proposed later.
    pub fences: u64,
    /// Number of proposals that Raft has rejected. A later request of the same client must not overtake a rejected one.
    pub rejections: u64,
}

/// Submits commands and control entries to the log. Only the leader accepts them.
pub trait Commands: Send + Sync {
    /// Submits a request and waits for its reply.
    fn submit(&self, request: Request) -> Pending<'_, Result<Reply, SubmitError>>;
    /// Submits requests after the connection's earlier ones, and returns their replies in the same order.
    /// [`ATOMIC_BATCH_COMMANDS_MAX`] and [`ATOMIC_BATCH_BYTES_MAX`] limit the batch.
    fn submit_batch<'a>(
        &'a self,
        connection: ConnectionId,
        requests: &'a [Request],
    ) -> Pending<'a, Result<Vec<Reply>, BatchError>>;
    /// Submits requests in order, and returns their pending results in the same order. The leader accepts them only
    /// while its leadership is uninterrupted.
    ///
    /// The requests that are applied always form a prefix of the list, and are applied in order. If a result is neither
    /// a reply nor [`SubmitError::OutcomeUnknown`], that request and all later ones were not applied and never will be.
    fn submit_in_order(&self, requests: Vec<Request>) -> Vec<Pending<'_, Result<Reply, SubmitError>>>;
    /// Proposes a control entry and waits for its result.
    fn propose(&self, body: Body) -> Pending<'_, Result<Decision, SubmitError>>;
    /// Returns the current period. It is meaningful only while this node is the leader.
    fn leader_term(&self) -> LeaderTerm;
    /// Queues a control entry of clients before it returns, and returns its pending result. The entries of one
    /// `leader_term` are applied in the order of these calls, and none is applied without the earlier ones.
    ///
    /// # Errors
    /// Fails if the entry was not queued.
    fn propose_in(
        &self,
        leader_term: LeaderTerm,
        body: Body,
    ) -> Result<Pending<'_, Result<Decision, SubmitError>>, SubmitError>;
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

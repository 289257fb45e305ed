//! The bodies of the peer calls of a promotion.

use machine::standby::Era;
use machine::{Index, NodeId, PromotionError, PromotionReport, PromotionRequest, Term, record, variants};

/// A standby's response to a survey, or to a request for its promise.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StandbyState {
    pub node: NodeId,
    pub last: (Index, Term),
    pub committed: (Index, Term),
    /// The highest era that the standby has promised or entered.
    pub era: Era,
    /// The epoch of its applied state.
    pub epoch: u64,
    /// A leader that has just confirmed its quorum to the standby.
    pub leader: Option<NodeId>,
    /// The reason why the standby cannot take part.
    pub unfit: Option<String>,
}
record!(StandbyState {
    node,
    last,
    committed,
    era,
    epoch,
    leader,
    unfit
});

impl StandbyState {
    /// Returns the key by which logs are compared: the last term, and then the last index.
    pub fn rank(&self) -> (Term, Index) {
        (self.last.1, self.last.0)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PromiseRequest {
    pub era: Era,
    pub candidate: NodeId,
    /// The epoch that the candidate would start.
    pub epoch: u64,
}
record!(PromiseRequest { era, candidate, epoch });

/// The request to the standby with the latest log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidacy {
    pub request: PromotionRequest,
    /// The standbys that have responded to the survey.
    pub surveyed: Vec<StandbyState>,
}
record!(Candidacy { request, surveyed });

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    Done { report: PromotionReport },
    Failed { error: PromotionError },
}
variants!(Outcome {
    1 Done { report },
    2 Failed { error },
});

impl From<Result<PromotionReport, PromotionError>> for Outcome {
    fn from(result: Result<PromotionReport, PromotionError>) -> Outcome {
        match result {
            Ok(report) => Outcome::Done { report },
            Err(error) => Outcome::Failed { error },
        }
    }
}

/// The facts from which a standby decides whether its promise is still needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AttemptState {
    /// The era for which the node is a candidate.
    pub running: Option<Era>,
    /// The era of the node's Raft term.
    pub entered: Era,
    /// Whether the node still has everything that it has written.
    pub is_intact: bool,
    /// The epoch of its applied state.
    pub epoch: u64,
}
record!(AttemptState {
    running,
    entered,
    is_intact,
    epoch
});

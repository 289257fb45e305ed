//! The request to promote the standbys, and its result.

use crate::{ChangeId, Index, Offset, Requester, TimeMs, record, variants};

/// An administrator's request to make the standbys the voters of a new epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PromotionRequest {
    pub by: Requester,
    /// The zones, names or ids of the voters that the administrator declares lost.
    pub destroyed: Vec<String>,
    pub reason: String,
    pub is_dry_run: bool,
}
record!(PromotionRequest {
    by,
    destroyed,
    reason,
    is_dry_run
});

/// The effects of a promotion. In a dry run, they are those that it would have.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PromotionReport {
    pub epoch: u64,
    /// The name of the standby whose log the cluster continues.
    pub source: String,
    /// The last entry that is kept.
    pub held: Index,
    /// The log time of that entry.
    pub held_time: TimeMs,
    /// The number of entries that come from the continuous backup.
    pub backup_entries: u64,
    /// The names of the new voters.
    pub voters: Vec<String>,
    /// The names of the members that are removed.
    pub removed: Vec<String>,
    /// The wait that the bound on the loss requires.
    pub wait_ms: u64,
    pub are_calls_paused: bool,
    pub lifted_deadlines: Vec<ChangeId>,
    pub reused_offsets: Vec<ReusedOffset>,
    pub warnings: Vec<String>,
    /// The reason why a dry run's request would be refused for its list of destroyed voters.
    pub missing_statement: Option<String>,
}
record!(PromotionReport {
    epoch,
    source,
    held,
    held_time,
    backup_entries,
    voters,
    removed,
    wait_ms,
    are_calls_paused,
    lifted_deadlines,
    reused_offsets,
    warnings,
    missing_statement
});

/// The first offset of a stream or partition that the old epoch may have used for another event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReusedOffset {
    /// The name of the stream or topic.
    pub topic: String,
    pub partition: u32,
    pub from: Offset,
}
record!(ReusedOffset { topic, partition, from });

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PromotionError {
    /// The request had no effect.
    #[error("{reason}")]
    Refused { reason: String },
    /// A standby's log or promise changed during the attempt, which had no effect.
    #[error("{reason}")]
    Contended { reason: String },
    /// The promotion may still complete. Repeating the request is safe.
    #[error("{reason}")]
    Interrupted { reason: String },
}
variants!(PromotionError {
    1 Refused { reason },
    2 Contended { reason },
    3 Interrupted { reason },
});

impl PromotionError {
    pub fn refused(reason: impl Into<String>) -> PromotionError {
        PromotionError::Refused { reason: reason.into() }
    }

    pub fn interrupted(reason: impl std::fmt::Display) -> PromotionError {
        let reason = reason.to_string();
        PromotionError::Interrupted { reason }
    }
}

//! A node's view of itself and its cluster.

use std::sync::Arc;

use super::backup::{BackupJob, BackupJobs, BackupStatus};
use super::{Pending, SubmitError};
use crate::calls::model::CallId;
use crate::migration::model::assessment::Finding;
use crate::{Catalog, ClusterId, FaultTolerance, Index, Level, NodeId, PlanMembers, StateDigest, Term};

/// A node's Raft role.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// The node is the leader.
    Leader,
    /// The node is a voter that follows the leader.
    Follower,
    /// The node is requesting votes.
    Candidate,
    /// The node replicates the log, but does not vote.
    Learner,
}

/// One member as this node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberStatus {
    pub node: NodeId,
    /// Whether the member is a voter as of the last completed membership change.
    pub voter: bool,
    /// Whether the member is a voter in the log's latest configuration, which may be joint or uncommitted.
    pub voter_in_log: bool,
    /// The last index that is known to be in the member's log. Only the leader knows it.
    pub matched: Option<Index>,
    /// The approximate number of log bytes that the member lacks. Only the leader knows it.
    pub lacks_bytes: Option<u64>,
    /// The estimated time for the member to catch up at its current rate. Only the leader knows it, and only while the
    /// gap is shrinking.
    pub caught_up_in_ms: Option<u64>,
}

/// A node's view of itself and its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// This node.
    pub node: NodeId,
    pub cluster: ClusterId,
    pub role: Role,
    /// The current term.
    pub term: Term,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// The last index in the node's log.
    pub last: Index,
    /// Last index known to be committed.
    pub committed: Index,
    /// Last index applied.
    pub applied: Index,
    /// The digest as of `digest_index`.
    pub digest: StateDigest,
    /// The last entry whose digest is known. It briefly lags behind `applied` after writes.
    pub digest_index: Index,
    /// The size of the checkpointed rows, if the storage engine counts it.
    pub live_bytes: Option<u64>,
    /// The size of the files that hold them, likewise.
    pub stored_bytes: Option<u64>,
    /// The reason why the node rejects commands, or would reject them as the leader: its disk is low on space.
    pub refuses: Option<String>,
    /// The difference between this node's clock and the clocks of a majority of the voters.
    pub clock_off_ms: u64,
    /// The cluster's level.
    pub level: Level,
    /// Members, by id.
    pub members: Vec<MemberStatus>,
    /// The old and the new voters of a joint configuration, or nothing. Each set must provide a majority.
    pub joint_voters: Vec<Vec<NodeId>>,
    /// The reason why the node is parked, if it is.
    pub parked: Option<String>,
    /// The known problems with the cluster's data or service.
    pub problems: Vec<Problem>,
    /// The time by which log time is ahead of the clocks of a majority of the voters.
    pub log_ahead_ms: u64,
    /// The number of elections that the node has observed in the last ten minutes.
    pub elections: u64,
}

/// A problem with the cluster's data or service that needs an operator.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Problem {
    pub kind: ProblemKind,
    /// A sentence that gives the cause and the remedy.
    pub message: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProblemKind {
    /// Two processes run as the same member.
    DuplicateNode,
    /// Members had different digests at the last comparison.
    Diverged,
    /// The cluster was recovered or restored, and does not know whether another cluster has taken over.
    OwnershipUnresolved,
    /// A migration cannot import a row.
    MigrationBlocked,
    /// The cluster has handed over, and its successor does not respond.
    SuccessorUnavailable,
    /// Neither cluster serves, because a cutover is undecided or the clusters disagree about its outcome.
    CutoverIncomplete,
    /// A migration cannot read from its source.
    MigrationStalled,
    /// A migration is far behind its source.
    MigrationLagging,
    /// A migration's digests differ from those of its source.
    MigrationDiverged,
    /// A cluster that is expected to copy data from this one has not been heard from.
    MigrationTargetSilent,
    /// The previous cluster has no reverse migration, although the takeover is not finalized.
    RevertUnavailable,
    /// A takeover is finalized, but the previous cluster's reverse migrations could not be stopped.
    FinalizeIncomplete,
    /// Two clusters accept writes, although one has taken over from the other.
    SplitBrain,
    /// A request of a Kafka client was recently rejected at a limit on groups, offsets or transactions.
    KafkaLimit,
    /// A node cannot use the bucket of tiered storage.
    TieringFailing,
    /// Offloaded objects are missing, damaged or undecryptable, and could not be repaired.
    TieringDamaged,
    /// An application has failed calls.
    CallsFailed,
    /// Pending calls are paused, cannot be sent, or are old.
    CallsDelayed,
    /// A background task of a node has recently panicked.
    TaskFailing,
    /// Slow commands use most of the applier's time.
    ApplierBusy,
    /// A node's log writes or its applier make no progress.
    MemberStalled,
    /// The leader has work, but commits nothing.
    CommitsStalled,
    /// A member receives nothing from a running leader.
    ReplicationStalled,
    /// Two members have committed different entries.
    HistoryConflict,
    /// An essential task has not completed a round recently.
    EvidenceMissing,
    /// A node has no disk space for its next snapshot.
    SnapshotTooLarge,
    /// Deleted values may have been stored for longer than the erasure time.
    ErasureOverdue,
    /// Placeholders have replaced events on a node, which other members may still have.
    EventsLost,
    /// A reader cannot receive an event in its version.
    EventsUnserved,
    /// A pinned Kafka group commits under a topic name that selects another event version.
    PinIgnored,
    /// A topic has the name of an application's stream.
    StreamHidden,
}

/// An action that the leader will take on its own initiative, but is still waiting to take.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaderWait {
    pub kind: LeaderWaitKind,
    /// A sentence that names the action, and its blocker or its remaining time.
    pub message: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaderWaitKind {
    /// The automatic raise of the level.
    Level,
    /// The replacement or removal of an unresponsive voter.
    Membership,
    /// A deviation from the desired topology.
    Topology,
    /// A leader that is outside its preferred zones because of an operator's action.
    LeaderDisplaced,
}

/// The findings of one cluster's leader that concern another cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PeerReport {
    /// The applications that the reporting cluster is copying from the other one.
    pub applications: Vec<String>,
    pub problems: Vec<Problem>,
    /// The reporting cluster's [positions](crate::Catalog::journal_positions) in the other one's journals.
    pub journals: std::collections::BTreeMap<String, crate::migration::model::journal::JournalCursor>,
}

impl PeerReport {
    /// Builds a report from pairs of a code and a message. Problems with unknown codes are dropped.
    #[must_use]
    pub fn from_codes(applications: Vec<String>, problems: impl Iterator<Item = (String, String)>) -> PeerReport {
        let problems = problems.filter_map(|(code, message)| {
            let (kind, _) = ProblemKind::SHARED.iter().find(|(_, known)| *known == code)?;
            Some(kind.with(message))
        });
        PeerReport {
            applications,
            problems: problems.collect(),
            ..PeerReport::default()
        }
    }
}

impl ProblemKind {
    /// The kinds that concern both clusters of a migration, with their health codes.
    pub const SHARED: [(ProblemKind, &'static str); 8] = [
        (ProblemKind::MigrationBlocked, "migration_blocked"),
        (ProblemKind::MigrationStalled, "migration_stalled"),
        (ProblemKind::MigrationLagging, "migration_lagging"),
        (ProblemKind::MigrationDiverged, "migration_diverged"),
        (ProblemKind::MigrationTargetSilent, "migration_target_silent"),
        (ProblemKind::RevertUnavailable, "revert_unavailable"),
        (ProblemKind::FinalizeIncomplete, "finalize_incomplete"),
        (ProblemKind::SplitBrain, "split_brain"),
    ];

    /// Returns the code of a kind in [`ProblemKind::SHARED`].
    #[must_use]
    pub fn shared_code(self) -> Option<&'static str> {
        let found = ProblemKind::SHARED.iter().find(|(kind, _)| *kind == self);
        found.map(|(_, code)| *code)
    }

    #[must_use]
    pub fn with(self, message: String) -> Problem {
        Problem { kind: self, message }
    }
}

/// Timers and row expiries that are due and have not run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct TimerBacklog {
    /// The number of due timers and row expiries, as of the last periodic count.
    pub due: u64,
    /// The time since the oldest of them became due, in milliseconds.
    pub lag_ms: u64,
}

/// The commands that a node has applied since it started.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct CommandCounts {
    /// The number of commands, whatever their outcome.
    pub total: u64,
    /// The number of commands whose outcome is [`crate::Outcome::Failed`].
    pub failed: u64,
}

/// The reason why a node's own state keeps it from serving requests. It displays as a message for an operator.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotReady {
    #[error(
        "the node lost log entries (it was rebuilt, or started from an older copy of its data directory) and does not \
         vote until it has entry {until} again"
    )]
    LostEntries { until: Index },
    #[error("the node is starting: it has not yet replayed its log and checked which cluster is serving")]
    Starting,
    #[error("the node is about to restart and rebuild its state")]
    Rebuilding,
    /// The node's data differs from that of other members.
    #[error("{0}")]
    Diverged(String),
    /// The node is stuck on work that another voter has completed.
    #[error("{0}")]
    Stalled(String),
    /// The node is due to become a voter.
    #[error("{0}")]
    NotVoter(String),
    /// The node cannot run an application version that commands may call.
    #[error("{0}")]
    CodeMissing(String),
    /// It is not settled which cluster serves the clients.
    #[error("{0}")]
    NotServing(String),
}

/// The status of the cluster, as this node sees it.
pub trait Overview: Send + Sync {
    /// Returns the current status of this node and its cluster.
    fn status(&self) -> Status;
    /// Returns whether this node is still loading or compiling a version. If that parks the node, it resumes without an
    /// operator.
    fn is_loading_code(&self) -> bool;
    /// Returns how far this node's clock is ahead of the majority of the voters. It is negative if the clock is behind.
    fn clock_skew_ms(&self) -> i64 {
        0
    }
    /// Returns the backlog in this node's state. The default is for implementations that hold no state.
    fn timer_backlog(&self) -> TimerBacklog {
        TimerBacklog::default()
    }
    /// Returns the calls in this node's state. The default is for implementations that hold no state.
    fn call_overview(&self) -> crate::CallOverview {
        crate::CallOverview::default()
    }

    /// Returns this node's attempts to send a pending call, if it is the leader.
    fn call_attempts(&self, _call: CallId) -> Option<crate::CallAttempts> {
        None
    }

    /// Returns this node's view of the standbys. The default is for implementations that hold no state.
    fn standbys(&self) -> crate::StandbyView {
        crate::StandbyView::default()
    }
    /// Returns the reasons why this node could not take over as a voter and leader. It needs no leader, and does no I/O.
    fn standby_obstacles(&self) -> Vec<crate::Obstacle> {
        Vec::new()
    }

    /// Returns the state of the continuous backup, if this node writes one.
    fn backup(&self) -> Option<BackupStatus> {
        None
    }
    /// Requests a job of the leader if one is given, and returns the state of all. Returns `None` if no bucket is configured for it.
    fn backup_jobs(&self, _request: Option<BackupJob>) -> Option<BackupJobs> {
        None
    }
    /// Returns whether the cluster was restored from a continuous backup, and has not been resumed.
    fn is_paused(&self) -> bool {
        false
    }
    /// Ends the pause of a restored cluster. Returns whether it was paused.
    fn resume(&self) -> Pending<'_, Result<bool, super::ReadError>> {
        Box::pin(std::future::ready(Ok(false)))
    }
    /// Returns the actions that this node is waiting to take. The result is meaningful only while the node leads.
    fn leader_waits(&self) -> Vec<LeaderWait> {
        Vec::new()
    }
    /// Returns the reason why raising the level would stop a member's writes, if it would.
    fn level_warning(&self) -> Option<String> {
        None
    }
    /// Returns the counts of applied commands. The default is for implementations that hold no state.
    fn command_counts(&self) -> CommandCounts {
        CommandCounts::default()
    }
    /// Returns whether new idempotency keys are rejected, although clients use them.
    fn rejects_keys(&self) -> bool {
        false
    }
    /// Returns the runs of an application's commands that this node has applied in the last hour.
    fn recent_commands(&self, _application: &str) -> crate::RecentCommands {
        crate::RecentCommands::default()
    }
    /// Returns the latest log lines and failures of those runs, newest first.
    fn logged_lines(&self, _application: &str) -> Vec<crate::LoggedLine> {
        Vec::new()
    }
    /// Checks that this node's own state allows it to serve requests, and that the node is a voter unless it is meant
    /// to remain a learner. Does not check that a leader is reachable.
    fn readiness(&self) -> Pending<'_, Result<(), NotReady>>;
    /// Stores the report of the cluster `sender`, and returns this cluster's report for it. Only the leader's reports are
    /// used. The default is for implementations that hold no state.
    fn exchange_reports(&self, _sender: ClusterId, _report: PeerReport) -> PeerReport {
        PeerReport::default()
    }
    /// Returns the replication lag of a migration that follows its source. Only the leader measures it.
    fn migration_lag_ms(&self, _migration: crate::ChangeId) -> Option<u64> {
        None
    }
    /// Returns the catalog as of this node's applied index.
    fn catalog(&self) -> Arc<Catalog>;
    /// Returns the cluster's fault tolerance as the leader sees it, both now and with `plan`.
    fn fault_tolerance(&self, plan: Option<PlanMembers>) -> Pending<'_, Result<FaultTolerance, SubmitError>>;
    /// Promotes the standbys, of which this node must be one. The default is for implementations that hold no state.
    fn promote_standbys(
        &self,
        _request: super::PromotionRequest,
    ) -> Pending<'_, Result<super::PromotionReport, super::PromotionError>> {
        Box::pin(std::future::ready(Err(super::PromotionError::refused(
            "there are no standbys",
        ))))
    }
    /// Lists what a takeover would leave behind, change or refuse, without modifying either cluster. The default is for
    /// implementations that hold no state.
    fn assess_takeover(&self, _plan: crate::PlanTakeover) -> Pending<'_, Result<Vec<Finding>, String>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }
    /// Waits until this node has applied `index` and its catalog reflects that. Also returns soon after the node stops.
    fn applied(&self, index: Index) -> Pending<'_, ()>;
    /// Waits until it is decided whether this cluster or another one serves the clients. Also returns soon after the
    /// node stops.
    fn decided(&self) -> Pending<'_, ()>;
    /// Waits until another cluster serves this cluster's clients. Also returns soon after the node stops.
    fn handed_over(&self) -> Pending<'_, ()>;
    /// Waits until a leader other than `other_than` is known. Also returns soon after the node stops.
    fn leader_known(&self, other_than: Option<NodeId>) -> Pending<'_, ()>;
}

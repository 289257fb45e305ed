//! The cluster's health, as `GET /v1/health` reports it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::wire::v1::{FailedTimers, Health, Role, TimerBacklog};

/// The response to `GET /v1/health`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct HealthReport {
    /// Whether the cluster is healthy, which means that no finding is more severe than `info`.
    pub ok: bool,
    /// The problems and notices. A condition that explains others precedes them.
    pub findings: Vec<HealthFinding>,
    /// The id of the node whose member list the report is based on.
    pub node: u64,
    /// The state of the cluster and its members.
    pub overview: ClusterOverview,
    /// The start time of the rolling restart in progress, if any, in milliseconds since the Unix epoch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rolling_since_ms: Option<u64>,
    /// The measurements of each member. Present only if the request has `sample_seconds`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub metrics: Vec<MemberMetrics>,
}

/// A problem with the cluster, or a notice that requires no action.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct HealthFinding {
    /// The kind of finding. Codes are stable.
    pub code: HealthCode,
    /// The urgency of the finding.
    pub severity: HealthSeverity,
    /// A human-readable description of the observed condition.
    pub cause: String,
    /// A human-readable recommendation.
    pub remedy: String,
    /// The id of the member concerned, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<u64>,
    /// The name of that member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The application concerned, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub application: Option<String>,
}

/// The urgency of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum HealthSeverity {
    /// Availability or data is at risk. The finding requires immediate attention.
    Critical,
    /// The cluster is degraded.
    Warning,
    /// The cluster is healthy despite the finding.
    Info,
}

/// The kind of a finding. Later releases may add codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum HealthCode {
    /// No leader has a quorum.
    NoLeader,
    /// A member does not respond at its HTTP address.
    MemberUnreachable,
    /// A member has stopped applying entries.
    MemberParked,
    /// A member is far behind the commit index.
    MemberLagging,
    /// A member's readiness check fails for another reason.
    MemberNotReady,
    /// A member's free disk space is below the reserve.
    DiskFull,
    /// A member's clock differs from the clocks of most voters.
    ClockSkew,
    /// The cluster holds frequent elections.
    FrequentElections,
    /// Two members have different digests at the same index.
    DigestMismatch,
    /// A member reports a problem without a known kind, as releases up to 0.2.0 do.
    IntegrityProblem,
    /// Two processes run as the same member.
    DuplicateNode,
    /// The cluster rejects commands because another cluster may have taken over.
    OwnershipUnresolved,
    /// A migration from another cluster cannot import a row.
    MigrationBlocked,
    /// The cluster has handed over, and its successor does not respond.
    SuccessorUnavailable,
    /// Neither cluster serves, because a cutover is undecided or the clusters disagree about its outcome.
    CutoverIncomplete,
    /// Requests that the cluster forwards to its successor fail.
    ForwardingFailed,
    /// An application change is blocked.
    ChangeBlocked,
    /// Failed timers could not be counted.
    TimersUncounted,
    /// Timers and row expiries run late.
    TimersLate,
    /// An application has failed timers.
    TimersFailed,
    /// A member responds at its HTTP address, but not to the leader.
    PeerUnreachable,
    /// A member's disk is nearly full.
    DiskSpaceLow,
    /// A member's disk is slow.
    SlowFsync,
    /// A member applies entries slowly.
    SlowApply,
    /// The link between a member and the leader is slow.
    SlowNetwork,
    /// A latency exceeds its threshold, but the samples are too old or too few, or the link is consistently slow.
    HighLatency,
    /// Log time is ahead of the clocks.
    LogTimeAhead,
    /// The cluster's level has a known defect.
    LevelFault,
    /// A migration cannot read from its source.
    MigrationStalled,
    /// A migration is far behind its source.
    MigrationLagging,
    /// A migration's digests differ from those of its source.
    MigrationDiverged,
    /// A cluster that is expected to copy data from its source has not been heard from.
    MigrationTargetSilent,
    /// The previous cluster has no reverse migration, although the takeover is not finalized.
    RevertUnavailable,
    /// A takeover is finalized, but the previous cluster's reverse migrations could not be stopped.
    FinalizeIncomplete,
    /// Two clusters accept writes, although one has taken over from the other.
    SplitBrain,
    /// A Kafka request was recently rejected at a limit on groups, offsets or transactions.
    KafkaLimitReached,
    /// The cluster was restored from a continuous backup, and has not been resumed.
    ClusterPaused,
    /// The continuous backup lacks entries that were applied some time ago.
    BackupLagging,
    /// A request to the backup's destination failed, but the backup is still recent.
    BackupRetrying,
    /// Some entries cannot be the target of a restore, because they were purged before their upload or objects were lost.
    BackupGap,
    /// A node cannot write, read or delete offloaded segments.
    TieringFailing,
    /// An application has failed calls to another system.
    CallsFailed,
    /// Calls to another system are paused, cannot be sent, or have been pending for a long time.
    CallsDelayed,
    /// A node's certificate is near the end of its lifetime, or has expired.
    CertificateExpiring,
    /// A trusted or intermediate CA is near the end of its lifetime, or has expired.
    CaExpiring,
    /// A token is near the end of its lifetime, and its principal has no token that lasts longer.
    TokenExpiring,
    /// A node has none of the identity provider's keys, so it accepts no JWTs.
    JwtKeysMissing,
    /// A membership or TLS change is waiting.
    ChangeWaiting,
    /// A TLS change is waiting until a node has seen no incompatible client for a minute.
    TlsQuietPeriod,
    /// The level will be raised automatically.
    LevelPending,
    /// A voter will be replaced or removed automatically.
    MembershipPending,
    // `serde(other)` must be last, so explicit numbers preserve the released discriminant of `Unrecognised`.
    /// A background task of a node has recently panicked, or a scrub, snapshot or compaction hangs or keeps failing.
    TaskFailing = 52,
    /// A background conversion has found rows that cannot be converted to the active shape.
    RowsUnreadable = 53,
    /// A member's log writes or its applier make no progress.
    MemberStalled = 54,
    /// The leader has work, but commits nothing.
    CommitsStalled = 55,
    /// A member receives nothing from a running leader.
    ReplicationStalled = 56,
    /// Two members have committed different entries.
    HistoryConflict = 57,
    /// An essential task of a member has not completed a round recently.
    EvidenceMissing = 58,
    /// The backup's newest snapshot is too old or damaged, and has not been replaced.
    BackupSnapshotOverdue = 59,
    /// The backup has objects that cannot be read or repaired. Its restorable range does not depend on them.
    BackupDamaged = 60,
    /// The backup has vanished, or has entries that a recovery has left behind.
    BackupLoss = 61,
    /// Offloaded objects cannot be read or repaired.
    TieringDamaged = 62,
    /// New idempotency keys are rejected, because they are paused or at their size limit.
    IdempotencyKeysRejected = 63,
    /// The copied timers and calls of an application wait for an operator.
    TimersHeld = 64,
    /// Slow commands use most of the applier's time, which delays the other applications.
    ApplierBusy = 65,
    /// The voters or the leader differ from the desired topology.
    TopologyDeviation = 66,
    /// The leader is outside its preferred zones because of a requested transfer, a drain or a rolling restart.
    LeaderDisplaced = 67,
    /// A standby is far behind the leader.
    StandbyLagging = 68,
    /// A standby could not take over.
    StandbyNotReady = 69,
    /// The leader has suspended service, because the standbys lag by more than `standby-lag-max-ms`.
    StandbyLagExceeded = 70,
    /// `standby-lag-max-ms` is set, but the cluster has no standby that could be promoted.
    StandbyBoundIneffective = 71,
    /// Deleted or replaced values may have been stored for longer than `erasure-seconds`.
    ErasureOverdue = 72,
    /// A node has given up events, which other members may still have.
    EventsLost = 73,
    /// A reader cannot receive an event in its version, because a downcast is missing or fails.
    EventsUnserved = 74,
    /// A pinned Kafka group commits under a topic name that selects another event version.
    PinIgnored = 75,
    /// A topic has the name of an application's stream, so Kafka clients do not receive the stream's events.
    StreamHidden = 76,
    /// The server reported a code that this client does not recognize.
    #[serde(other)]
    Unrecognised = 51,
}

/// The state of a cluster, combined from the responses of its members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ClusterOverview {
    /// The cluster's id, as 16 hexadecimal digits.
    pub cluster: String,
    /// The cluster's level.
    pub level: u16,
    /// Known defects that remain until the level is raised, one sentence each.
    pub level_faults: Vec<String>,
    /// The highest term of any member.
    pub term: u64,
    /// The leader's node id, or null if no member has confirmed that the leader has a quorum.
    pub leader: Option<u64>,
    /// The leader's HTTP address.
    pub leader_http: Option<String>,
    /// The highest number of unplanned elections that any member observed in the last ten minutes.
    pub elections: u64,
    /// The time by which log time is ahead of the clocks, in milliseconds.
    pub log_ahead_ms: u64,
    /// Timers and row expiries that are due and have not run.
    pub timer_backlog: TimerBacklog,
    /// The applications that have failed timers, or null if they could not be counted.
    pub failed_timers: Option<Vec<FailedTimers>>,
    /// The state of the continuous backup, if the leader writes one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<crate::wire::v1::BackupStatus>,
    /// Whether the cluster was restored from a continuous backup, and has not been resumed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
    /// The highest index that any member knows to be committed.
    pub committed: u64,
    /// The members, ordered by id.
    pub members: Vec<MemberHealth>,
    /// The number of additional voters that can fail without losing the quorum, or null if no quorum is reachable.
    pub may_fail: Option<u64>,
    /// The zone failures that the cluster survives. Present if a voter has declared a zone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zones: Option<crate::wire::v1::ZoneTolerance>,
    /// The desired topology, if one is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topology: Option<crate::wire::v1::Topology>,
    /// The number of binary protocol connections to all members, by client release.
    pub clients: BTreeMap<String, u64>,
    /// The HTTP addresses of the cluster that has taken over from this one, if any.
    pub served_at: Vec<String>,
    /// The state of the standbys, if the cluster has any, or a bound on their lag.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<crate::wire::v1::StandbyStatus>,
}

/// A member, and the status that it reports. The fields from `role` on are null if it is unreachable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct MemberHealth {
    /// The member's node id.
    pub node: u64,
    /// The member's name.
    pub name: String,
    /// The address for HTTP and the binary client protocol.
    pub http_address: String,
    /// The address for the peer protocol.
    pub peer_address: String,
    /// Whether the member is a voter.
    pub voter: bool,
    /// The member's zone. Omitted if the member has not declared one.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub zone: String,
    /// Whether the member is a standby.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub standby: bool,
    /// The version of the member's binary, for display.
    pub binary: String,
    /// Whether the member responded.
    pub reachable: bool,
    /// The reason why the member is not ready to serve, if any.
    pub not_ready: Option<String>,
    /// The reason why the member is unreachable, if it is.
    pub error: Option<String>,
    /// The member's Raft role.
    pub role: Option<Role>,
    /// The index of the last entry in the member's log.
    pub last: Option<u64>,
    /// The highest index that the member knows to be committed.
    pub committed: Option<u64>,
    /// The index of the last entry that the member has applied.
    pub applied: Option<u64>,
    /// The number of entries that are committed in the cluster but not yet applied by this member.
    pub lag: Option<u64>,
    /// The digest at the `applied` index.
    pub digest: Option<String>,
    /// The reason why the member stopped applying entries, if it is parked.
    pub parked: Option<String>,
    /// The reason why the member rejects commands as leader, or would if it were the leader.
    pub refuses: Option<String>,
    /// The offset of the member's clock from the clocks of most voters, in milliseconds.
    pub clock_off_ms: Option<u64>,
    /// The uptime of the member's process, in milliseconds.
    pub process_ms: Option<u64>,
    /// The size of the node's rows as of its last checkpoint. Present from level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub live_bytes: Option<u64>,
    /// The size of the files that hold those rows, including overwritten and deleted ones. Present from level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored_bytes: Option<u64>,
}

/// The measurements of one member over the sampling interval. Unknown values are null.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct MemberMetrics {
    /// The member's node id.
    pub node: u64,
    /// The member's name.
    pub name: String,
    /// The member's HTTP address.
    pub http: String,
    /// Whether the member responded.
    pub answers: bool,
    /// Whether the member considers itself the leader.
    pub leads: bool,
    /// The reason why the member is parked, if it is.
    pub parked: Option<String>,
    /// The reason why the member's readiness check fails, if it does.
    pub not_ready: Option<String>,
    /// The latency of `fdatasync` on the log.
    pub fsync: Option<Latency>,
    /// The time to apply one entry.
    pub apply: Option<Latency>,
    /// The number of entries that are committed but not yet applied.
    pub apply_lag_entries: Option<f64>,
    /// The time for which the member applied nothing although entries were pending.
    pub apply_stood_seconds: Option<f64>,
    /// The latency of the leader's appends to this member, including the member's sync.
    pub append: Option<Latency>,
    /// The round-trip time of the leader's heartbeats to this member. It involves no disk I/O.
    pub heartbeat: Option<Latency>,
    /// Whether the member responded to the leader's most recent request.
    pub reached_by_leader: Option<bool>,
    /// The free disk space.
    pub disk_free_bytes: Option<f64>,
    /// The size of the disk.
    pub disk_total_bytes: Option<f64>,
    /// The offset of the member's clock from the clocks of most voters.
    pub clock_off_seconds: Option<f64>,
    /// The number of elections that the member observed in the last ten minutes.
    pub elections: u64,
    /// The time by which log time is ahead of the clocks.
    pub log_ahead_ms: u64,
    /// The resident memory of the process.
    pub memory_bytes: Option<f64>,
}

/// A summary of a latency histogram.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Latency {
    /// The median.
    pub p50_seconds: f64,
    /// The 99th percentile.
    pub p99_seconds: f64,
    /// The number of samples.
    pub count: f64,
    /// Whether the samples cover the member's whole uptime, because there were none in the sampling interval.
    pub since_start: bool,
}

/// The complete response of `GET /readyz`: a [`Health`], and the fields that were added after release 0.2.0.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Readiness {
    /// The result of the check.
    #[serde(flatten)]
    pub health: Health,
    /// The kind of failure: `no_leader`, `member_parked`, `member_lagging` or `member_not_ready`. It is `no_leader` only if
    /// the node has no other problem.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<HealthCode>,
}

impl Readiness {
    /// Combines the parts of a response.
    #[must_use]
    pub fn new(health: Health, code: Option<HealthCode>) -> Readiness {
        Readiness { health, code }
    }
}

/// A problem that a node has detected in its cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct NodeProblem {
    /// The code under which `GET /v1/health` reports the problem.
    pub code: HealthCode,
    /// The description, which also appears in `troubles`.
    pub cause: String,
}

impl NodeProblem {
    /// Combines a code and a description.
    #[must_use]
    pub fn new(code: HealthCode, cause: String) -> NodeProblem {
        NodeProblem { code, cause }
    }
}

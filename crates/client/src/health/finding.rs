//! The severity and remedy of each kind of finding.

use crate::wire::HealthSeverity::{Critical, Info, Warning};
use crate::wire::{HealthCode, HealthFinding, HealthSeverity};

impl HealthFinding {
    pub(super) fn new(code: HealthCode, cause: impl Into<String>) -> HealthFinding {
        HealthFinding {
            code,
            severity: severity(code),
            cause: cause.into(),
            remedy: remedy(code).to_owned(),
            node: None,
            name: None,
            application: None,
        }
    }

    pub(super) fn on_node(mut self, node: u64, name: &str) -> HealthFinding {
        (self.node, self.name) = (Some(node), Some(name.to_owned()));
        self
    }

    pub(super) fn in_application(mut self, application: &str) -> HealthFinding {
        self.remedy = self.remedy.replace("APP", application);
        self.application = Some(application.to_owned());
        self
    }
}

/// Returns whether the cause of a finding with this code quotes a member's message, which already says what to do.
#[must_use]
pub fn cause_includes_remedy(code: HealthCode) -> bool {
    use HealthCode as C;
    matches!(
        code,
        C::MemberUnreachable
            | C::MemberParked
            | C::MemberNotReady
            | C::DiskFull
            | C::ChangeBlocked
            | C::IntegrityProblem
            | C::DuplicateNode
            | C::OwnershipUnresolved
            | C::MigrationBlocked
            | C::SuccessorUnavailable
            | C::CutoverIncomplete
            | C::MigrationStalled
            | C::MigrationLagging
            | C::MigrationDiverged
            | C::MigrationTargetSilent
            | C::RevertUnavailable
            | C::FinalizeIncomplete
            | C::SplitBrain
            | C::TopologyDeviation
            | C::StandbyNotReady
            | C::ChangeWaiting
            | C::ErasureOverdue
            | C::EventsLost
            | C::EventsUnserved
            | C::PinIgnored
            | C::StreamHidden
    )
}

fn severity(code: HealthCode) -> HealthSeverity {
    use HealthCode as C;
    match code {
        C::NoLeader | C::MemberParked | C::DiskFull | C::DigestMismatch | C::IntegrityProblem | C::ForwardingFailed => {
            Critical
        }
        C::DuplicateNode | C::OwnershipUnresolved | C::SuccessorUnavailable | C::CutoverIncomplete => Critical,
        C::SplitBrain | C::MemberStalled | C::CommitsStalled | C::HistoryConflict => Critical,
        C::ReplicationStalled | C::EvidenceMissing => Warning,
        C::ClusterPaused | C::BackupLagging | C::BackupGap | C::TieringFailing => Warning,
        C::KafkaLimitReached | C::CallsFailed | C::CallsDelayed | C::TaskFailing => Warning,
        C::BackupSnapshotOverdue | C::BackupLoss | C::TieringDamaged => Warning,
        C::BackupRetrying | C::BackupDamaged => Info,
        C::MigrationStalled | C::MigrationLagging | C::MigrationDiverged | C::MigrationTargetSilent => Warning,
        C::RevertUnavailable | C::FinalizeIncomplete | C::IdempotencyKeysRejected | C::RowsUnreadable => Warning,
        C::TimersHeld | C::ApplierBusy | C::ErasureOverdue | C::EventsLost => Warning,
        C::TopologyDeviation | C::EventsUnserved | C::PinIgnored | C::StreamHidden => Warning,
        C::LeaderDisplaced => Info,
        C::StandbyLagExceeded => Critical,
        C::StandbyLagging | C::StandbyNotReady | C::StandbyBoundIneffective => Warning,
        C::MigrationBlocked
        | C::MemberUnreachable
        | C::MemberLagging
        | C::MemberNotReady
        | C::ClockSkew
        | C::FrequentElections => Warning,
        C::ChangeBlocked | C::TimersUncounted | C::TimersLate | C::TimersFailed | C::Unrecognised => Warning,
        C::PeerUnreachable | C::DiskSpaceLow | C::SlowFsync | C::SlowApply | C::SlowNetwork => Warning,
        C::CertificateExpiring | C::CaExpiring | C::TokenExpiring | C::JwtKeysMissing => Warning,
        C::HighLatency | C::LogTimeAhead | C::LevelFault => Info,
        C::ChangeWaiting | C::TlsQuietPeriod | C::LevelPending | C::MembershipPending => Info,
    }
}

const CUTOVER_REMEDY: &str = "check that both clusters are running and can reach each other; if neither serves, run `seachange migrate \
     switch --from OTHER` at the cluster that should serve";
const LEADER_REMEDY: &str = "commands are blocked until a majority of the voters are running and can reach each other; if most voters \
     are permanently lost, use `seachange standby promote` if there are standbys, or else `seachange recover`";
const SUCCESSOR_REMEDY: &str = "start the successor, or run `seachange migrate reopen` if it is permanently lost";
const CHANGE_REMEDY: &str = "resolve the blocker or abort the change; see docs/runbooks/stuck-change.md";
const TIMERS_REMEDY: &str = "see the errors with `seachange app timers failed APP`, then deploy a fix, or run `seachange app timers \
     retry` or `cancel`";
const CA_REMEDY: &str =
    "rotate the CA, or run `seachange tls distrust` if it is unused; see docs/guides/certificates.md";
const BACKUP_REMEDY: &str = "see docs/runbooks/failing-backup.md";
const KEYS_REMEDY: &str = "raise idempotency-key-bytes or, after a migration, set idempotency-keys-paused to 0";
const STANDBY_LAG_REMEDY: &str =
    "check the link between the zones and the standby's disk; `seachange doctor` measures both";
const SUSPENSION_REMEDY: &str =
    "restore the standbys or their link, or run `seachange settings unset standby-lag-max-ms`";
const STALL_REMEDY: &str = "check the disks and the network, and see docs/runbooks/slow-node.md";
const TOKEN_REMEDY: &str = "find it with `seachange token list`, then create a new one for its principal, or revoke it";
const UNREADABLE_REMEDY: &str = "see the rows with `seachange app convert APP`, then repair them and run `seachange app convert APP --resume` \
     (level 4), or finalize a version that can convert them";

/// Returns the remedy for a code, as a clause that can follow the cause after a colon. `APP` is a placeholder for the
/// application's name.
fn remedy(code: HealthCode) -> &'static str {
    use HealthCode as C;
    match code {
        C::NoLeader => LEADER_REMEDY,
        C::MemberUnreachable => "check the process and the network, and replace the node if it is permanently lost",
        C::MemberParked => "follow the instructions in the cause, and see docs/runbooks/parked-node.md",
        C::MemberLagging => "if it does not catch up, run `seachange doctor` to find the cause",
        C::MemberNotReady => "see the table of readiness reasons in docs/guides/monitoring.md",
        C::DiskFull | C::DiskSpaceLow => "free some disk space, or enlarge the disk",
        C::ClockSkew => "synchronize it",
        C::FrequentElections => "check for an unreliable network, stalled machines and full disks (`seachange doctor`)",
        C::DigestMismatch => "see docs/runbooks/diverged-node.md",
        C::IntegrityProblem => "follow the instructions in the cause, and see the matching runbook in docs/runbooks",
        C::DuplicateNode => "stop the copy immediately, and see docs/runbooks/duplicate-node.md",
        C::OwnershipUnresolved => "follow the instructions in the cause, and see docs/guides/reverting-a-migration.md",
        C::MigrationBlocked => "fix the row or the migration's program, and run `seachange migrate resume`",
        C::SuccessorUnavailable | C::ForwardingFailed => SUCCESSOR_REMEDY,
        C::CutoverIncomplete => CUTOVER_REMEDY,
        C::MigrationStalled
        | C::MigrationLagging
        | C::MigrationDiverged
        | C::MigrationTargetSilent
        | C::RevertUnavailable
        | C::FinalizeIncomplete => "follow the instructions in the cause, and see docs/runbooks/stuck-migration.md",
        C::KafkaLimitReached => "delete unused groups, and see the limits in docs/reference/kafka-protocol.md",
        C::SplitBrain => "stop one of the clusters immediately, and see docs/runbooks/split-brain.md",
        C::ChangeBlocked | C::ChangeWaiting => CHANGE_REMEDY,
        C::ClusterPaused => "check its data, then run `seachange resume`",
        C::BackupLagging | C::BackupRetrying | C::BackupSnapshotOverdue | C::BackupLoss => BACKUP_REMEDY,
        C::BackupGap | C::BackupDamaged => "`seachange backup verify` shows the entries that can be restored",
        C::TieringFailing | C::TieringDamaged => "see the section on failures in docs/guides/tiered-storage.md",
        C::CallsFailed => "see the errors with `seachange call list APP`, then deploy a fix, or retry or cancel them",
        C::CallsDelayed => "see `seachange call list`, and the section on monitoring in docs/guides/calls.md",
        C::TaskFailing => {
            "check the node's log and disk, and report any panic; if the node is the leader, transfer the leadership"
        }
        C::RowsUnreadable => UNREADABLE_REMEDY,
        C::ApplierBusy => "make the command cheaper, send fewer of them, or revert the version that made it slow",
        C::TimersHeld => "review them, and run `seachange app timers resume-held` or `cancel-held`",
        C::IdempotencyKeysRejected => KEYS_REMEDY,
        C::MemberStalled | C::CommitsStalled | C::ReplicationStalled | C::EvidenceMissing => STALL_REMEDY,
        C::HistoryConflict => "keep all data directories, and see docs/runbooks/conflicting-histories.md",
        C::StandbyLagging => STANDBY_LAG_REMEDY,
        C::StandbyNotReady => "follow the instructions in the cause; `seachange standby status` shows all standbys",
        C::StandbyLagExceeded => SUSPENSION_REMEDY,
        C::StandbyBoundIneffective => "add standbys with `seachange serve --standby`, or unset the setting",
        C::ErasureOverdue => "follow the instructions in the cause, and see docs/guides/erasing-data.md",
        C::EventsLost => "follow the instructions in the cause, and see docs/runbooks/damaged-node.md",
        C::EventsUnserved | C::PinIgnored => "follow the instructions in the cause; see `seachange stream formats`",
        C::StreamHidden => "delete the topic, or emit to a new stream; see docs/guides/streams.md",
        C::TimersUncounted => "try again",
        C::TimersLate => "if it does not shrink, schedule fewer timers or make their commands cheaper",
        C::TimersFailed => TIMERS_REMEDY,
        C::PeerUnreachable | C::SlowNetwork => "check the network between the nodes",
        C::SlowFsync => "check for other load on the disk, or use a faster one",
        C::SlowApply => "check for CPU starvation and for expensive commands",
        C::HighLatency => "sample again while the cluster is under load",
        C::LogTimeAhead => "no action is needed except to keep the clocks synchronized (NTP)",
        C::LevelFault => "upgrade all members and raise the level; `seachange level` shows what prevents that",
        C::CertificateExpiring => "renew it; see docs/guides/certificates.md",
        C::CaExpiring => CA_REMEDY,
        C::TokenExpiring => TOKEN_REMEDY,
        C::JwtKeysMissing => "the node's log has the reason; if it is the leader, transfer the leadership",
        C::TlsQuietPeriod => "the minute starts again whenever such a client connects",
        C::LevelPending => "to keep a rollback possible, run `seachange level hold`",
        C::MembershipPending => "`seachange members list` shows the members",
        C::TopologyDeviation | C::LeaderDisplaced => "see the desired topology in docs/guides/membership.md",
        C::Unrecognised => "upgrade the client",
    }
}

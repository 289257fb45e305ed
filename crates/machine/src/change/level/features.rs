//! The features that each level enables. Apply checks for a feature by name, and never compares level numbers.
//!
//! The behavior of a released level never changes, so that nodes of different releases apply the same entries
//! identically. Anything that changes a reply, or a byte of entries, state, snapshots or digests, must be a feature of
//! a later level.

use crate::Level;

/// A behavior that is enabled from a certain level.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Feature {
    /// A table that the active version does not declare retains its rows under its name.
    KeptTables,
    /// A session rejects a different request that reuses a sequence number.
    RequestHashes,
    /// The failure of a command that panicked includes the panic message.
    PanicTexts,
    /// A change can proceed without voters that are down.
    AbsentVoters,
    /// Human-readable messages are excluded from the digest, so that a new binary can reword them.
    WordlessDigests,
    /// Settings can be made cluster-wide.
    Settings,
    /// A node forwards commands to the leader over its existing peer connection.
    PassedCommands,
    /// Members can be removed and replaced.
    Members,
    /// Tables can have secondary indexes.
    Indexes,
    /// Tables can have change feeds.
    Feeds,
    /// Applications can schedule commands with timers.
    Timers,
    /// An upgrade can move rows between tables.
    Moves,
    /// A version can have a configuration in addition to its code.
    Config,
    /// The catalog records when each table was last written.
    TableUse,
    /// Rows can be migrated from another cluster.
    Migrations,
    /// A cluster can take over another cluster's clients.
    Takeovers,
    /// Roles are replicated through the log, and requests are audited.
    Access,
    /// Kafka topics, producers and consumer groups are supported.
    Topics,
    /// Session ids, producer ids, feed cursors and random numbers differ after a recovery or a restore.
    UniqueIds,
    /// A topic's retention counts from the later of a record's timestamp and its append time.
    AppendTimes,
    /// A timer records the version of its payload when it is scheduled.
    TimerVersions,
    /// A timer whose command fails is retained and retried.
    FailedTimers,
    /// A manifest can reserve commands for timers.
    InternalCommands,
    /// Unique indexes also compare arrays, objects, and long strings and numbers.
    UniqueValues,
    /// A revert reports the rows of a split table that it restores with a part missing.
    PartialRows,
    /// Old versions of an application move from the catalog to a table.
    VersionArchive,
    /// Applications are scheduled round-robin when more timers are due than one entry can run.
    FairTimers,
    /// An expired row cannot be read, even before it is deleted.
    HiddenExpiredRows,
    /// Rehearsals compare timers and expiry times.
    RehearsedTimers,
    /// Commands of the built-in `documents` application are authorized per collection and per referenced file.
    CollectionGrants,
    /// The built-in `documents` module is upgraded, and a change of expiry rules applies to existing documents.
    DocumentsUpgrade,
    /// Migrations read a journal of all changes, track the origin of each row, and are verified before a switch.
    VerifiedMigrations,
    /// Joining can be restricted to admitted names.
    Admission,
    /// Individual certificates can be revoked.
    Revocation,
    /// A role can have the right `backup`.
    BackupRight,
    /// Requested backups, and changes of a node's continuous backup settings, are audited.
    BackupAudit,
    /// Kafka producers can use transactions.
    Transactions,
    /// All of Kafka's topic configs are accepted and validated, and an empty topic can change its cleanup policy.
    TopicConfigs,
    /// An entry can contain a Kafka batch that is larger than other entries may be.
    LargeBatches,
    /// Empty groups do not count toward the group limit, groups can be larger, and a static member that restarts with
    /// other topics causes a rebalance.
    GroupLimits,
    /// New tokens can be used with SCRAM-SHA-512.
    ScramSha512,
    /// A member can advertise several Kafka listeners.
    KafkaListeners,
    /// Closed segments of streams and topics can be moved to object storage.
    TieredStorage,
}

impl Feature {
    /// All features, ordered by level.
    pub const ALL: [Feature; 43] = [
        Feature::KeptTables,
        Feature::RequestHashes,
        Feature::PanicTexts,
        Feature::AbsentVoters,
        Feature::WordlessDigests,
        Feature::Settings,
        Feature::PassedCommands,
        Feature::Members,
        Feature::Indexes,
        Feature::Feeds,
        Feature::Timers,
        Feature::Moves,
        Feature::Config,
        Feature::TableUse,
        Feature::Migrations,
        Feature::Takeovers,
        Feature::Access,
        Feature::Topics,
        Feature::UniqueIds,
        Feature::AppendTimes,
        Feature::TimerVersions,
        Feature::FailedTimers,
        Feature::InternalCommands,
        Feature::UniqueValues,
        Feature::PartialRows,
        Feature::VersionArchive,
        Feature::FairTimers,
        Feature::HiddenExpiredRows,
        Feature::RehearsedTimers,
        Feature::CollectionGrants,
        Feature::DocumentsUpgrade,
        Feature::VerifiedMigrations,
        Feature::Admission,
        Feature::Revocation,
        Feature::BackupRight,
        Feature::BackupAudit,
        Feature::Transactions,
        Feature::TopicConfigs,
        Feature::LargeBatches,
        Feature::GroupLimits,
        Feature::ScramSha512,
        Feature::KafkaListeners,
        Feature::TieredStorage,
    ];

    /// Returns the first level that has this feature.
    #[must_use]
    pub fn level(self) -> Level {
        match self {
            Feature::KeptTables
            | Feature::RequestHashes
            | Feature::PanicTexts
            | Feature::AbsentVoters
            | Feature::WordlessDigests
            | Feature::Settings
            | Feature::PassedCommands
            | Feature::Members
            | Feature::Indexes
            | Feature::Feeds
            | Feature::Timers
            | Feature::Moves
            | Feature::Config
            | Feature::TableUse
            | Feature::Migrations
            | Feature::Takeovers
            | Feature::Access
            | Feature::Topics => Level(2),
            Feature::UniqueIds
            | Feature::AppendTimes
            | Feature::TimerVersions
            | Feature::FailedTimers
            | Feature::InternalCommands
            | Feature::UniqueValues
            | Feature::PartialRows
            | Feature::VersionArchive
            | Feature::FairTimers
            | Feature::HiddenExpiredRows
            | Feature::RehearsedTimers
            | Feature::CollectionGrants
            | Feature::DocumentsUpgrade
            | Feature::VerifiedMigrations
            | Feature::Admission
            | Feature::Revocation
            | Feature::BackupRight
            | Feature::BackupAudit
            | Feature::Transactions
            | Feature::TopicConfigs
            | Feature::LargeBatches
            | Feature::GroupLimits
            | Feature::ScramSha512
            | Feature::KafkaListeners
            | Feature::TieredStorage => Level(3),
        }
    }

    /// Returns a human-readable description of the limitation of a cluster without this feature.
    #[must_use]
    pub fn fault(self) -> &'static str {
        match self {
            Feature::KeptTables => {
                "if a version drops a table and a later version declares it again, the table is empty and its old \
                 rows are inaccessible"
            }
            Feature::RequestHashes => {
                "a different command that reuses a session and sequence number receives the first command's reply, \
                 and is not applied"
            }
            Feature::PanicTexts => {
                "if an application panics, the command's error omits the panic message, which appears only in the \
                 node logs"
            }
            Feature::AbsentVoters => "an application upgrade waits indefinitely for a voter that is down",
            Feature::WordlessDigests => {
                "nodes whose binaries word the same failure differently are reported as diverged"
            }
            Feature::Settings => {
                "there are no cluster-wide settings, so stream retention depends on the flags of the current leader"
            }
            Feature::Members => "a permanently lost voter cannot be removed or replaced",
            Feature::Indexes => "tables cannot have indexes, so applications must maintain their own",
            Feature::Feeds => "tables have no change feeds, so clients must read a table again to detect changes",
            Feature::Timers => "applications have no timers, so an external client must send scheduled commands",
            Feature::Moves => "rows cannot be moved between tables, so applications must copy them",
            Feature::Config => "versions have no configuration, so settings must be compiled into the code",
            Feature::TableUse => "the time of a table's last write is not recorded",
            Feature::Migrations => "rows cannot be migrated from another cluster, and must be copied manually",
            Feature::Access => {
                "there is no access control or audit stream, so any client that reaches a node has full access"
            }
            Feature::Topics => "Kafka clients are not supported",
            Feature::UniqueIds => {
                "after a recovery or a restore, session ids can be issued again, and a command can then be acknowledged without being applied"
            }
            Feature::AppendTimes => {
                "Kafka records with timestamps older than the topic's retention, as in a backfill, are acknowledged and then deleted"
            }
            Feature::TimerVersions => "a timer runs as payload version 1, so an upcast can convert its payload twice",
            Feature::FailedTimers => "a timer whose command fails is lost with its payload",
            Feature::InternalCommands => "clients can send every command that timers can run",
            Feature::UniqueValues => "a unique index accepts duplicate arrays, objects and strings over 1 KiB",
            Feature::PartialRows => {
                "reverting a table split restores a partial document, without a warning, if a row was deleted from only one of the new tables"
            }
            Feature::VersionArchive => "changing an application or a collection gets slower with every past change",
            Feature::FairTimers => "a backlog of one application's timers delays the timers of all applications",
            Feature::HiddenExpiredRows => "an expired row can be read until it is deleted",
            Feature::RehearsedTimers => "rehearsals do not compare timers or expiry times",
            Feature::CollectionGrants => "write access cannot be limited to individual collections",
            Feature::DocumentsUpgrade => {
                "documents are deleted at their old expiry time after a collection's expire_after_ms is removed or extended"
            }
            Feature::VerifiedMigrations => {
                "a switch to another cluster is not verified, and its migration can miss deletions and changes of expiry times"
            }
            Feature::Admission => "every holder of a node certificate can join the cluster",
            Feature::Revocation => "a certificate can be invalidated only by replacing its certificate authority",
            Feature::BackupRight => "taking a backup requires the permission to operate the cluster",
            Feature::BackupAudit => "backups and changes of the backup settings are not audited",
            Feature::Transactions => "Kafka producers cannot use transactions",
            Feature::TopicConfigs => {
                "some of Kafka's topic configs are rejected, and an empty topic cannot be made compacted"
            }
            Feature::LargeBatches => "a Kafka batch is limited to 3 MiB",
            Feature::GroupLimits => {
                "abandoned Kafka consumer groups count toward the limit of 2,000 groups, and a static member that restarts with other topics is not assigned them"
            }
            Feature::ScramSha512 => "tokens cannot be used with SCRAM-SHA-512",
            Feature::KafkaListeners => "a node can advertise only one Kafka listener",
            Feature::TieredStorage => "all streams and topics must fit on each node's disk",
            Feature::Takeovers => {
                "another cluster cannot take over this cluster's clients, which must be redirected manually"
            }
            Feature::PassedCommands => {
                "a follower forwards each HTTP command to the leader over a new connection, which adds latency"
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Catalog, LEVEL_MAX};

    #[test]
    fn maximum_level_has_every_feature() {
        let at = |level| Catalog {
            cluster: crate::ClusterCatalog {
                level,
                ..crate::ClusterCatalog::default()
            },
            ..Catalog::default()
        };
        assert_eq!(at(LEVEL_MAX).faults().count(), 0);
        assert_eq!(at(Level(1)).faults().count(), Feature::ALL.len());
        assert!(Feature::ALL.iter().all(|feature| feature.level() <= LEVEL_MAX));
    }
}

//! The features that each level enables. Apply checks for a feature by name, and never compares level numbers.
//!
//! The behavior of a released level never changes, so that nodes of different releases apply the same entries
//! identically. Anything that changes a reply, or a byte of entries, state, snapshots or digests, must be a feature of
//! a later level.

use crate::Level;

/// Defines [`Feature`] from one row per feature: its name, its level, and the limitation of a cluster without it.
macro_rules! features {
    ($($(#[$about:meta])* $name:ident $level:literal $fault:literal;)*) => {
        /// A behavior that is enabled from a certain level.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Feature {
            $($(#[$about])* $name,)*
        }

        impl Feature {
            /// All features, ordered by level.
            pub const ALL: [Feature; [$($level),*].len()] = [$(Feature::$name),*];

            /// Returns the first level that has this feature.
            #[must_use]
            pub fn level(self) -> Level {
                match self {
                    $(Feature::$name => Level($level),)*
                }
            }

            /// Returns a human-readable description of the limitation of a cluster without this feature.
            #[must_use]
            pub fn fault(self) -> &'static str {
                match self {
                    $(Feature::$name => $fault,)*
                }
            }
        }
    };
}

features! {
    /// A table that the active version does not declare retains its rows under its name.
    KeptTables 2
        "if a version drops a table and a later version declares it again, the table is empty and its old rows are \
         inaccessible";
    /// A session rejects a different request that reuses a sequence number.
    RequestHashes 2
        "a different command that reuses a session and sequence number receives the first command's reply, and is not \
         applied";
    /// The failure of a command that panicked includes the panic message.
    PanicTexts 2
        "if an application panics, the command's error omits the panic message, which appears only in the node logs";
    /// A change can proceed without voters that are down.
    AbsentVoters 2 "an application upgrade waits indefinitely for a voter that is down";
    /// Human-readable messages are excluded from the digest, so that a new binary can reword them.
    WordlessDigests 2 "nodes whose binaries word the same failure differently are reported as diverged";
    /// Settings can be made cluster-wide.
    Settings 2 "there are no cluster-wide settings, so stream retention depends on the flags of the current leader";
    /// A node forwards commands to the leader over its existing peer connection.
    PassedCommands 2 "a follower forwards each HTTP command to the leader over a new connection, which adds latency";
    /// Members can be removed and replaced.
    Members 2 "a permanently lost voter cannot be removed or replaced";
    /// Tables can have secondary indexes.
    Indexes 2 "tables cannot have indexes, so applications must maintain their own";
    /// Tables can have change feeds.
    Feeds 2 "tables have no change feeds, so clients must read a table again to detect changes";
    /// Applications can schedule commands with timers.
    Timers 2 "applications have no timers, so an external client must send scheduled commands";
    /// An upgrade can move rows between tables.
    Moves 2 "rows cannot be moved between tables, so applications must copy them";
    /// A version can have a configuration in addition to its code.
    Config 2 "versions have no configuration, so settings must be compiled into the code";
    /// The catalog records when each table was last written.
    TableUse 2 "the time of a table's last write is not recorded";
    /// Rows can be migrated from another cluster.
    Migrations 2 "rows cannot be migrated from another cluster, and must be copied manually";
    /// A cluster can take over another cluster's clients.
    Takeovers 2 "another cluster cannot take over this cluster's clients, which must be redirected manually";
    /// Roles are replicated through the log, and requests are audited.
    Access 2 "there is no access control or audit stream, so any client that reaches a node has full access";
    /// Kafka topics, producers and consumer groups are supported.
    Topics 2 "Kafka clients are not supported";
    /// Session ids, producer ids, feed cursors and random numbers differ after a recovery or a restore.
    UniqueIds 3
        "after a recovery or a restore, session ids can be issued again, and a command can then be acknowledged \
         without being applied";
    /// A topic's retention counts from the later of a record's timestamp and its append time.
    AppendTimes 3
        "Kafka records with timestamps older than the topic's retention, as in a backfill, are acknowledged and then \
         deleted";
    /// A timer records the version of its payload when it is scheduled.
    TimerVersions 3 "a timer runs as payload version 1, so an upcast can convert its payload twice";
    /// A timer whose command fails is retained and retried.
    FailedTimers 3 "a timer whose command fails is lost with its payload";
    /// A manifest can reserve commands for timers.
    InternalCommands 3 "clients can send every command that timers can run";
    /// Unique indexes also compare arrays, objects, and long strings and numbers.
    UniqueValues 3 "a unique index accepts duplicate arrays, objects and strings over 1 KiB";
    /// A `*` in an indexed field selects every element of an array.
    ElementIndexes 3 "the elements of an array cannot be indexed";
    /// A revert reports the rows of a split table that it restores with a part missing.
    PartialRows 3
        "reverting a table split restores a partial document, without a warning, if a row was deleted from only one \
         of the new tables";
    /// Old versions of an application move from the catalog to a table.
    VersionArchive 3 "changing an application or a collection gets slower with every past change";
    /// Applications are scheduled round-robin when more timers are due than one entry can run.
    FairTimers 3 "a backlog of one application's timers delays the timers of all applications";
    /// An expired row cannot be read, even before it is deleted.
    HiddenExpiredRows 3 "an expired row can be read until it is deleted";
    /// Rehearsals compare timers and expiry times.
    RehearsedTimers 3 "rehearsals do not compare timers or expiry times";
    /// Commands of the built-in `documents` application are authorized per collection and per referenced file.
    CollectionGrants 3 "write access cannot be limited to individual collections";
    /// The built-in `documents` module is upgraded, and a change of expiry rules applies to existing documents.
    DocumentsUpgrade 3
        "documents are deleted at their old expiry time after a collection's expire_after_ms is removed or extended";
    /// Migrations read a journal of all changes, track the origin of each row, and are verified before a switch.
    VerifiedMigrations 3
        "a switch to another cluster is not verified, and its migration can miss deletions and changes of expiry \
         times";
    /// Joining can be restricted to admitted names.
    Admission 3 "every holder of a node certificate can join the cluster";
    /// Individual certificates can be revoked.
    Revocation 3 "a certificate can be invalidated only by replacing its certificate authority";
    /// A role can have the right `backup`.
    BackupRight 3 "taking a backup requires the permission to operate the cluster";
    /// Requested backups, and changes of a node's continuous backup settings, are audited.
    BackupAudit 3 "backups and changes of the backup settings are not audited";
    /// Kafka producers can use transactions.
    Transactions 3 "Kafka producers cannot use transactions";
    /// All of Kafka's topic configs are accepted and validated, and an empty topic can change its cleanup policy.
    TopicConfigs 3 "some of Kafka's topic configs are rejected, and an empty topic cannot be made compacted";
    /// An entry can contain a Kafka batch that is larger than other entries may be.
    LargeBatches 3 "a Kafka batch is limited to 3 MiB";
    /// Empty groups do not count toward the group limit, groups can be larger, and a static member that restarts with
    /// other topics causes a rebalance.
    GroupLimits 3
        "abandoned Kafka consumer groups count toward the limit of 2,000 groups, and a static member that restarts \
         with other topics is not assigned them";
    /// New tokens can be used with SCRAM-SHA-512.
    ScramSha512 3 "tokens cannot be used with SCRAM-SHA-512";
    /// A member can advertise several Kafka listeners.
    KafkaListeners 3 "a node can advertise only one Kafka listener";
    /// Closed segments of streams and topics can be moved to object storage.
    TieredStorage 3 "all streams and topics must fit on each node's disk";
    /// Applications can call other systems over HTTP.
    Calls 3 "applications cannot call other systems";
    /// The host retains the values that a conversion or a move loses, and restores them in the other direction.
    Remainders 4
        "a revert loses the values that the other version cannot represent, and a move deletes the rows that it does \
         not take";
    /// Rows are converted through intermediate shapes, so a version need not know the shapes of reverted versions.
    ConversionRoutes 4 "every version must convert the shapes of all reverted versions";
    /// A timer whose payload cannot be parsed is retained as a failed timer.
    MalformedTimers 4 "a timer is deleted if the active version cannot parse its payload";
    /// A call whose result the active version cannot handle waits for a version that can.
    HeldCalls 4 "after a revert, calls are sent although no version can handle their results";
    /// The catalog records which moves have been applied, instead of inferring that from version numbers.
    AppliedSteps 4 "a hotfix or a skipped version can make a later upgrade skip a table move";
    /// A version with the same layout can replace the new version of an open change.
    Replacements 4 "a faulty version must be finalized or reverted before its fix can be deployed";
    /// A version can declare conversions between neighboring shapes, which the host chains.
    ChainedConversions 4 "a version must convert every earlier shape directly";
    /// The audit record of a change to the documents application names the collections.
    AuditedCollections 4 "the audit log does not say which collection was created, changed or dropped";
    /// A takeover copies timers, calls and sessions before the fence.
    Precopy 4 "the pause of a cutover grows with the number of timers, calls and sessions";
    /// A version can declare steps, which convert groups of rows.
    Steps 4 "a change that involves several rows cannot be declared";
    /// Upgrades compare the schemas of rows and payloads, and writes preserve the fields that a schema does not declare.
    RowSchemas 4 "an upgrade is accepted although a revert would leave rows that the old version cannot read";
    /// An upgrade checks every stored row before its switch.
    RowChecks 4 "an upgrade does not wait for rows that the new version cannot read, unless it has --verify-data";
    /// Kafka ACLs are stored and enforced as given.
    Acls 4 "Kafka ACLs are converted to grants, which can allow more than the ACLs do";
    /// Topic configs have cluster-wide defaults.
    TopicDefaults 4 "the defaults of topic configs cannot be changed";
    /// Topics can be migrated from a Kafka cluster.
    KafkaImports 4 "topics cannot be migrated from a Kafka cluster";
    /// A compacted topic stores the size and hashes of each key's newest record.
    RecordSummaries 4 "the compaction of a topic reads each record that it deletes";
    /// Kafka producers are indexed by partition.
    ProducerIndex 4 "DescribeProducers reads the producers of all partitions";
    /// A command can have an `Idempotency-Key` instead of a session.
    RequestKeys 4 "requests with the header Idempotency-Key are rejected";
    /// Commands can draw random numbers from a generator that is keyed by a replicated secret.
    KeyedRandom 4 "a client that receives one random value of a command can predict the others";
    /// A scan merges only those of its command's writes that can be in its page.
    BoundedScans 4 "a command that alternates scans and writes can take quadratic time";
    /// Writes also preserve a field that the writer declares only for other variants of a tagged union.
    VariantFields 5 "a write can lose a field that its version declares only for another variant of a tagged union";
    /// An imported row preserves the undeclared fields of the row that it replaces, as a command's write does.
    ImportedFields 5 "an import discards the fields that only another version declares from the rows that it replaces";
    /// Each stored reply names its application and collections, so that a purge can delete it.
    ReplyOwners 5
        "after a purge, a repeated idempotency key or sequence number returns the purged reply, and its command is lost";
    /// The journal has the changes of timers and calls, whose copies are held if a migration ends without a cutover.
    JournaledTimers 5
        "a stopped migration lacks the source's timers and calls, and a reopened cluster has those from its cutover";
    /// A fenced cluster does not trim its streams, because the cluster that takes over would miss that.
    FencedTrims 5 "events that are trimmed during a cutover can return";
    /// The rows of imports and migrations are checked against the row schema, and displace restored duplicates.
    CheckedImports 5 "an import or a migration can store rows that the application cannot read, without reporting them";
    /// A fenced cluster neither switches nor reverts an upgrade on request, because the cutover has checked it.
    FencedUpgrades 5 "an upgrade that switches or is reverted during a cutover can lose values";
    /// The recorded addresses of the other cluster of a migration follow its members.
    MemberAddresses 5 "a migration or its revert fails if all members of the other cluster have been replaced";
    /// The journal has each command's changes for a cluster that has handed over, which merges them one by one.
    JournaledCommands 5 "a cluster revert misses a value that is changed and changed back within one log entry";
    /// Migrations detect rows that a reverse map sends to the same field of one row.
    MapOverlaps 5 "a cluster revert retains only one of the rows that a reverse map sends to the same field";
    /// A migration records the tables that its source has added or dropped, and the rows that arrive during an upgrade.
    SourceObservations 5 "a reopening, a stopped migration or a cluster revert can lose collections or values without naming them";
    /// An application cannot be reinstalled until a purge that has begun is complete.
    CompletePurges 5 "an application that is reinstalled after an interrupted purge has only a part of its rows and timers";
    /// The reverted values of a row are displaced if it has no capacity to record a field that is changed back.
    DisplacedDetours 5 "an upgrade can restore a value from another cluster whose field was changed and changed back";
    /// An application's commands, Kafka commands, timers and call results have a fuel budget per entry.
    FuelBudgets 5 "one batch of unexpectedly expensive commands delays all applications until it is complete";
    /// A version can declare an ordered list of migrations, with aggregates and with conversions of timers and calls.
    MigrationHistory 5 "an application cannot declare a history of migrations";
    /// Retained values and old keys follow a row when it is edited or changes its group.
    RegroupedRows 5 "a row that changes its group during a step loses the values that only the other version has";
    /// A step reports the groups that are close to a limit, and a write beyond one causes no revert.
    GroupLimitErrors 5 "a write that exceeds a step's limit can revert the upgrade without a warning";
    /// Shapes and split tables also report the rows that violate the previous version's schema.
    PreviousSchemas 5 "a revert can restore rows that the previous version cannot read, without a warning";
    /// Principals that hold few idempotency keys may use a reserve beyond the limit.
    KeyReserve 5 "one principal can use all the space for idempotency keys";
    /// A release without a migration can be deployed while earlier ones are revertible, and during a backfill.
    StackedReleases 5 "an upgrade must be finalized, and so loses its revert, before the next one can begin";
    /// A call's `Idempotency-Key` derives from the cause of its command, and not from the command's log entry.
    DerivedCallKeys 5 "a command that runs again after a recovery sends its calls with new idempotency keys";
    /// Learners can be standbys, which take the place of the voters in a switchover or a promotion.
    Standbys 5 "there are no standbys, so the loss of all voters requires an offline recovery or a restore";
    /// The leader maintains a number of voters that are spread over the zones, and prefers some zones for the leader.
    Topology 5 "there is no desired topology, so a spare never replaces a dead voter, and any voter may lead";
    /// A setting bounds how long deleted values stay on the nodes, and a document can be deleted with its history.
    Erasure 5 "deleted values can stay in the nodes' files indefinitely, and one document's history cannot be deleted";
    /// A stream starts a new segment once its active one is partly trimmed, or spans a tenth of the retention time.
    SegmentRolls 5 "trimmed events stay on disk until their segment is full, or until the stream is empty";
    /// A stream records the event version and the downcasts of its offsets, and apply checks a new version's downcasts.
    StreamFormats 5 "an upgrade or a revert can change how stored events are converted, and a failing downcast is not reverted";
    /// An application's stream can continue a topic.
    ContinuedTopics 5 "an application's stream cannot continue a Kafka topic";
    /// A Kafka record that only a formerly active version accepted fails alone, and records can have idempotency keys.
    CommandRecords 5 "after a revert, one Kafka record of the reverted version makes its whole batch of commands fail";
    /// One entry can write the corrected rows of an application.
    Repairs 5 "the rows that a bad release has written can be corrected only by commands";
    /// The cluster records the objects that each project file has applied.
    Projects 5 "`apply` cannot report or prune the objects that were removed from a project file";
    /// The permission `history` exists, and nodes serve an application's past commands and rows.
    History 5 "reading past commands and rows requires a copy of the log, and the permission `backup`";
    /// A copy from Kafka carries offset gaps and unknown control records, and skips offsets that its source has deleted.
    SparseImports 5 "a copy from Kafka stops at offset gaps, and if the source's retention overtakes it";
    /// Size-based retention of a compacted topic counts the bytes of its batches as they were produced.
    ProducedBytes 5 "retention.bytes of a compacted topic counts uncompressed bytes, and so deletes earlier than Kafka";
    /// Consumer groups can use the protocol of KIP-848.
    ConsumerProtocol 5 "Kafka consumers cannot use group.protocol=consumer (KIP-848)";
    /// A row that repeats the name of a moved field cannot be moved.
    RepeatedFields 5 "if a document repeats the name of a moved field, the move drops all values but the first";
    /// An upgrade that is finalized at its switch counts the values that its steps discard.
    StepDiscards 5 "`app upgrade --finalize` does not count the values that a step discards";
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::{Catalog, LEVEL_MAX};

    /// The level of the latest release.
    pub(crate) const RELEASED: Level = Level(4);

    #[test]
    fn released_levels_keep_their_features() {
        let released = Feature::ALL.iter().filter(|feature| feature.level() <= RELEASED);
        let lines: Vec<_> = released
            .map(|feature| format!("{} {feature:?}", feature.level()))
            .collect();
        let frozen: Vec<_> = include_str!("features.released.txt").lines().collect();
        assert_eq!(lines, frozen, "a new feature belongs to a level above {RELEASED}");
    }

    #[test]
    fn released_levels_gain_no_entry_kinds() {
        let entries = crate::log::entry::tests::one_of_each().into_iter();
        let released = entries.filter(|body| body.needs().is_none_or(|feature| feature.level() <= RELEASED));
        let last = released.map(|body| body.number()).max();
        assert_eq!(
            last,
            Some(74),
            "a new kind requires a feature of a level above {RELEASED}"
        );
    }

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

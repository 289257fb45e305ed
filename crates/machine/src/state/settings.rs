//! Cluster-wide settings. If a setting is not set, each node uses its own flag.

use std::ops::RangeInclusive;

use crate::{Feature, numbered, record};

/// Defines [`Setting`] from one row per setting: `Variant = stored number, name, valid range;`.
///
/// Settings are stored in the order of their rows, so append new rows at the end. Never change a number or a name.
macro_rules! settings {
    ($($(#[$doc:meta])* $variant:ident = $number:literal, $name:literal, $range:expr;)*) => {
        /// A cluster-wide setting.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Setting {
            $($(#[$doc])* $variant,)*
        }
        numbered!(Setting { $($variant = $number),* });

        impl Setting {
            /// All settings.
            pub const ALL: [Setting; [$($number),*].len()] = [$(Setting::$variant),*];

            /// Returns the setting's name, which is also the name of the corresponding flag.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self {
                    $(Setting::$variant => $name,)*
                }
            }

            /// Returns the range of valid values.
            #[must_use]
            pub fn range(self) -> RangeInclusive<u64> {
                match self {
                    $(Setting::$variant => $range,)*
                }
            }
        }
    };
}

settings! {
    /// The number of bytes that each stream retains when older events are trimmed. 0 retains everything.
    StreamRetainBytes = 1, "stream-retain-bytes", 0..=1 << 50;
    /// The number of hours for which events are retained. 0 retains them indefinitely.
    StreamRetainHours = 2, "stream-retain-hours", 0..=100 * 365 * 24;
    /// The size of the new log entries that triggers a node's next snapshot.
    SnapshotLogBytes = 3, "snapshot-log-bytes", 1 << 10..=1 << 40;
    /// The interval between scrubs of a node's disk, and between digest comparisons.
    ScanSeconds = 4, "scan-seconds", 1..=366 * 24 * 3600;
    /// The start time of the current rolling restart, in milliseconds since the Unix epoch. It is informational, and
    /// has no corresponding flag.
    RollingSince = 5, "rolling-since-ms", 0..=1 << 53;
    /// The time after which unresponsive voters are removed, provided that this improves fault tolerance. 0 disables
    /// removal. If `voters` is set, they are replaced or demoted instead, after 30 seconds if this setting is unset or 0.
    RemoveDeadSeconds = 6, "remove-dead-seconds", 0..=366 * 24 * 3600;
    /// The maximum requests per second from a principal to one node. 0 means unlimited.
    PrincipalRequests = 7, "principal-requests", 0..=1 << 30;
    /// The maximum number of connections from a principal to one node. 0 means unlimited.
    PrincipalConnections = 8, "principal-connections", 0..=1 << 30;
    /// The maximum size of a principal's queued requests on one node. 0 means unlimited.
    PrincipalBytes = 9, "principal-bytes", 0..=1 << 40;
    /// The partition count of a topic that is created automatically when a Kafka client first requests it. 0 disables
    /// automatic creation.
    TopicAutoPartitions = 10, "topic-auto-partitions", 0..=crate::limits::PARTITIONS_MAX.into();
    /// The size at which a stream or a partition starts a new segment. Requires level 3.
    StreamSegmentBytes = 11, "stream-segment-bytes", 1 << 10..=1 << 30;
    /// The number of bytes of each stream that a node retains locally. Setting it enables tiered storage for all streams
    /// other than topics. Requires level 3.
    StreamLocalRetainBytes = 12, "stream-local-retain-bytes", 0..=1 << 50;
    /// The number of hours for which a node retains offloaded events locally. Setting it enables tiered storage for all
    /// streams other than topics. Requires level 3.
    StreamLocalRetainHours = 13, "stream-local-retain-hours", 0..=100 * 365 * 24;
    /// The lifetime of a new `Idempotency-Key`. The default is 24 hours. Requires level 4.
    IdempotencyKeySeconds = 14, "idempotency-key-seconds", 1..=366 * 24 * 3600;
    /// The size of the stored idempotency keys and their replies at which new keys are rejected, except those of principals
    /// that hold few. The default is 1 GiB. Requires level 4.
    IdempotencyKeyBytes = 15, "idempotency-key-bytes", 0..=1 << 50;
    /// If 1, new idempotency keys are rejected. Setting 0 also ends the pauses after stopped migrations. Requires level 4.
    IdempotencyKeysPaused = 16, "idempotency-keys-paused", 0..=1;
    /// The bound on what a promotion can lose. The leader serves only while a majority of the standbys has confirmed
    /// everything that it sent up to this many milliseconds ago. Requires level 5.
    StandbyLagMaxMs = 17, "standby-lag-max-ms", 500..=600_000;
    /// The number of voters that the leader maintains, by promoting spares and demoting unreachable voters. Requires level 5.
    Voters = 18, "voters", 1..=crate::limits::NODES_MAX as u64;
    /// The time within which each node erases deleted and replaced values from its files. A stored reply is kept for at least a
    /// quarter of this time. Requires level 5.
    ErasureSeconds = 19, "erasure-seconds", 10..=366 * 24 * 3600;
    /// The time after which a Kafka consumer with `group.protocol=consumer` is removed from its group if it sends no
    /// heartbeat. The default is 45 seconds. Requires level 5.
    ConsumerSessionSeconds = 20, "consumer-session-seconds", 1..=30 * 60;
    /// If 1, Kafka clients that list all topics also receive the names `STREAM.vN`. A pattern subscription can then match
    /// a stream several times. Requires level 5.
    TopicListVersions = 21, "topic-list-versions", 0..=1;
}

impl Setting {
    /// Returns the feature that introduced the setting, if earlier releases cannot decode it.
    pub(crate) fn needs(self) -> Option<Feature> {
        match self {
            Setting::StreamSegmentBytes | Setting::StreamLocalRetainBytes | Setting::StreamLocalRetainHours => {
                Some(Feature::TieredStorage)
            }
            Setting::IdempotencyKeySeconds | Setting::IdempotencyKeyBytes | Setting::IdempotencyKeysPaused => {
                Some(Feature::RequestKeys)
            }
            Setting::StandbyLagMaxMs => Some(Feature::Standbys),
            Setting::TopicListVersions => Some(Feature::StreamFormats),
            Setting::Voters => Some(Feature::Topology),
            Setting::ErasureSeconds => Some(Feature::Erasure),
            Setting::ConsumerSessionSeconds => Some(Feature::ConsumerProtocol),
            _ => None,
        }
    }

    /// Returns the setting with the given name or alias.
    #[must_use]
    pub fn named(name: &str) -> Option<Setting> {
        match name {
            "scrub-interval" => Some(Setting::ScanSeconds),
            _ => Setting::ALL.into_iter().find(|setting| setting.name() == name),
        }
    }
}

/// Sets a cluster-wide setting, or clears it so that the nodes' flags apply again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeSetting {
    pub setting: Setting,
    /// The new value, or `None` to clear the setting.
    pub value: Option<u64>,
}
record!(ChangeSetting { setting, value });

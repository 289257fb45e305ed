//! Cluster-wide settings. If a setting is not set, each node uses its own flag.

use std::ops::RangeInclusive;

use crate::apply::refusal::refused;
use crate::{Catalog, Decision, Index, numbered, record};

/// A cluster-wide setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Setting {
    /// The number of bytes that each stream retains when older events are trimmed. 0 retains everything.
    StreamRetainBytes,
    /// The number of hours for which events are retained. 0 retains them indefinitely.
    StreamRetainHours,
    /// The size of the new log entries that triggers a node's next snapshot.
    SnapshotLogBytes,
    /// The interval between scrubs of a node's disk, and between digest comparisons.
    ScanSeconds,
    /// The start time of the current rolling restart, in milliseconds since the Unix epoch. It is informational, and
    /// has no corresponding flag.
    RollingSince,
    /// The time after which unresponsive voters are removed, provided that this improves fault tolerance. 0 disables
    /// removal.
    RemoveDeadSeconds,
    /// The maximum requests per second from a principal to one node. 0 means unlimited.
    PrincipalRequests,
    /// The maximum number of connections from a principal to one node. 0 means unlimited.
    PrincipalConnections,
    /// The maximum size of a principal's queued requests on one node. 0 means unlimited.
    PrincipalBytes,
    /// The partition count of a topic that is created automatically when a Kafka client first requests it. 0 disables
    /// automatic creation.
    TopicAutoPartitions,
}
numbered!(Setting {
    StreamRetainBytes = 1,
    StreamRetainHours = 2,
    SnapshotLogBytes = 3,
    ScanSeconds = 4,
    RollingSince = 5,
    RemoveDeadSeconds = 6,
    PrincipalRequests = 7,
    PrincipalConnections = 8,
    PrincipalBytes = 9,
    TopicAutoPartitions = 10,
});

impl Setting {
    /// All settings.
    pub const ALL: [Setting; 10] = [
        Setting::StreamRetainBytes,
        Setting::StreamRetainHours,
        Setting::SnapshotLogBytes,
        Setting::ScanSeconds,
        Setting::RollingSince,
        Setting::RemoveDeadSeconds,
        Setting::PrincipalRequests,
        Setting::PrincipalConnections,
        Setting::PrincipalBytes,
        Setting::TopicAutoPartitions,
    ];

    /// Returns the setting's name, which is also the name of the corresponding flag.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Setting::StreamRetainBytes => "stream-retain-bytes",
            Setting::StreamRetainHours => "stream-retain-hours",
            Setting::SnapshotLogBytes => "snapshot-log-bytes",
            Setting::ScanSeconds => "scan-seconds",
            Setting::RollingSince => "rolling-since-ms",
            Setting::RemoveDeadSeconds => "remove-dead-seconds",
            Setting::PrincipalRequests => "principal-requests",
            Setting::PrincipalConnections => "principal-connections",
            Setting::PrincipalBytes => "principal-bytes",
            Setting::TopicAutoPartitions => "topic-auto-partitions",
        }
    }

    /// Returns the setting called `name`.
    #[must_use]
    pub fn named(name: &str) -> Option<Setting> {
        Setting::ALL.into_iter().find(|setting| setting.name() == name)
    }

    /// Returns the range of valid values.
    #[must_use]
    pub fn range(self) -> RangeInclusive<u64> {
        match self {
            Setting::StreamRetainBytes => 0..=1 << 50,
            // A hundred years.
            Setting::StreamRetainHours => 0..=100 * 365 * 24,
            Setting::SnapshotLogBytes => 1 << 10..=1 << 40,
            Setting::ScanSeconds => 1..=366 * 24 * 3600,
            Setting::RollingSince => 0..=1 << 53,
            Setting::RemoveDeadSeconds => 0..=366 * 24 * 3600,
            Setting::PrincipalRequests | Setting::PrincipalConnections => 0..=1 << 30,
            Setting::PrincipalBytes => 0..=1 << 40,
            Setting::TopicAutoPartitions => 0..=crate::limits::PARTITIONS_MAX.into(),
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

/// Changes a setting. Refuses a value that is out of range.
pub(crate) fn change(catalog: &mut Catalog, index: Index, request: &ChangeSetting) -> Decision {
    let ChangeSetting { setting, value } = request;
    let range = setting.range();
    match value {
        Some(value) if !range.contains(value) => {
            let (name, min, max) = (setting.name(), range.start(), range.end());
            return refused(
                "setting_out_of_range",
                format!("{name} may be {min} to {max}, and not {value}"),
            );
        }
        Some(value) => drop(catalog.cluster.settings.insert(*setting, *value)),
        None => drop(catalog.cluster.settings.remove(setting)),
    }
    Decision::Done { index }
}

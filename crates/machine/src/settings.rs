//! Settings that hold for the cluster as a whole. Where one is not set, each node goes by its own flags.

use std::ops::RangeInclusive;

use crate::refusal::refused;
use crate::{Catalog, Decision, Index, numbered, record};

/// What can be set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Setting {
    /// Bytes of each stream that are kept at least, while older events go; 0: all.
    StreamRetainBytes,
    /// Hours for which events are kept; 0: for ever.
    StreamRetainHours,
    /// Bytes of entries after which a node makes its next snapshot.
    SnapshotLogBytes,
    /// Seconds between two looks at everything on a node's disk, and between two comparisons of the members.
    ScanSeconds,
    /// Since when the nodes are restarted one after the other, milliseconds since the Unix epoch, for everybody to see. No node has a
    /// flag for it.
    RollingSince,
    /// Seconds after which voters that do not answer are taken out, if more of the others may fail then; 0: never.
    RemoveDeadSeconds,
    /// Requests a second that a principal may send to one node; 0: any number.
    PrincipalRequests,
    /// Connections that a principal may have to one node; 0: any number.
    PrincipalConnections,
    /// Bytes of requests that a principal may have waiting at one node; 0: any number.
    PrincipalBytes,
    /// Partitions of a topic that is created when a client of Kafka's first asks for it; 0: none is.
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
    /// All of them.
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

    /// As the flag of a node that has the same meaning.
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

    /// The one of that name.
    #[must_use]
    pub fn named(name: &str) -> Option<Setting> {
        Setting::ALL.into_iter().find(|setting| setting.name() == name)
    }

    /// What it may be.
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

/// Sets one for the cluster, or leaves it to the nodes' flags again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeSetting {
    /// Which.
    pub setting: Setting,
    /// To what; none: it is not set any more.
    pub value: Option<u64>,
}
record!(ChangeSetting { setting, value });

/// Sets it, or says why not.
pub(crate) fn change(catalog: &mut Catalog, index: Index, asked: &ChangeSetting) -> Decision {
    let ChangeSetting { setting, value } = asked;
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

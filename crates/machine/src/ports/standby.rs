//! A node's view of the standbys.

use std::collections::BTreeMap;

use crate::{NodeId, TimeMs, numbered, record};

/// The standbys, as one node sees them. Durations are in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StandbyView {
    /// The age of the latest moment up to which each standby has confirmed everything. Only the leader knows it.
    pub lags_ms: BTreeMap<NodeId, u64>,
    /// The lag that a majority of the counted standbys does not exceed, likewise.
    pub majority_lag_ms: Option<u64>,
    /// Whether this node leads, and rejects requests because of `standby-lag-max-ms`.
    pub is_suspended: bool,
    /// The time since this node last received a heartbeat, unless it has received none since it started.
    pub silence_ms: Option<u64>,
    /// The log time of the last entry that this node has applied.
    pub applied_time: TimeMs,
}

/// A reason why a node could not serve as a voter or as the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Obstacle {
    pub kind: ObstacleKind,
    /// A clause that follows the node's name and a colon. It gives the cause and the remedy.
    pub message: String,
}
record!(Obstacle { kind, message });

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ObstacleKind {
    /// The binary cannot apply an entry, or lacks a native application version.
    Binary,
    /// A module is not compiled.
    Modules,
    /// An application's calls could not be sent.
    Endpoints,
    /// The continuous backup would stop.
    Backup,
    /// The offloaded events could not be read.
    Tiering,
    /// The node's data differs from the voters', or is being rebuilt.
    Digest,
    /// The disk is full or hangs.
    Disk,
}
numbered!(ObstacleKind {
    Binary = 1,
    Modules = 2,
    Endpoints = 3,
    Backup = 4,
    Tiering = 5,
    Digest = 6,
    Disk = 7,
});

impl ObstacleKind {
    pub const ALL: [ObstacleKind; 7] = [
        ObstacleKind::Binary,
        ObstacleKind::Modules,
        ObstacleKind::Endpoints,
        ObstacleKind::Backup,
        ObstacleKind::Tiering,
        ObstacleKind::Digest,
        ObstacleKind::Disk,
    ];

    /// Returns the name that the API and the metrics use.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            ObstacleKind::Binary => "binary",
            ObstacleKind::Modules => "modules",
            ObstacleKind::Endpoints => "endpoints",
            ObstacleKind::Backup => "backup",
            ObstacleKind::Tiering => "tiering",
            ObstacleKind::Digest => "digest",
            ObstacleKind::Disk => "disk",
        }
    }

    #[must_use]
    pub fn with(self, message: String) -> Obstacle {
        Obstacle { kind: self, message }
    }
}

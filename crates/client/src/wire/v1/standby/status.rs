//! The lag of the standbys, and whether they could take over.

use serde::{Deserialize, Serialize};

/// The response to `GET /v1/standby`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct StandbyStatus {
    /// The node id of the leader, or null if no member has confirmed that the leader has a quorum.
    pub leader: Option<u64>,
    /// The standbys, ordered by id.
    pub standbys: Vec<Standby>,
    /// Whether a majority of the counted standbys responds and has no obstacles. Their lag is not considered.
    pub can_take_over: bool,
    /// The lag that a majority of the counted standbys does not exceed, in milliseconds. A promotion would lose at most
    /// the writes of that period. It is null without a leader or a counted standby.
    pub lag_ms: Option<u64>,
    /// The setting `standby-lag-max-ms`, if it is set.
    pub lag_max_ms: Option<u64>,
    /// Whether the leader rejects writes and linearizable reads, because the lag exceeds `lag_max_ms`.
    pub suspended: bool,
}

/// One standby. The fields from `last` on are null if it is unreachable.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Standby {
    /// The standby's node id.
    pub node: u64,
    /// The standby's name.
    pub name: String,
    /// The standby's zone.
    pub zone: String,
    /// Whether the standby counts towards a majority of the standbys. A new one does so after it has caught up.
    pub counted: bool,
    /// The time since the standby last had everything that the leader had sent, in milliseconds. It is null without a
    /// leader. If the standby has not caught up with the current leader, it counts from that leader's election.
    pub lag_ms: Option<u64>,
    /// Whether the standby responded.
    pub reachable: bool,
    /// The reasons why the standby could not take over.
    pub obstacles: Vec<StandbyObstacle>,
    /// The index of the last entry in the standby's log.
    pub last: Option<u64>,
    /// The log time of the last entry that the standby has applied, in milliseconds since the Unix epoch.
    pub applied_time_ms: Option<u64>,
    /// The time since the standby last heard from a leader, in milliseconds. It is also null if the standby has heard from
    /// none since it started.
    pub silence_ms: Option<u64>,
}

impl Standby {
    /// Returns whether the standby responded and has no obstacles.
    #[must_use]
    pub fn can_take_over(&self) -> bool {
        self.reachable && self.obstacles.is_empty()
    }
}

/// A reason why a standby could not take over.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct StandbyObstacle {
    /// `binary`, `modules`, `endpoints`, `backup`, `tiering`, `digest` or `disk`. Later releases may add kinds.
    pub kind: String,
    /// A human-readable cause and remedy.
    pub cause: String,
}

impl StandbyObstacle {
    /// Combines a kind and a description.
    #[must_use]
    pub fn new(kind: String, cause: String) -> StandbyObstacle {
        StandbyObstacle { kind, cause }
    }
}

/// One node's contribution to a [`StandbyStatus`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct NodeStandbyStatus {
    /// The standbys, ordered by id.
    pub standbys: Vec<StandbyLag>,
    /// The lag that a majority of the counted standbys does not exceed, in milliseconds. Only the leader reports it.
    pub lag_ms: Option<u64>,
    /// The setting `standby-lag-max-ms`, if it is set.
    pub lag_max_ms: Option<u64>,
    /// Whether this node leads, and rejects requests because the lag exceeds `lag_max_ms`.
    pub suspended: bool,
    /// The reasons why this node could not take over. Only a standby reports them.
    pub obstacles: Vec<StandbyObstacle>,
    /// The log time of the last entry that this node has applied, in milliseconds since the Unix epoch.
    pub applied_time_ms: u64,
    /// The time since this node last heard from a leader, in milliseconds.
    pub silence_ms: Option<u64>,
}

/// A standby, as one node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct StandbyLag {
    /// The standby's node id.
    pub node: u64,
    /// Whether the standby counts towards a majority of the standbys.
    pub counted: bool,
    /// The standby's lag in milliseconds. Only the leader reports it.
    pub lag_ms: Option<u64>,
}

impl StandbyLag {
    /// Describes one standby.
    #[must_use]
    pub fn new(node: u64, counted: bool, lag_ms: Option<u64>) -> StandbyLag {
        StandbyLag { node, counted, lag_ms }
    }
}

use serde::{Deserialize, Serialize};

use crate::wire::v1::Blocker;

/// The response to `GET /v1/level`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LevelInfo {
    /// The log index that the response reflects.
    pub index: u64,
    /// The cluster's current level.
    pub level: u16,
    /// Known defects that affect the cluster until its level is raised.
    #[serde(default)]
    pub faults: Vec<String>,
    /// The next level, or null if no member supports a higher one.
    #[serde(default)]
    pub next: Option<LevelAhead>,
    /// Whether the level is on hold. A held level is not raised automatically and cannot be raised manually.
    #[serde(default)]
    pub held: bool,
    /// The highest level that each node supports.
    pub nodes: Vec<LevelKnown>,
    /// The retained history of level increases.
    #[serde(default)]
    pub raised: Vec<LevelRaised>,
}

/// A level that the cluster can be raised to next.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LevelAhead {
    /// The level's number.
    pub level: u16,
    /// The conditions that block the increase. If the list is empty, the level can be raised now, and is raised
    /// automatically ten minutes after the last member starts to support it.
    pub blockers: Vec<Blocker>,
}

/// The highest level that a node supports.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LevelKnown {
    /// The node's id.
    pub node: u64,
    /// The node's name.
    pub name: String,
    /// The version of the node's binary.
    pub binary: String,
    /// The highest level that the binary supports.
    pub knows: u16,
}

/// A past increase of the cluster's level.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LevelRaised {
    /// The index of the log entry that raised the level.
    pub index: u64,
    /// The log time of that entry, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The previous level.
    pub from: u16,
    /// The new level.
    pub to: u16,
}

/// The request body of `POST /v1/level/raise`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RaiseRequest {
    /// The names of members not to wait for, because they will not restart with their old binary. The remaining members
    /// must form a quorum.
    #[serde(default)]
    pub without: Vec<String>,
    /// Only check whether the level can be raised.
    #[serde(default)]
    pub dry_run: bool,
}

/// The response to `POST /v1/level/raise`, `/hold` and `/release`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = LevelDecided))]
#[non_exhaustive]
pub struct LevelResponse {
    /// The index of the log entry that applied the request. For a dry run, the index at which the request was
    /// evaluated.
    pub index: u64,
    /// The resulting level. For a dry run, the level that would result.
    pub level: u16,
    /// For a raise or its dry run, descriptions of the open changes that keep the behavior of the previous level. Omitted
    /// if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "openapi", schema(required = false))]
    pub warnings: Vec<String>,
}

impl LevelResponse {
    /// Creates a response without warnings.
    #[must_use]
    pub fn new(index: u64, level: u16) -> LevelResponse {
        LevelResponse {
            index,
            level,
            warnings: Vec::new(),
        }
    }
}

//! The desired topology, and the tolerance of zone failures.

use serde::{Deserialize, Serialize};

use super::SettingRecord;

/// The desired topology of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Topology {
    /// The setting `voters`, or null if it is unset.
    pub voters: Option<u64>,
    /// The setting `leader-zones`, without the zones of standbys.
    pub leader_zones: Vec<String>,
    /// The ids of the learners that the leader may promote. Empty unless `voters` is set.
    pub spares: Vec<u64>,
}

/// The zone failures that a cluster survives, counting only the voters that are ready.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ZoneTolerance {
    /// The number of additional zones that can fail without losing the quorum, whichever they are.
    pub may_fail: u64,
    /// The zones whose loss alone would stop the cluster. The empty string stands for the voters without a zone.
    pub critical: Vec<String>,
}

/// The response to `GET /v1/settings`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
#[cfg_attr(feature = "openapi", schema(as = SettingList))]
pub struct ClusterSettings {
    /// The log index that the response reflects.
    pub index: u64,
    /// The settings whose value is a number.
    pub settings: Vec<SettingRecord>,
    /// The setting `leader-zones`, which is empty if it is unset. Releases up to 0.4.0 do not send this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader_zones: Option<Vec<String>>,
}

/// The request body of `PUT /v1/settings/leader-zones`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
#[serde(deny_unknown_fields)]
pub struct LeaderZones {
    /// The zones that are preferred for the leader, best first. An empty list unsets the setting.
    pub value: Vec<String>,
}

/// The response to a change of the setting `leader-zones`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct LeaderZonesChanged {
    /// The index of the log entry that changed the setting.
    pub index: u64,
    /// The new value, which is empty if the setting is now unset.
    pub value: Vec<String>,
}

use serde::{Deserialize, Serialize};

use crate::wire::v1::{
    HealthCode, HealthSeverity, Member, MigrationDetails, MigrationProgress, RevertRecord, ServedBy, TakeoverRecord,
};

/// The response to `GET /v1/handover/peers`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct PeerClusterList {
    /// The clusters, ordered by id.
    pub peers: Vec<PeerCluster>,
}

/// Another cluster that takes part in a migration or takeover with this one, or did so earlier.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct PeerCluster {
    /// The cluster's id.
    pub cluster: String,
    /// The HTTP addresses of its nodes, as recorded in this cluster's log.
    pub addresses: Vec<String>,
}

/// The response to `GET /v1/handover/peers/{cluster}`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct PeerClusterState {
    /// The reason why the state is incomplete. If `members` is empty, the cluster did not respond at all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The cluster's level.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub level: Option<u16>,
    /// The members, ordered by id.
    pub members: Vec<Member>,
    /// The cluster that serves its clients. In this field, `itself` means the other cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub served_by: Option<ServedBy>,
    /// Its running migrations from this cluster, ordered by id.
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<super::MigrationStatus>))]
    pub migrations: Vec<MigrationDetails>,
    /// The progress of those migrations. Release 0.2.0 does not report it.
    pub progress: Vec<MigrationProgress>,
    /// Its takeovers from this cluster, ordered by id.
    pub takeovers: Vec<TakeoverRecord>,
    /// Its latest revert, if that hands back to this cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revert: Option<RevertRecord>,
}

/// The response to `GET /v1/handover/peers/{cluster}/health`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct PeerClusterHealth {
    /// Whether no finding is more severe than `info`.
    pub ok: bool,
    /// The number of additional voters that can fail without losing the quorum. Absent if no quorum is reachable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub may_fail: Option<u64>,
    /// The names of the members that did not respond.
    pub unreachable: Vec<String>,
    /// The problems and notices.
    pub findings: Vec<PeerClusterFinding>,
}

/// A health finding of another cluster. It omits the cause, which can quote that cluster's data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct PeerClusterFinding {
    /// The kind of finding.
    pub code: HealthCode,
    /// The urgency of the finding.
    pub severity: HealthSeverity,
}

impl From<crate::wire::v1::HealthFinding> for PeerClusterFinding {
    fn from(finding: crate::wire::v1::HealthFinding) -> PeerClusterFinding {
        PeerClusterFinding {
            code: finding.code,
            severity: finding.severity,
        }
    }
}

/// The request body of `POST /v1/handover/take-back/dry-run`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct TakeBackDryRunRequest {
    /// The successor's id.
    pub cluster: String,
    /// The options of the revert.
    #[serde(default)]
    pub revert: crate::wire::v1::RevertRequest,
}

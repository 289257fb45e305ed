//! Reverting and finalizing a takeover, and the relations between the clusters involved.

use serde::{Deserialize, Serialize};

/// The response header of `GET /v1/handover` that lists the clusters from whose backups this cluster descends. It has
/// their ids, separated by commas. It is absent if there are none, and in releases before 0.3.0.
pub const RESTORED_FROM_HEADER: &str = "seachange-restored-from";

/// The response header of `GET /v1/handover` that has the id of the cluster from which all applications and topics are
/// being migrated. It is absent if this cluster accepts writes to any of them, and in releases before 0.5.0.
pub const COPY_OF_HEADER: &str = "seachange-copy-of";

/// The body of `POST /v1/takeovers/{takeover}/force`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ForceRequest {
    /// The names of the losses to accept, as `GET /v1/handover/peers/{cluster}/gaps` lists them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accept: Vec<String>,
}

impl ForceRequest {
    /// Creates a request that accepts the named losses.
    #[must_use]
    pub fn accepting(names: Vec<String>) -> Self {
        ForceRequest { accept: names }
    }
}

/// The response to `GET /v1/handover/lineage`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct LineageRecord {
    /// The log index that the response reflects.
    pub index: u64,
    /// The cluster's id.
    pub cluster: String,
    /// Whether the cluster's level supports revert and finalize as single requests.
    pub enabled: bool,
    /// The difference between the index that applications see and the log index.
    pub index_offset: u64,
    /// The clusters from whose backups this cluster descends, oldest first.
    pub restored_from: Vec<String>,
    /// The clusters that have taken over from this one, or may have. A request to reopen must name them.
    pub awaited: Vec<String>,
    /// The clusters that must not accept writes while this one does.
    pub related: Vec<RelatedCluster>,
    /// The latest request to revert a takeover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revert: Option<RevertRecord>,
    /// The applications whose timers and calls are held until an operator resumes or cancels them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub held_applications: Vec<String>,
}

/// A cluster that served the same clients earlier.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct RelatedCluster {
    /// The cluster's id.
    pub cluster: String,
    /// The HTTP addresses of its nodes.
    pub addresses: Vec<String>,
    /// Whether it is related only because it has not confirmed the stop of a migration.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stop_unconfirmed: bool,
    /// Whether the takeover from it is finalized, but its reverse migrations have not been stopped yet.
    pub cleanup_pending: bool,
    /// The error of the last attempt to stop them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cleanup_error: Option<String>,
}

/// A request to revert a takeover, and its progress.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct RevertRecord {
    /// The log index of the request.
    pub index: u64,
    /// The id of the takeover that is reverted.
    pub change: u64,
    /// The id of the cluster that takes over again.
    pub cluster: String,
    /// The maximum time for which this cluster may stop serving, in milliseconds.
    pub hold_ms: u64,
    /// The data that the revert leaves behind.
    pub leave_behind: Vec<String>,
    /// The stage of the revert.
    pub stage: RevertStage,
    /// The id of the other cluster's takeover, once it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub takeover: Option<u64>,
    /// The index in the other cluster's log from which it serves again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub switch_index: Option<u64>,
    /// A human-readable description of the outcome. Empty until the revert has ended.
    pub message: String,
}

/// The stage of a revert.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum RevertStage {
    /// The leader is asking the other cluster to take over.
    #[default]
    Requested,
    /// The other cluster is taking over.
    Running,
    /// The other cluster serves.
    Completed,
    /// The revert failed, and this cluster continues to serve.
    Failed,
    /// The other cluster does not accept the request from this cluster's nodes, for example because it runs release
    /// 0.2.0. Send `POST /v1/takeovers` to that cluster instead.
    Unsupported,
}

impl RevertStage {
    /// Returns whether the revert has ended.
    #[must_use]
    pub fn is_final(self) -> bool {
        !matches!(self, RevertStage::Requested | RevertStage::Running)
    }
}

/// The request body of `POST /v1/takeovers/{takeover}/revert`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RevertRequest {
    /// The maximum time for which this cluster may stop serving, in milliseconds. Defaults to 5,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold_ms: Option<u64>,
    /// The data to leave behind, named as in `POST /v1/takeovers`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leave_behind: Vec<String>,
}

/// The request body of `POST /v1/takeovers/{takeover}/finalize`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct FinalizeRequest {
    /// Do not try to stop the source cluster's reverse migrations, because that cluster is gone.
    #[serde(default)]
    pub force: bool,
}

/// The request body of `POST /v1/handover/reopen`, with the fields that were added after release 0.2.0.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ConfirmedReopenRequest {
    /// The ids of the other clusters, as confirmation that they are destroyed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub destroyed: Vec<String>,
    /// Reopen without that confirmation, and even if another cluster is still reachable.
    #[serde(default)]
    pub force: bool,
}

impl ConfirmedReopenRequest {
    /// Returns a request that confirms that these clusters are destroyed.
    #[must_use]
    pub fn destroyed(clusters: Vec<String>) -> ConfirmedReopenRequest {
        ConfirmedReopenRequest {
            destroyed: clusters,
            force: false,
        }
    }
}

/// The request body of `POST /v1/handover/forget` and `POST /v1/handover/take-back`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct OtherCluster {
    /// The other cluster's id.
    pub cluster: String,
}

/// The request and response body of `POST /v1/handover/reports`: one cluster's findings that concern another.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ClusterReport {
    /// The id of the reporting cluster.
    pub cluster: String,
    /// The applications that it is copying from the receiver.
    #[serde(default)]
    pub applications: Vec<String>,
    /// The problems that it has found.
    #[serde(default)]
    pub problems: Vec<ReportedProblem>,
    /// The HTTP addresses of its members. Only a request by a caller with the right `vouch` replaces recorded ones.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<String>,
    /// The positions before which it no longer needs the receiver's journals. Only a request has them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub journals: Vec<ReportedPosition>,
}

/// A position in a journal, in a [`ClusterReport`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ReportedPosition {
    /// The application whose journal is read.
    pub application: String,
    /// The id of the log history of the cluster that has the journal.
    pub history: u64,
    /// The log index at which that cluster added the reader.
    pub since: u64,
    /// The offset of the first change that the reader has not applied.
    pub offset: u64,
}

/// A problem in a [`ClusterReport`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ReportedProblem {
    /// The code under which `GET /v1/health` reports the problem. The receiver ignores codes that it does not know.
    pub code: String,
    /// A human-readable description.
    pub cause: String,
}

impl ClusterReport {
    /// Combines the parts of a report. Each problem is a code and a description.
    #[must_use]
    pub fn new(
        cluster: String,
        applications: Vec<String>,
        problems: impl IntoIterator<Item = (&'static str, String)>,
    ) -> ClusterReport {
        let problems = problems.into_iter().map(|(code, cause)| ReportedProblem {
            code: code.to_owned(),
            cause,
        });
        ClusterReport {
            cluster,
            applications,
            problems: problems.collect(),
            ..ClusterReport::default()
        }
    }
}

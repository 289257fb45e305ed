use serde::{Deserialize, Serialize};

use crate::wire::v1::Stage;

/// The request header that tells a cluster to handle the request itself, even if another cluster has taken over from
/// it.
pub const HERE_HEADER: &str = "seachange-here";

/// The response header of `GET /v1/handover` that lists the clusters that have taken over from this one, now or earlier. It has
/// their ids, separated by commas. Releases before 0.3.0 do not send it.
pub const SUCCESSORS_HEADER: &str = "seachange-successors";

/// The cluster that serves a given cluster's clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ServedBy {
    /// This cluster serves its own clients.
    Itself,
    /// A takeover is in progress, either from or by this cluster.
    Undecided,
    /// Another cluster has taken over. This cluster forwards all requests to it.
    Another,
}

/// The response to `GET /v1/handover`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct HandoverRecord {
    /// The log index that the response reflects.
    pub index: u64,
    /// The cluster's id.
    pub cluster: String,
    /// The cluster that serves this cluster's clients.
    pub served_by: ServedBy,
    /// The id of the other cluster in the takeover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub other: Option<String>,
    /// The HTTP addresses of the other cluster's nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<String>,
    /// The clusters that this cluster has taken over from. It serves their clients, unless it has since handed over
    /// itself.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub predecessors: Vec<String>,
}

/// A step that the target cluster of a takeover requests from the source cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum HandoverStepName {
    /// Stop serving temporarily.
    Fence,
    /// Hand over, so that the target cluster serves from now on.
    Commit,
    /// Lift the fence and resume serving.
    Lift,
    /// Register the target cluster as a possible successor, or unregister it if the request has no addresses. If the
    /// source cluster loses log entries, it asks the registered cluster which of the two is serving.
    Announce,
}

/// The request body of `POST /v1/handover`, sent by the leader of the target cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct HandoverRequest {
    /// The id of the source cluster. Any other cluster rejects the request.
    pub cluster: String,
    /// The id of the target cluster.
    pub to: String,
    /// The id of the takeover change in the target cluster.
    pub change: u64,
    /// The requested step.
    pub step: HandoverStepName,
    /// The fence that the request refers to, once one exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fence: Option<u64>,
    /// The HTTP addresses of the target cluster's nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<String>,
    /// The maximum duration of the fence, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold_ms: Option<u64>,
}

/// The response to a [`HandoverRequest`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct HandoverDecided {
    /// The index of the log entry that applied the step. A retry returns the same index.
    pub index: u64,
}

/// The request body of `POST /v1/handover/reopen`, which makes a cluster resume serving its clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ReopenRequest {
    /// Reopen even if the cluster that took over is still reachable.
    #[serde(default)]
    pub force: bool,
}

/// The query string of `GET /v1/handover/carried`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(default)]
pub struct ClientStateParameters {
    /// Resume after this key, which is the last key of the previous page, in hexadecimal.
    pub behind: String,
}

/// The response to `GET /v1/takeovers`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TakeoverList {
    /// The log index that the response reflects.
    pub index: u64,
    /// The takeovers, ordered by id.
    pub takeovers: Vec<TakeoverRecord>,
}

/// A takeover: a change through which this cluster starts to serve the clients of a source cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TakeoverRecord {
    /// The change's id.
    pub id: u64,
    /// `preparing` until the source cluster is fenced, `ready` until it hands over, `switched` while the takeover can
    /// be reverted, and `finalized` once it cannot. `aborted` means that the source continued to serve, and `reverted`
    /// that it serves again.
    pub stage: Stage,
    /// The source cluster's id.
    pub cluster: String,
    /// The HTTP addresses of the source cluster's nodes.
    pub from: Vec<String>,
    /// The log index from which this cluster serves the source cluster's clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub switch_index: Option<u64>,
    /// The tables and streams that were excluded from the takeover.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_behind: Vec<String>,
    /// A description of the most recent event in the takeover's history.
    pub last: String,
}

/// The request body of `POST /v1/takeovers`, which makes this cluster take over from a source cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct TakeoverRequest {
    /// The HTTP addresses of the source cluster's nodes.
    pub from: Vec<String>,
    /// The maximum time for which the source cluster may stop serving, in milliseconds. Defaults to 5,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold_ms: Option<u64>,
    /// The tables and streams to exclude from the takeover, as `APPLICATION.NAME`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leave_behind: Vec<String>,
}

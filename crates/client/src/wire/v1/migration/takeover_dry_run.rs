use std::fmt;

use serde::{Deserialize, Serialize};

/// The response to `POST /v1/takeovers/dry-run`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct TakeoverDryRun {
    /// The source cluster's id.
    pub cluster: String,
    /// Whether the takeover would be accepted now. It is false if a finding has the status `blocked` or `loss`.
    pub ready: bool,
    /// Whether all writes after the takeover can be replicated back, so that the takeover can be reverted.
    pub can_revert: bool,
    /// The findings, ordered by status.
    pub findings: Vec<TakeoverFinding>,
}

/// Something that prevents a takeover, or that the takeover leaves behind, changes or cannot verify.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct TakeoverFinding {
    /// The machine-readable kind, such as `filtered_rows`.
    pub code: String,
    /// The effect on the takeover.
    pub status: TakeoverFindingStatus,
    /// The name of the affected data. To accept a loss, add this name to `leave_behind`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// The number of affected rows or events, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count: Option<u64>,
    /// A human-readable description, with the remedy if there is one.
    pub message: String,
}

/// The effect of a finding on a takeover.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum TakeoverFindingStatus {
    /// The takeover is refused until the cause is resolved.
    Blocked,
    /// The takeover is refused unless the request accepts the loss by name.
    Loss,
    /// The request accepts the finding by name.
    Accepted,
    /// The takeover waits before it fences the source.
    Waiting,
    /// The takeover changes this cluster before it fences the source.
    Change,
    /// The takeover proceeds, but the result may be unintended.
    Warning,
    /// The takeover proceeds without a check that it normally makes.
    Unverified,
    /// The finding is informational.
    #[default]
    #[serde(other)]
    Note,
}

impl fmt::Display for TakeoverFindingStatus {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(match self {
            Self::Blocked => "blocked",
            Self::Loss => "loss",
            Self::Accepted => "accepted",
            Self::Waiting => "waiting",
            Self::Change => "change",
            Self::Warning => "warning",
            Self::Unverified => "unverified",
            Self::Note => "note",
        })
    }
}

//! The state of the continuous backup, and the end of a restored cluster's pause.

use serde::{Deserialize, Serialize};

/// The state of the continuous backup, as one node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct BackupStatus {
    /// The destination's URL.
    pub destination: String,
    /// The last entry that can be restored, or null if the node knows of no complete snapshot.
    pub index: Option<u64>,
    /// The log time of that entry, in milliseconds since the Unix epoch.
    pub time_ms: Option<u64>,
    /// The time since the backup last contained every entry that the node had applied, or since the node started.
    pub age_ms: u64,
    /// The time since the node last left out entries that were purged before they could be uploaded.
    pub gap_age_ms: Option<u64>,
    /// The last error, if an upload or a deletion is failing.
    pub error: Option<String>,
}

/// The response to `POST /v1/resume`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Resumed {
    /// Whether the cluster was paused before this request.
    pub was_paused: bool,
}

impl Resumed {
    /// Creates the response.
    #[must_use]
    pub fn new(was_paused: bool) -> Resumed {
        Resumed { was_paused }
    }
}

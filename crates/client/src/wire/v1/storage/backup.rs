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
    /// The time for which that task has been failing.
    pub failing_ms: Option<u64>,
    /// The entry from which every entry up to `index` can be restored. Null unless the node uploads, and has listed the backup.
    /// It is also null while an offloaded object is unreadable.
    pub oldest_index: Option<u64>,
    /// The log time of that entry, in milliseconds since the Unix epoch.
    pub oldest_time_ms: Option<u64>,
    /// The age of the last entry in the newest usable snapshot. An idle cluster takes no new one.
    pub snapshot_age_ms: Option<u64>,
    /// Whether a snapshot should have been completed by now.
    #[serde(default)]
    pub snapshot_overdue: bool,
    /// The time since the start of the last scrub that read every object.
    pub verified_age_ms: Option<u64>,
    /// The number of objects that are missing, damaged or undecryptable, and could not be repaired.
    #[serde(default)]
    pub damaged_objects: u64,
    /// A description of each loss that awaits `POST /v1/backup/accept-loss`.
    #[serde(default)]
    pub losses: Vec<String>,
}

/// The requested jobs that the leader has not finished.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct BackupJobs {
    /// An opaque id of the leader's process and term. If it changes, request the job again.
    pub runner: String,
    /// Whether a full snapshot is pending.
    pub snapshot: bool,
    /// The finished bytes of the running snapshot upload.
    pub uploaded_bytes: Option<u64>,
    /// The size of that upload.
    pub total_bytes: Option<u64>,
    /// Whether a full scrub is pending.
    pub scrub: bool,
    /// Whether the acceptance of a loss has yet to be recorded.
    pub accept_loss: bool,
    /// The last error of a failing task. The leader keeps retrying.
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

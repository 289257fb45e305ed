//! The state of a node's continuous backup, and the jobs that an operator can request for its buckets.

use crate::{Index, TimeMs};

/// The state of the continuous backup, as one node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupStatus {
    /// The destination's URL.
    pub destination: String,
    /// The last entry that can be restored, and its log time.
    pub restorable: Option<(Index, TimeMs)>,
    /// The entry from which all up to `restorable` can be restored, and its log time. Only the uploading node knows it.
    pub oldest: Option<(Index, TimeMs)>,
    /// The log time of the node's last applied entry, at which the retention window ends.
    pub log_time: TimeMs,
    /// The time since the backup last contained every entry that the node had applied, or since the node started.
    pub age_ms: u64,
    pub snapshot_age_ms: Option<u64>,
    /// Whether a snapshot should have been completed by now.
    pub is_snapshot_overdue: bool,
    /// The time since the start of the last scrub that read every object.
    pub verified_age_ms: Option<u64>,
    /// The number of objects that are missing, damaged or undecryptable, and could not be repaired.
    pub damaged_objects: u64,
    /// A description of each loss that an operator has yet to accept.
    pub losses: Vec<String>,
    /// The time since this node last had to leave out entries.
    pub gap_age_ms: Option<u64>,
    /// The last error of the task that has been failing for the longest time.
    pub error: Option<String>,
    /// The time for which that task has been failing.
    pub failing_ms: Option<u64>,
    /// The number of times that this node has left out entries since it started.
    pub gaps: u64,
    /// The number of failed attempts since the node started.
    pub failures: u64,
    /// The bytes that the node has uploaded since it started.
    pub uploaded_bytes: u64,
    /// The objects that the node has repaired since it started.
    pub repairs: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BackupJob {
    /// Uploads a snapshot that shares no object with an earlier one.
    Snapshot,
    /// Reads every object of both buckets, regardless of the budgets.
    Scrub,
    /// Accepts the losses that the backup's status reports.
    AcceptLoss,
}

/// The requested jobs that have not finished.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BackupJobs {
    /// The time at which the node started. Requests do not survive a restart.
    pub started: TimeMs,
    pub pending: Vec<BackupJob>,
    /// The finished and the total bytes of the running snapshot upload.
    pub upload: Option<(u64, u64)>,
    /// The last error of a failing task.
    pub error: Option<String>,
}

use serde::{Deserialize, Serialize};

/// The optional request body of `POST /v1/entries/{entry}/skip`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct SkipRequest {
    /// A human-readable reason for skipping the entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// The response to a [`SkipRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SkipDecided {
    /// The index of the skipped entry.
    pub entry: u64,
    /// The index of the entry that records the decision to skip.
    pub index: u64,
}

/// The response to `GET /v1/entries/skipped`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SkippedList {
    /// The log index that the response reflects.
    pub index: u64,
    /// The skipped entries, in log order.
    pub entries: Vec<SkippedEntry>,
}

/// A log entry that was skipped because the server failed while applying it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SkippedEntry {
    /// The index of the skipped entry.
    pub entry: u64,
    /// The index of the entry that records the decision to skip.
    pub decided_by: u64,
    /// The log time of the entry, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The number of commands in the entry, each of which failed with `entry_skipped`. Null if the entry was not a
    /// batch of commands.
    pub commands: Option<u64>,
    /// SHA-256 of the entry's bytes.
    pub digest: String,
    /// The reason that the entry was skipped.
    pub reason: String,
}

//! The promotion of the standbys after the loss of the voters.

use serde::{Deserialize, Serialize};

/// The body of `POST /v1/standby/promotion`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct PromotionRequest {
    /// The statement that the voters are lost. It must cover every voter, by its zone, name or id.
    pub destroyed: Vec<String>,
    /// The reason to record.
    pub reason: String,
}

/// The effects of a promotion.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct PromotionReport {
    /// The new epoch.
    pub epoch: u64,
    /// The standby whose log the cluster continues.
    pub source: String,
    /// The index up to which the cluster has every entry. Commands that were acknowledged after it are lost.
    pub complete_index: u64,
    /// The log time of that entry, in milliseconds since the Unix epoch.
    pub complete_time_ms: u64,
    /// The number of entries that come from the continuous backup.
    pub backup_entries: u64,
    /// The new voters.
    pub voters: Vec<String>,
    /// The members that are removed.
    pub removed: Vec<String>,
    /// The time for which the promotion waits because of the setting `standby-lag-max-ms`.
    pub wait_ms: u64,
    /// Whether calls to other systems are paused until `POST /v1/calls/resume`.
    pub calls_paused: bool,
    /// The unconfirmed changes that are no longer reverted at their deadlines.
    pub lifted_deadlines: Vec<u64>,
    /// The offsets that the old voters may have assigned to other records.
    pub reused_offsets: Vec<ReusedOffset>,
    /// Conditions that need the operator's attention.
    pub warnings: Vec<String>,
    /// In a dry run, the reason why the request's statement is insufficient.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused: Option<String>,
}

/// The first offset of a partition that is assigned again after a promotion.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ReusedOffset {
    /// The name of the topic or stream.
    pub topic: String,
    /// The partition, which is 0 for a stream.
    pub partition: u32,
    /// The first reused offset.
    pub from: u64,
}

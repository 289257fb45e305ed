use std::path::PathBuf;

use serde::Deserialize;

use crate::cli::quantity::{file_bytes, file_hours, file_milliseconds, file_seconds};

/// The raw contents of the configuration file. [`super::Config`] is the merged and validated form.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ConfigFile {
    pub name: Option<String>,
    pub data: Option<PathBuf>,
    pub http: Option<String>,
    pub peer: Option<String>,
    pub kafka: Option<String>,
    pub advertise_kafka: Option<String>,
    pub join: Option<String>,
    pub zone: Option<String>,
    pub learner: Option<bool>,
    pub leave: Option<bool>,
    pub insecure_network: Option<bool>,
    pub ca: Option<PathBuf>,
    pub certificate: Option<PathBuf>,
    pub certificate_key: Option<PathBuf>,
    pub peer_names: Option<String>,
    pub jwt_keys: Option<PathBuf>,
    pub jwt_issuer: Option<String>,
    pub jwt_audience: Option<String>,
    pub jwt_principal: Option<String>,
    pub jwt_groups: Option<String>,
    pub advertise_http: Option<String>,
    pub advertise_peer: Option<String>,
    pub allowed_hosts: Option<String>,
    #[serde(deserialize_with = "file_seconds")]
    pub leave_seconds: Option<u64>,
    #[serde(deserialize_with = "file_hours")]
    pub keep_removed_hours: Option<u64>,
    pub log: Option<String>,
    pub log_json: Option<bool>,
    #[serde(deserialize_with = "file_milliseconds")]
    pub slow_command_ms: Option<u64>,
    pub trace_one_in: Option<u64>,
    pub otlp_endpoint: Option<String>,
    pub limits: LimitsFile,
    #[serde(deserialize_with = "file_bytes")]
    pub log_segment_bytes: Option<u64>,
    #[serde(deserialize_with = "file_bytes")]
    pub cache_bytes: Option<u64>,
    #[serde(deserialize_with = "file_bytes")]
    pub snapshot_log_bytes: Option<u64>,
    pub log_keep_entries: Option<u64>,
    #[serde(deserialize_with = "file_bytes")]
    pub replay_keep_bytes: Option<u64>,
    #[serde(deserialize_with = "file_seconds")]
    pub scan_seconds: Option<u64>,
    #[serde(deserialize_with = "file_bytes")]
    pub disk_reserve_bytes: Option<u64>,
    #[serde(deserialize_with = "file_bytes")]
    pub stream_retain_bytes: Option<u64>,
    #[serde(deserialize_with = "file_hours")]
    pub stream_retain_hours: Option<u64>,
}

/// The `[limits]` section. Its settings are also accepted at the top level of the file.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LimitsFile {
    #[serde(deserialize_with = "file_bytes")]
    pub log_segment_bytes: Option<u64>,
    #[serde(deserialize_with = "file_bytes")]
    pub cache_bytes: Option<u64>,
    #[serde(deserialize_with = "file_bytes")]
    pub snapshot_log_bytes: Option<u64>,
    pub log_keep_entries: Option<u64>,
    #[serde(deserialize_with = "file_bytes")]
    pub replay_keep_bytes: Option<u64>,
    #[serde(deserialize_with = "file_seconds")]
    pub scan_seconds: Option<u64>,
    #[serde(deserialize_with = "file_bytes")]
    pub disk_reserve_bytes: Option<u64>,
    #[serde(deserialize_with = "file_bytes")]
    pub stream_retain_bytes: Option<u64>,
    #[serde(deserialize_with = "file_hours")]
    pub stream_retain_hours: Option<u64>,
}

impl ConfigFile {
    /// Merges the limits from the `[limits]` section and the top level. The section takes precedence.
    pub fn all_limits(&self) -> LimitsFile {
        let section = &self.limits;
        LimitsFile {
            log_segment_bytes: section.log_segment_bytes.or(self.log_segment_bytes),
            cache_bytes: section.cache_bytes.or(self.cache_bytes),
            snapshot_log_bytes: section.snapshot_log_bytes.or(self.snapshot_log_bytes),
            log_keep_entries: section.log_keep_entries.or(self.log_keep_entries),
            replay_keep_bytes: section.replay_keep_bytes.or(self.replay_keep_bytes),
            scan_seconds: section.scan_seconds.or(self.scan_seconds),
            disk_reserve_bytes: section.disk_reserve_bytes.or(self.disk_reserve_bytes),
            stream_retain_bytes: section.stream_retain_bytes.or(self.stream_retain_bytes),
            stream_retain_hours: section.stream_retain_hours.or(self.stream_retain_hours),
        }
    }
}

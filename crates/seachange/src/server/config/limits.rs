use std::time::Duration;

use machine::Setting;
use node::MaintenanceOptions;

use super::Error;
use super::file::LimitsFile;
use crate::cli::quantity;

/// The limits that an operator can configure. All other limits are constants in each crate's `limits.rs`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// Size of one log segment, which is preallocated on disk.
    pub log_segment_bytes: u64,
    /// Size of the in-memory cache of rows and entries.
    pub cache_bytes: u64,
    /// Bytes of applied entries that trigger the next snapshot.
    pub snapshot_log_bytes: u64,
    /// Number of log entries retained before the newest snapshot.
    pub log_keep_entries: u64,
    /// Maximum bytes of snapshot and log that are retained so that a replay can start before a change.
    pub replay_keep_bytes: u64,
    /// Interval between integrity checks of all data on disk.
    pub scan_seconds: u64,
    /// Minimum free disk space. Below it, the node rejects writes.
    pub disk_reserve_bytes: u64,
    /// Minimum bytes retained per stream when older events are trimmed, or `None` for no size limit.
    pub stream_retain_bytes: Option<u64>,
    /// Retention period for events, or `None` to retain them indefinitely.
    pub stream_retain: Option<Duration>,
}

/// The settings of [`Limits`] as flags.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct LimitsFlags {
    /// Size of one log segment [default: 64MiB]
    #[arg(long, env = "SEACHANGE_LOG_SEGMENT_BYTES", value_name = "SIZE", value_parser = quantity::bytes)]
    pub log_segment_bytes: Option<u64>,
    /// Size of the in-memory row cache [default: 256MiB]
    #[arg(long, env = "SEACHANGE_CACHE_BYTES", value_name = "SIZE", value_parser = quantity::bytes)]
    pub cache_bytes: Option<u64>,
    /// Take a snapshot and purge the older log after this many bytes of entries [default: 256MiB]
    #[arg(long, env = "SEACHANGE_SNAPSHOT_LOG_BYTES", value_name = "SIZE", value_parser = quantity::bytes)]
    pub snapshot_log_bytes: Option<u64>,
    /// Maximum number of log entries retained before the newest snapshot; --snapshot-log-bytes also limits their size
    /// [default: 10000]
    #[arg(long, env = "SEACHANGE_LOG_KEEP_ENTRIES", value_name = "ENTRIES")]
    pub log_keep_entries: Option<u64>,
    /// Maximum size of the snapshot before a change, plus the log after it, to retain for replay; 0 disables this
    /// [default: 1GiB]
    #[arg(long, env = "SEACHANGE_REPLAY_KEEP_BYTES", value_name = "SIZE", value_parser = quantity::bytes)]
    pub replay_keep_bytes: Option<u64>,
    /// Interval between integrity checks of all data on disk [default: 1h]
    #[arg(long, env = "SEACHANGE_SCAN_SECONDS", value_name = "SECONDS", value_parser = quantity::seconds)]
    pub scan_seconds: Option<u64>,
    /// Minimum free disk space; below it, the node rejects writes [default: 256MiB]
    #[arg(long, env = "SEACHANGE_DISK_RESERVE_BYTES", value_name = "SIZE", value_parser = quantity::bytes)]
    pub disk_reserve_bytes: Option<u64>,
    /// Bytes to retain per stream; the oldest 64 MiB files are deleted as long as this much remains; 0 means unlimited
    /// [default: 0]
    #[arg(long, env = "SEACHANGE_STREAM_RETAIN_BYTES", value_name = "SIZE", value_parser = quantity::bytes)]
    pub stream_retain_bytes: Option<u64>,
    /// Hours to retain events; a stream file is deleted once its last event is older; 0 means unlimited [default: 0]
    #[arg(long, env = "SEACHANGE_STREAM_RETAIN_HOURS", value_name = "HOURS", value_parser = quantity::hours)]
    pub stream_retain_hours: Option<u64>,
}

const MIB: u64 = 1 << 20;

impl Limits {
    pub(super) fn merge(flags: &LimitsFlags, file: &LimitsFile) -> Result<Limits, Error> {
        // 0 means unlimited, so that a flag can override a limit in the file.
        let limit = |flag: Option<u64>, file: Option<u64>| flag.or(file).filter(|limit| *limit > 0);
        let hours = limit(flags.stream_retain_hours, file.stream_retain_hours);
        let limits = Limits {
            log_segment_bytes: flags.log_segment_bytes.or(file.log_segment_bytes).unwrap_or(64 * MIB),
            cache_bytes: flags.cache_bytes.or(file.cache_bytes).unwrap_or(256 * MIB),
            snapshot_log_bytes: flags
                .snapshot_log_bytes
                .or(file.snapshot_log_bytes)
                .unwrap_or(256 * MIB),
            log_keep_entries: flags.log_keep_entries.or(file.log_keep_entries).unwrap_or(10_000),
            replay_keep_bytes: flags.replay_keep_bytes.or(file.replay_keep_bytes).unwrap_or(1024 * MIB),
            scan_seconds: flags.scan_seconds.or(file.scan_seconds).unwrap_or(3600),
            disk_reserve_bytes: flags
                .disk_reserve_bytes
                .or(file.disk_reserve_bytes)
                .unwrap_or(256 * MIB),
            stream_retain_bytes: limit(flags.stream_retain_bytes, file.stream_retain_bytes),
            stream_retain: hours.map(|hours| Duration::from_secs(hours.saturating_mul(3600))),
        };
        // A segment must be able to hold one entry of the maximum size.
        in_range("log-segment-bytes", limits.log_segment_bytes, 8 * MIB, 1024 * MIB)?;
        in_range("cache-bytes", limits.cache_bytes, 8 * MIB, 1 << 40)?;
        in_setting_range(Setting::SnapshotLogBytes, limits.snapshot_log_bytes)?;
        in_range("log-keep-entries", limits.log_keep_entries, 0, 1 << 40)?;
        in_range("replay-keep-bytes", limits.replay_keep_bytes, 0, 1 << 40)?;
        in_setting_range(Setting::ScanSeconds, limits.scan_seconds)?;
        // The reserve must cover the next log segments and the next checkpoint.
        in_range("disk-reserve-bytes", limits.disk_reserve_bytes, 16 * MIB, 1 << 40)?;
        in_setting_range(Setting::StreamRetainHours, hours.unwrap_or(0))?;
        Ok(limits)
    }

    /// Returns the options for the node's background maintenance.
    #[must_use]
    pub fn upkeep(&self) -> MaintenanceOptions {
        MaintenanceOptions {
            snapshot_log_bytes: self.snapshot_log_bytes,
            log_keep_entries: self.log_keep_entries,
            replay_keep_bytes: self.replay_keep_bytes,
            scan_interval: Duration::from_secs(self.scan_seconds),
            disk_reserve_bytes: self.disk_reserve_bytes,
        }
    }
}

/// Validates a flag against the range of the cluster-wide setting of the same name.
fn in_setting_range(setting: Setting, value: u64) -> Result<(), Error> {
    in_range(setting.name(), value, *setting.range().start(), *setting.range().end())
}

pub(super) fn in_range(flag: &'static str, value: u64, min: u64, max: u64) -> Result<(), Error> {
    if (min..=max).contains(&value) {
        return Ok(());
    }
    Err(Error::Limit { flag, value, min, max })
}

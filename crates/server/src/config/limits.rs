//! Resource and retention settings.

use std::time::Duration;

use machine::Setting;
use node::MaintenanceOptions;

use super::setting::{self, Resolved, settings, value};
use super::{Error, file, kind};

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const TIB: u64 = 1 << 40;

settings! {
    /// The settings of [`Limits`] as flags.
    flags LimitsFlags;
    /// The limits that an operator can configure. All other limits are constants in each crate's `limits.rs`.
    config Limits;
    settings {
        // A segment must be able to hold one entry of the maximum size.
        /// Size of one log segment
        log_segment_bytes: Size.default_value("64MiB").range(8 * MIB..=GIB) => log_segment_bytes: u64 = value;
        /// Memory for cached rows and storage engine blocks; by default, at most a quarter of --memory-bytes
        cache_bytes: Size.default_value("256MiB").range(8 * MIB..=TIB) => cache_bytes: u64 = value;
        /// Take a snapshot and purge the older log after this many bytes of entries
        snapshot_log_bytes: Size.default_value("256MiB").range(Setting::SnapshotLogBytes.range())
            => snapshot_log_bytes: u64 = value;
        /// Maximum number of log entries retained before the newest snapshot; --snapshot-log-bytes also limits their
        /// size
        log_keep_entries: Count.value_name("ENTRIES").default_value("10000").range(0..=1 << 40)
            => log_keep_entries: u64 = value;
        /// Maximum size of the snapshot before a change, plus the log after it, to retain for replay; 0 disables this
        replay_keep_bytes: Size.default_value("1GiB").range(0..=TIB) => replay_keep_bytes: u64 = value;
        /// Interval between integrity checks of all data on disk
        scan_seconds: Seconds.renamed("scrub_interval").default_value("1h").range(Setting::ScanSeconds.range())
            => scan_seconds: u64 = value;
        // The reserve must cover the next log segments and the next checkpoint.
        /// Minimum free disk space; below it, the node rejects writes
        disk_reserve_bytes: Size.default_value("256MiB").range(16 * MIB..=TIB) => disk_reserve_bytes: u64 = value;
        /// Bytes to retain per stream; the oldest 64 MiB files are deleted as long as this much remains; 0 means
        /// unlimited
        stream_retain_bytes: Size.default_value("0") => stream_retain_bytes: Option<u64> = limit;
        /// Hours to retain events; 0 means unlimited
        stream_retain_hours: Hours.default_value("0").range(Setting::StreamRetainHours.range())
            => stream_retain: Option<Duration> = limit_in_hours;
    }
}

/// Converts 0 to `None`, so that a flag can remove a limit that the file sets.
fn limit(setting: &Resolved<u64>) -> Result<Option<u64>, Error> {
    Ok(setting.value.filter(|limit| *limit > 0))
}

fn limit_in_hours(setting: &Resolved<u64>) -> Result<Option<Duration>, Error> {
    Ok(super::hours(setting)?.filter(|limit| !limit.is_zero()))
}

impl Limits {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `maintenance`")]
    #[must_use]
    pub fn upkeep(&self) -> MaintenanceOptions {
        self.maintenance()
    }

    /// Returns the options for the node's background maintenance.
    #[must_use]
    pub fn maintenance(&self) -> MaintenanceOptions {
        MaintenanceOptions {
            snapshot_log_bytes: self.snapshot_log_bytes,
            log_keep_entries: self.log_keep_entries,
            replay_keep_bytes: self.replay_keep_bytes,
            scan_interval: Duration::from_secs(self.scan_seconds),
            disk_reserve_bytes: self.disk_reserve_bytes,
        }
    }
}

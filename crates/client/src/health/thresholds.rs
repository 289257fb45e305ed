//! The thresholds of the health rules. A value is a problem only if it exceeds its maximum or is below its minimum.

/// The number of committed entries that a member has not applied. The readiness check uses the same limit.
pub const LAG_ENTRIES_MAX: u64 = 10_000;
/// The offset of a member's clock, or of log time, from the clocks of a majority of the voters. Log time follows that
/// majority, so a single skewed clock is harmless, but one more may leave no majority of correct clocks.
pub const CLOCK_SKEW_MS_MAX: u64 = 5_000;
/// The number of elections in ten minutes. A rolling upgrade causes one each time it stops a leader.
pub const ELECTIONS_MAX: u64 = 5;
/// The age of the oldest timer that is due.
pub const TIMER_LAG_MS_MAX: u64 = 5_000;
/// The time since a standby last had everything that the leader had sent.
pub const STANDBY_LAG_MS_MAX: u64 = 10_000;
/// The fraction of the disk that is free.
pub const DISK_FREE_MIN: f64 = 0.1;
/// The latency of `fdatasync`. Above it, every command is noticeably delayed.
pub const FSYNC_SECONDS_MAX: f64 = 0.05;
/// The time to apply one entry. A slow entry delays all later entries.
pub const APPLY_SECONDS_MAX: f64 = 0.1;
/// The number of entries that a member knows to be committed but has not applied. A member that lags further serves
/// outdated rows to stale reads.
pub const APPLY_BACKLOG_MAX: f64 = 1000.0;
/// The latency of a heartbeat. Heartbeats involve no disk I/O, so a higher latency points to the network or to CPU
/// starvation.
pub const HEARTBEAT_SECONDS_MAX: f64 = 0.05;
/// The latency of an append. If appends are slow but fsync and heartbeats are not, the link lacks bandwidth.
pub const APPEND_SECONDS_MAX: f64 = 0.25;
/// The ratio of p99 to p50 latency on a stable link. Consistently high latency only indicates distance, such as between
/// data centers.
pub const JITTER_RATIO_MAX: f64 = 3.0;
/// The number of samples required for a meaningful p99. With fewer, p99 is simply the slowest sample.
pub const SAMPLES_MIN: f64 = 20.0;
/// The factor by which p99 must exceed a threshold in order to be reported, if the samples are old or few.
pub const OUTLIER_FACTOR: f64 = 10.0;
/// The first level at which failed timers are stored. Below it, a node may be too old to count them.
pub const FAILED_TIMERS_LEVEL: u16 = 3;

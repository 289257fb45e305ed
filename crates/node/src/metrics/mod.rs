//! The node's metrics. They are used for monitoring, and do not affect the replicated state.

pub mod commands;
pub mod debug_log;
mod elections;
mod entries;
mod module_cache;
mod peers;
pub(crate) mod slow_commands;

use std::sync::Arc;

use environment::metrics::{Counter, Gauge, Histogram, LogThrottle};
use environment::{Clock, Instant};
use machine::{Entry, FailureCode, Index, NodeId, Outcome, Output, SubmitError};
use tracing::{debug, error, info, warn};

pub use elections::Elections;
pub use entries::{Entries, EntryTimes, Stage};
pub use module_cache::ModuleCacheMetrics;
pub use peers::{PeerMetrics, PeerMetricsMap};

use self::debug_log::COMMAND;
use crate::limits::{APPLY_SLOW, CHECKPOINT_SLOW, OVERLOAD_WARNING_INTERVAL};

/// All metrics of one node.
pub struct Metrics {
    /// The node's id.
    pub node: NodeId,
    /// The clock used for timing.
    pub clock: Arc<dyn Clock>,
    /// Stage timestamps of recent entries.
    pub entries: Entries,
    /// The recent runs of each command.
    pub commands: commands::CommandMetrics,
    /// The slow commands of the last seconds.
    pub(crate) slow_commands: slow_commands::SlowCommands,
    /// Batching metrics.
    pub driver: DriverMetrics,
    /// Counts of rejected or failed requests, by cause.
    pub refused: RejectionMetrics,
    /// Limits the warnings about a full request queue.
    overload_warnings: LogThrottle,
    /// Election metrics.
    pub raft: RaftMetrics,
    /// Metrics for each peer.
    pub peers: PeerMetricsMap,
    /// Apply and checkpoint metrics.
    pub apply: ApplyMetrics,
    /// Time to compile and test-run a module.
    pub compile: Histogram,
    /// Number of failed attempts to prepare a version.
    pub compile_failures: Counter,
    /// Metrics of the cache of compiled modules.
    pub module_cache: Arc<ModuleCacheMetrics>,
    /// Absolute skew between this node's clock and the majority of the voters, in milliseconds.
    pub clock_skew_ms: Gauge,
    /// Milliseconds by which log time is ahead of the majority's clocks.
    pub log_ahead_ms: Gauge,
    /// Timers and row expiries that were due at the last count.
    pub timers_due: Gauge,
}

/// Metrics for the batching of requests into entries.
pub struct DriverMetrics {
    /// Number of commands per entry.
    pub entry_commands: Histogram,
    /// Entries proposed and not yet applied.
    pub in_flight: Gauge,
}

/// Counts of rejected or failed requests, by cause.
#[derive(Default)]
pub struct RejectionMetrics {
    pub not_leader: Counter,
    pub outcome_unknown: Counter,
    pub overloaded: Counter,
    pub too_large: Counter,
    pub unavailable: Counter,
    pub disk_full: Counter,
}

/// Election metrics.
#[derive(Default)]
pub struct RaftMetrics {
    /// Number of times that this node saw a new leader.
    pub leader_changes: Counter,
    /// Times at which this node saw a new term begin.
    pub elections: Elections,
    /// Vote requests that this node rejected (index 0) and granted (index 1).
    pub votes: [Counter; 2],
    /// Pre-vote requests that this node rejected (index 0) and granted (index 1).
    pub pre_votes: [Counter; 2],
}

/// Apply and checkpoint metrics.
pub struct ApplyMetrics {
    /// Apply time per entry.
    pub entry: Histogram,
    /// Apply time per command, computed as an equal fraction of its entry's time.
    pub command: Histogram,
    /// Number of entries applied per acquisition of the state lock.
    pub batch: Histogram,
    /// Number of commands that were applied successfully.
    pub applied: Counter,
    /// See [`Outcome::Refused`].
    pub refused: Counter,
    /// See [`Outcome::SessionExpired`].
    pub session_expired: Counter,
    /// See [`Outcome::Failed`]. The counters are in the order of [`FAILURES`].
    pub failed: [Counter; FAILURES.len()],
    /// Fuel spent by commands.
    pub fuel: Gauge,
    /// Number of times that the applier has parked.
    pub parks: Counter,
    /// Bytes of rows that the next checkpoint will write.
    pub dirty_bytes: Gauge,
    /// Time to write a checkpoint.
    pub checkpoint: Histogram,
    /// Checkpoints that could not be written.
    pub checkpoint_failures: Counter,
}

/// All failure codes of a command.
pub const FAILURES: [FailureCode; 13] = [
    FailureCode::UnknownApplication,
    FailureCode::UnknownCommand,
    FailureCode::UnknownCommandVersion,
    FailureCode::Trapped,
    FailureCode::FuelExhausted,
    FailureCode::DepthExhausted,
    FailureCode::Misuse,
    FailureCode::TooLarge,
    FailureCode::MigrationFailed,
    FailureCode::EntrySkipped,
    FailureCode::CastFailed,
    FailureCode::SequenceReused,
    FailureCode::ServedElsewhere,
];

impl Metrics {
    /// Creates the metrics for `node`, timed with `clock`.
    pub fn new(node: NodeId, clock: Arc<dyn Clock>) -> Metrics {
        Metrics {
            node,
            clock,
            entries: Entries::default(),
            commands: commands::CommandMetrics::default(),
            slow_commands: Default::default(),
            driver: DriverMetrics {
                entry_commands: Histogram::counts(),
                in_flight: Gauge::default(),
            },
            refused: RejectionMetrics::default(),
            overload_warnings: LogThrottle::every(OVERLOAD_WARNING_INTERVAL),
            raft: RaftMetrics::default(),
            peers: PeerMetricsMap::default(),
            apply: ApplyMetrics {
                entry: Histogram::seconds(),
                command: Histogram::short_seconds(),
                batch: Histogram::counts(),
                applied: Counter::default(),
                refused: Counter::default(),
                session_expired: Counter::default(),
                failed: Default::default(),
                fuel: Gauge::default(),
                parks: Counter::default(),
                dirty_bytes: Gauge::default(),
                checkpoint: Histogram::seconds(),
                checkpoint_failures: Counter::default(),
            },
            compile: Histogram::seconds(),
            compile_failures: Counter::default(),
            module_cache: Arc::default(),
            clock_skew_ms: Gauge::default(),
            log_ahead_ms: Gauge::default(),
            timers_due: Gauge::default(),
        }
    }

    /// Records that the entries are durable in the local log.
    pub fn appended(&self, entries: std::ops::RangeInclusive<u64>) {
        let now = self.clock.now();
        debug!(target: COMMAND, node = %self.node, indexes = ?entries, "entries are durable");
        for index in entries {
            self.entries.record(Index(index), Stage::Appended, now);
        }
    }

    /// Records that an entry is committed.
    pub fn committed(&self, index: Index) {
        self.entries.record(index, Stage::Committed, self.clock.now());
        debug!(target: COMMAND, node = %self.node, %index, "entry committed");
    }

    /// Records that an entry whose apply started at `started` has been applied. Returns the current time, which is the
    /// start time for the next entry.
    pub fn entry_applied(
        &self,
        index: Index,
        entry: Option<&[u8]>,
        output: Option<&Output>,
        started: Instant,
    ) -> Instant {
        let now = self.clock.now();
        let took = now - started;
        if took >= APPLY_SLOW {
            let kind = entry.and_then(Entry::kind_of).unwrap_or_default();
            let took_ms = took.as_millis();
            warn!(node = %self.node, %index, kind, took_ms, "an entry was slow to apply and delayed all later entries");
        }
        self.entries.record(index, Stage::ApplyStarted, started);
        self.entries.record(index, Stage::Applied, now);
        self.apply.entry.time(took);
        debug!(target: COMMAND, node = %self.node, %index, ?took, "entry applied");
        if let Some(Output::Replies(replies)) = output {
            self.apply.command.time_each(took, replies.len() as u64);
            let of =
                |wanted: fn(&Outcome) -> bool| replies.iter().filter(|reply| wanted(&reply.outcome)).count() as u64;
            self.apply
                .applied
                .add(of(|outcome| matches!(outcome, Outcome::Applied(_))));
            self.apply
                .refused
                .add(of(|outcome| matches!(outcome, Outcome::Refused(_))));
            self.apply
                .session_expired
                .add(of(|outcome| matches!(outcome, Outcome::SessionExpired)));
            for reply in replies {
                if let Outcome::Failed(failure) = &reply.outcome
                    && let Some(at) = FAILURES.iter().position(|code| *code == failure.code())
                {
                    self.apply.failed[at].increment();
                }
            }
        }
        now
    }

    /// Records that the applier has parked for a new reason.
    pub fn parked(&self, applied: Index, reason: &str) {
        self.apply.parks.increment();
        warn!(node = %self.node, index = %applied.next(), reason, "parked: not applying, still replicating");
    }

    /// Logs that the applier has resumed.
    pub fn applying_again(&self, applied: Index) {
        info!(node = %self.node, index = %applied, "resumed applying entries");
    }

    /// Times the writing of a checkpoint.
    pub fn checkpoint<T, E: ToString>(&self, write: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
        let started = self.clock.now();
        let written = write();
        let took = self.clock.now() - started;
        match &written {
            Ok(_) => {
                self.apply.checkpoint.time(took);
                if took >= CHECKPOINT_SLOW {
                    let took_ms = took.as_millis();
                    warn!(node = %self.node, took_ms, "a checkpoint was slow to write: the disk is busy or slow");
                }
            }
            Err(reason) => {
                self.apply.checkpoint_failures.increment();
                error!(node = %self.node, reason = reason.to_string(), "a checkpoint could not be written");
            }
        }
        written
    }

    /// Counts a request that was rejected or whose outcome is unknown.
    pub fn refused(&self, error: &SubmitError) {
        let refused = &self.refused;
        match error {
            SubmitError::NotLeader { .. } => refused.not_leader.increment(),
            SubmitError::OutcomeUnknown(_) => refused.outcome_unknown.increment(),
            SubmitError::TooLarge(_) => refused.too_large.increment(),
            SubmitError::Unavailable(_) => refused.unavailable.increment(),
            // A full disk is logged where it is detected.
            SubmitError::DiskFull(_) => refused.disk_full.increment(),
            SubmitError::Overloaded(reason) => {
                refused.overloaded.increment();
                if let Some(also) = self.overload_warnings.happened(self.clock.now()) {
                    warn!(node = %self.node, reason, also_since_the_last_line = also, "rejecting requests because the node is overloaded");
                }
            }
        }
    }
}

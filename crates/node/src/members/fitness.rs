//! Tracks whether this node is fit to lead: whether it is fast enough, and whether clients reach it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use environment::metrics::{Counter, Gauge};
use store::log::Log;

/// Maximum scheduling delay that is acceptable for a leader.
const LATE_MAX: Duration = Duration::from_millis(50);
/// Maximum mean log sync time that is acceptable for a leader.
const SYNC_MAX: Duration = Duration::from_millis(50);
/// Number of consecutive slow samples after which a leader transfers leadership.
const SLOW_SAMPLES: u32 = 10;

/// This node's measurements of its own speed and traffic. Clones share the same state.
#[derive(Clone, Default)]
pub struct Fitness(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// Slowness at the last sample, as a percentage of the acceptable maximum.
    slowness: Gauge,
    /// Number of consecutive samples in which the node was too slow.
    slow: AtomicU32,
    /// Number of commands accepted as the leader.
    accepted: Counter,
    /// Number of commands that other nodes forwarded to this node.
    forwarded: Counter,
}

/// Cumulative log sync statistics at one sample.
#[derive(Debug, Clone, Copy, Default)]
pub struct SyncStats {
    count: u64,
    total: Duration,
    /// Time spent so far on a sync that has not completed.
    in_progress: Duration,
}

impl SyncStats {
    /// Returns the next sample. `passed` is the time that has elapsed since `self` was taken.
    pub fn sample(self, log: &Log, passed: Duration) -> SyncStats {
        let syncs = &log.metrics().sync;
        let waits = log.flushed() < log.last().map(|(last, _)| last);
        let count = syncs.count();
        SyncStats {
            count,
            total: syncs.total(),
            in_progress: if waits && count == self.count {
                self.in_progress + passed
            } else {
                Duration::ZERO
            },
        }
    }

    /// Returns the mean sync time since the sample `then`, or the duration of the current sync if that is longer.
    fn took_since(self, then: SyncStats) -> Duration {
        let count = u32::try_from(self.count - then.count).unwrap_or(u32::MAX);
        let mean = (self.total - then.total).checked_div(count).unwrap_or_default();
        mean.max(self.in_progress)
    }
}

impl Fitness {
    /// Records this node's scheduling delay and its sync times between two samples.
    pub fn observe(&self, late: Duration, then: SyncStats, now: SyncStats) {
        let percent = |took: Duration, most: Duration| (took.as_millis() * 100 / most.as_millis()) as u64;
        let slowness = percent(late, LATE_MAX).max(percent(now.took_since(then), SYNC_MAX));
        self.0.slowness.set(slowness);
        let slow = if slowness >= 100 {
            self.0.slow.load(Ordering::Relaxed).saturating_add(1)
        } else {
            0
        };
        self.0.slow.store(slow, Ordering::Relaxed);
    }

    /// Returns whether the node has been too slow to lead for `SLOW_SAMPLES` consecutive samples.
    pub fn is_slow(&self) -> bool {
        self.0.slow.load(Ordering::Relaxed) >= SLOW_SAMPLES
    }

    /// Returns the node's slowness, as a percentage of the acceptable maximum.
    pub fn slowness(&self) -> u64 {
        self.0.slowness.get()
    }

    /// Returns whether this node is at least twice as fast as a node with the given slowness. The margin prevents
    /// leadership from flapping.
    pub fn is_faster_than(&self, slowness: u64) -> bool {
        self.slowness().saturating_mul(2) <= slowness
    }

    /// Returns whether this node, if it led and stayed as slow, would hand over to a node with the given slowness.
    pub fn would_hand_over_to(&self, slowness: u64) -> bool {
        self.slowness() >= 100 && slowness.saturating_mul(2) <= self.slowness()
    }

    /// Counts commands that this node accepted as the leader.
    pub fn count_accepted(&self, commands: usize) {
        self.0.accepted.add(commands as u64);
    }

    /// Counts commands that other nodes forwarded to this node.
    pub fn count_forwarded(&self, commands: usize) {
        self.0.forwarded.add(commands as u64);
    }

    /// Returns the number of commands that clients sent directly to this node.
    pub fn direct_commands(&self) -> u64 {
        self.0.accepted.get().saturating_sub(self.0.forwarded.get())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sustained_slowness_is_detected() {
        let fitness = Fitness::default();
        let observe = |late_ms: u64, sync_ms: u64| {
            let syncs = SyncStats {
                count: 4,
                total: Duration::from_millis(4 * sync_ms),
                in_progress: Duration::ZERO,
            };
            fitness.observe(Duration::from_millis(late_ms), SyncStats::default(), syncs);
            (fitness.is_slow(), fitness.slowness())
        };
        assert_eq!(observe(1, 2), (false, 4));
        for _ in 1..SLOW_SAMPLES {
            assert_eq!(observe(1, 300), (false, 600), "the slowness may be temporary");
        }
        assert_eq!(observe(150, 1), (true, 300));
        assert!(fitness.is_faster_than(600) && !fitness.is_faster_than(599));
        let stalled = SyncStats {
            in_progress: Duration::from_secs(2),
            ..SyncStats::default()
        };
        fitness.observe(Duration::ZERO, SyncStats::default(), stalled);
        assert_eq!(fitness.slowness(), 4000, "an unfinished sync counts too");
        fitness.observe(Duration::ZERO, SyncStats::default(), SyncStats::default());
        assert!(
            !fitness.is_slow() && fitness.slowness() == 0,
            "an idle disk is not slow"
        );
    }
}

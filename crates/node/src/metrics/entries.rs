use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use environment::Instant;
use machine::{Index, StageTimes};

use crate::limits::ENTRY_TIMES;

/// The times at which an entry reached each stage on this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct EntryTimes {
    /// Time at which the entry was batched and proposed. It is set only on the proposing node.
    pub batched: Option<Instant>,
    /// Time at which the entry became durable in the local log.
    pub appended: Option<Instant>,
    /// Time at which the entry was known to be committed.
    pub committed: Option<Instant>,
    /// Time at which apply started.
    pub apply_started: Option<Instant>,
    /// Time at which apply finished.
    pub applied: Option<Instant>,
}

impl EntryTimes {
    /// Returns the time that applying the entry took, or zero if it is no longer recorded.
    pub fn applying(&self) -> Duration {
        let span = self.apply_started.zip(self.applied);
        span.map_or(Duration::ZERO, |(started, ended)| ended - started)
    }

    /// Converts the times to offsets from `received`, for a node with a different clock. `received` and `responded` are
    /// the times at which the command arrived and its reply was ready.
    pub fn relative_to(&self, received: Instant, responded: Instant) -> StageTimes {
        let microseconds = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        let after = |at: Option<Instant>| Some(microseconds(at? - received));
        if self.applied.is_some_and(|applied| applied < received) {
            return StageTimes {
                responded: microseconds(responded - received),
                repeated: true,
                ..StageTimes::default()
            };
        }
        StageTimes {
            batched: after(self.batched),
            appended: after(self.appended),
            committed: after(self.committed),
            apply_started: after(self.apply_started),
            applied: after(self.applied),
            responded: microseconds(responded - received),
            repeated: false,
        }
    }
}

/// A stage in the processing of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// See [`EntryTimes::batched`].
    Batched,
    /// See [`EntryTimes::appended`].
    Appended,
    /// See [`EntryTimes::committed`].
    Committed,
    /// See [`EntryTimes::apply_started`].
    ApplyStarted,
    /// See [`EntryTimes::applied`].
    Applied,
}

/// A lock-free ring buffer of stage timestamps for recent entries. Each stage is written by the thread that performs
/// it. Newer entries overwrite older ones.
#[derive(Debug)]
pub struct Entries(Box<[[Stamp; 5]]>);

/// A timestamp and the index of its entry. The index is written last and read twice, so a timestamp is never attributed
/// to the wrong entry.
#[derive(Debug, Default)]
struct Stamp {
    index: AtomicU64,
    nanoseconds: AtomicU64,
}

impl Default for Entries {
    fn default() -> Self {
        Entries((0..ENTRY_TIMES).map(|_| Default::default()).collect())
    }
}

impl Entries {
    fn slot(&self, index: Index) -> &[Stamp; 5] {
        &self.0[(index.0 % self.0.len() as u64) as usize]
    }

    /// Records that an entry reached `stage` at time `at`.
    pub fn record(&self, index: Index, stage: Stage, at: Instant) {
        let stamp = &self.slot(index)[stage as usize];
        stamp.index.store(0, Ordering::Release);
        let nanoseconds = u64::try_from(at.0.as_nanos()).unwrap_or(u64::MAX);
        stamp.nanoseconds.store(nanoseconds, Ordering::Release);
        stamp.index.store(index.0, Ordering::Release);
    }

    /// Returns the recorded times of an entry.
    pub fn times(&self, index: Index) -> EntryTimes {
        let slot = self.slot(index);
        let at = |stage: Stage| slot[stage as usize].read(index);
        EntryTimes {
            batched: at(Stage::Batched),
            appended: at(Stage::Appended),
            committed: at(Stage::Committed),
            apply_started: at(Stage::ApplyStarted),
            applied: at(Stage::Applied),
        }
    }
}

impl Stamp {
    fn read(&self, index: Index) -> Option<Instant> {
        if index.0 == 0 || self.index.load(Ordering::Acquire) != index.0 {
            return None;
        }
        let nanoseconds = self.nanoseconds.load(Ordering::Acquire);
        let still = self.index.load(Ordering::Acquire) == index.0;
        still.then(|| Instant(Duration::from_nanos(nanoseconds)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overwritten_times_are_not_misattributed() {
        let entries = Entries::default();
        let at = |milliseconds| Instant(Duration::from_millis(milliseconds));
        entries.record(Index(7), Stage::Appended, at(3));
        entries.record(Index(7), Stage::Applied, at(5));
        let known = entries.times(Index(7));
        assert_eq!(
            (known.appended, known.applied, known.committed),
            (Some(at(3)), Some(at(5)), None)
        );
        let later = Index(7 + ENTRY_TIMES as u64);
        assert_eq!(entries.times(later), EntryTimes::default());
        entries.record(later, Stage::Appended, at(9));
        assert_eq!(entries.times(Index(7)).appended, None);
        assert_eq!(entries.times(Index(7)).applied, Some(at(5)));
        assert_eq!(entries.times(Index(0)), EntryTimes::default());
    }
}

//! The position and budget of a scrub, which rereads the objects of a bucket. It is stored in that bucket, so that it
//! continues after a restart or an election.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use environment::objects::ObjectError;
use machine::{Index, TimeMs, record};

const DAY_MS: u64 = 86_400_000;
/// The time over which an unused budget accumulates.
const BURST_MS: u64 = DAY_MS / 8;
/// The least that an object counts towards the budget, which therefore also bounds the requests.
const OBJECT_BYTES_MIN: u64 = 64 << 10;
const CONCURRENT_OBJECTS: usize = 4;
/// The time after which a round stops reading, and reports what it has found.
pub(crate) const ROUND_TIME_MAX: Duration = Duration::from_secs(120);
pub(crate) const RETRY_DELAY: Duration = Duration::from_secs(3);

/// The number of rounds in which the listing succeeds but one object is unavailable, after which that object counts as unreadable.
const FAILURES_MAX: u32 = 5;

/// Returns the pause after a failed round, given the previous one.
pub(crate) fn backoff(previous: Duration) -> Duration {
    (2 * previous).clamp(RETRY_DELAY, Duration::from_secs(600))
}

/// Returns the pause after a round whose listings took `requests` requests. It bounds those at 8,640 per day.
pub(crate) fn round_interval(requests: usize) -> Duration {
    Duration::from_secs(10 * requests.max(6) as u64)
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Scrub {
    /// The last key that the running pass has read. A pass reads in descending order, so new objects cannot prolong it.
    cursor: Option<String>,
    /// The start of the latest pass.
    started: TimeMs,
    /// The start of the last complete pass.
    pub verified: Option<TimeMs>,
    /// The time until which the budget is spent.
    spent_until: TimeMs,
    /// The keys of the unreadable objects. The value is `false` if the object may be intact, but is undecryptable or inaccessible.
    pub bad: BTreeMap<String, bool>,
    /// The oldest restorable entry of a backup, at the last listing.
    pub oldest: Option<Index>,
    /// The uploads of tiered storage that were seen as stored. Other retired uploads may never have been completed.
    pub stored: BTreeSet<Index>,
    /// The failed attempts to read the next object.
    failures: u32,
}
record!(Scrub {
    cursor,
    started,
    verified,
    spent_until,
    bad,
    oldest,
    stored,
    failures
});

impl Scrub {
    pub fn begin(&mut self, now: TimeMs) {
        (self.cursor, self.started) = (Some(char::MAX.into()), now);
    }

    pub fn is_running(&self) -> bool {
        self.cursor.is_some()
    }

    /// Returns the next objects to read, which must be passed to [`Scrub::advance`] in that order. `objects` is ordered by key.
    /// `budget` is in bytes per day, or `None` if there is no limit.
    pub fn next<T: Clone>(
        &mut self,
        objects: &[T],
        key: impl Fn(&T) -> String,
        budget: Option<u64>,
        now: TimeMs,
    ) -> Option<Vec<T>> {
        if self.started.0 > now.0.saturating_add(DAY_MS) {
            // The times come from a clock that was far ahead.
            (self.cursor, self.started, self.spent_until, self.verified) = Default::default();
        }
        if budget.is_some_and(|budget| budget == 0 || self.spent_until > now) {
            return None;
        }
        if !self.is_running() && now.0 >= self.started.0.saturating_add(DAY_MS) {
            self.begin(now);
        }
        let cursor = self.cursor.as_ref()?;
        let unread = &objects[..objects.partition_point(|object| key(object) < *cursor)];
        if unread.is_empty() {
            (self.cursor, self.verified) = (None, Some(self.started));
            return None;
        }
        Some(unread.iter().rev().take(CONCURRENT_OBJECTS).cloned().collect())
    }

    /// Returns whether an error ends the round, because it may say nothing about the object.
    pub fn is_inconclusive(&mut self, error: &ObjectError) -> bool {
        self.failures = self.failures.saturating_add(1);
        matches!(error, ObjectError::Unavailable(_)) && self.failures < FAILURES_MAX
    }

    /// Returns an unreadable object that a key or a permission may have made readable again.
    pub fn first_inaccessible<T: Clone>(&self, objects: &[T], key: impl Fn(&T) -> String) -> Option<T> {
        let (wanted, _) = self.bad.iter().find(|(_, is_lost)| !**is_lost)?;
        Some(objects[objects.binary_search_by_key(wanted, key).ok()?].clone())
    }

    /// Records the size of an intact object, or the reason why it is unreadable.
    pub fn advance(&mut self, key: String, read: Result<u64, ObjectError>, budget: Option<u64>, now: TimeMs) {
        let bytes = read.as_ref().map_or(0, |bytes| *bytes).max(OBJECT_BYTES_MIN);
        let cost_ms = budget.map_or(0, |budget| bytes.saturating_mul(DAY_MS).div_ceil(budget.max(1)));
        // A debt is limited, so that a budget that was far too small does not outlast its correction.
        let spent_until = self
            .spent_until
            .0
            .max(now.0.saturating_sub(BURST_MS))
            .saturating_add(cost_ms);
        self.spent_until = TimeMs(spent_until.min(now.0.saturating_add(7 * DAY_MS)));
        match read {
            Ok(_) => self.bad.remove(&key),
            Err(error) => self.bad.insert(key.clone(), error.is_loss()),
        };
        (self.cursor, self.failures) = (Some(key), 0);
    }
}

/// An operator's request for a job. A run that began before a request does not satisfy it.
#[derive(Debug, Default)]
pub(crate) struct Job {
    requested: AtomicU64,
    finished: AtomicU64,
}

impl Job {
    pub fn request(&self) {
        self.requested.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the number of the latest request, unless it is finished.
    pub fn pending(&self) -> Option<u64> {
        Some(self.requested.load(Ordering::Relaxed)).filter(|request| *request > self.finished.load(Ordering::Acquire))
    }

    /// Drops the requests, which the operator repeats at the next leader.
    pub fn cancel(&self) {
        self.finish(self.pending());
    }

    pub fn finish(&self, request: Option<u64>) {
        self.finished.fetch_max(request.unwrap_or_default(), Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of objects that hourly rounds read in ten days, and whether a pass was completed.
    fn reads(objects: usize, bytes: u64, budget: u64) -> (usize, bool) {
        let keys: Vec<String> = (0..objects).map(|number| format!("{number:06}")).collect();
        let (mut scrub, mut read) = (Scrub::default(), 0);
        for now in (0..240).map(|hour| TimeMs(DAY_MS + hour * DAY_MS / 24)) {
            while let Some(batch) = scrub.next(&keys, String::clone, Some(budget), now) {
                read += batch.len();
                batch
                    .into_iter()
                    .for_each(|key| scrub.advance(key, Ok(bytes), Some(budget), now));
            }
        }
        (read, scrub.verified.is_some())
    }

    #[test]
    fn budget_bounds_bytes_and_requests() {
        assert_eq!(reads(10, 1, 1 << 30), (100, true));
        assert_eq!(reads(10, 1, 0), (0, false));
        assert!(matches!(reads(5000, 1 << 20, 100 << 20), (1000..=1020, false)));
        assert!(matches!(reads(5000, 1, 100 * OBJECT_BYTES_MIN), (1000..=1020, false)));
    }
}

//! The health of the background jobs that read or write the whole state.

use std::collections::BTreeMap;
use std::time::Duration;

use environment::Instant;
use parking_lot::Mutex;

/// The number of consecutive failures that is a finding.
const FAILURES_MIN: u32 = 3;
/// The pause after a first failure. It doubles with each further one.
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// The time after which failed snapshots are no longer reported. A snapshot that is still due is retried sooner.
const SNAPSHOT_FAILURES_EXPIRE: Duration = Duration::from_secs(300);
/// A job hangs if it takes this long, plus the time for all of the node's data at the rate below.
const DEADLINE_MIN: Duration = Duration::from_secs(60);
const BYTES_PER_SECOND_MIN: u64 = 1 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Job {
    Scrub,
    Snapshot,
    /// A failed compaction stops the node, so only a hang is reported.
    Compaction,
}

impl Job {
    pub const ALL: [Job; 3] = [Job::Scrub, Job::Snapshot, Job::Compaction];

    pub fn name(self) -> &'static str {
        match self {
            Job::Scrub => "scrub",
            Job::Snapshot => "snapshot",
            Job::Compaction => "compaction",
        }
    }
}

#[derive(Default)]
pub struct Jobs(Mutex<State>);

#[derive(Default)]
struct State {
    started: u64,
    /// The start of each running job, by its number.
    running: BTreeMap<(Job, u64), Instant>,
    failures: BTreeMap<Job, Failures>,
}

/// The failures since a job's last success.
struct Failures {
    count: u32,
    at: Instant,
    error: String,
}

/// A guard that marks a job as running.
pub struct Running<'a>(&'a Jobs, (Job, u64));

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.0.lock().running.remove(&self.1);
    }
}

impl Jobs {
    pub fn start(&self, job: Job, now: Instant) -> Running<'_> {
        let mut state = self.0.lock();
        state.started += 1;
        let key = (job, state.started);
        state.running.insert(key, now);
        Running(self, key)
    }

    /// Records the end of a job, with its error if it has failed.
    pub fn record(&self, job: Job, error: Option<String>, at: Instant) {
        let failures = &mut self.0.lock().failures;
        let count = failures
            .remove(&job)
            .map_or(1, |earlier| earlier.count.saturating_add(1));
        failures.extend(error.map(|error| (job, Failures { count, at, error })));
    }

    /// Replaces the running compactions with those that the storage engine reports.
    pub fn observe_compactions(&self, numbers: &[u64], now: Instant) {
        let running = &mut self.0.lock().running;
        running.retain(|(job, number), _| *job != Job::Compaction || numbers.contains(number));
        for number in numbers {
            running.entry((Job::Compaction, *number)).or_insert(now);
        }
    }

    /// Returns whether a job has failed, and its pause has ended.
    pub fn is_retry_due(&self, job: Job, now: Instant) -> bool {
        let is_due = |it: &Failures| now >= it.at + RETRY_DELAY * (1 << (it.count - 1).min(16));
        self.0.lock().failures.get(&job).is_some_and(is_due)
    }

    /// Describes the jobs that have failed repeatedly.
    pub fn failing(&self, node: &str, now: Instant) -> Vec<(Job, String)> {
        let describe = |(job, Failures { count, at, error }): (&Job, &Failures)| {
            let is_current = *job != Job::Snapshot || now < *at + SNAPSHOT_FAILURES_EXPIRE;
            (is_current && *count >= FAILURES_MIN).then(|| {
                let name = job.name();
                let message = format!("the {name} of node {node} has failed {count} times in a row: {error}");
                (*job, message)
            })
        };
        self.0.lock().failures.iter().filter_map(describe).collect()
    }

    /// Describes the jobs that are past their deadline. `bytes` returns the size of the node's data.
    pub fn hanging(&self, node: &str, now: Instant, bytes: impl FnOnce() -> u64) -> Vec<(Job, String)> {
        let mut late = Vec::from_iter(self.0.lock().running.iter().map(|((job, _), since)| (*job, *since)));
        late.retain(|(_, since)| now >= *since + DEADLINE_MIN);
        if late.is_empty() {
            return Vec::new();
        }
        late.dedup_by_key(|(job, _)| *job);
        let deadline = DEADLINE_MIN + Duration::from_secs(bytes() / BYTES_PER_SECOND_MIN);
        let describe = |(job, since): (Job, Instant)| {
            (now >= since + deadline).then(|| {
                let name = job.name();
                let minutes = (now - since).as_secs() / 60;
                let message = format!(
                    "a {name} of node {node} has not finished after {minutes} min: its disk hangs or is too slow"
                );
                (job, message)
            })
        };
        late.into_iter().filter_map(describe).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant(Duration::from_secs(seconds))
    }

    #[test]
    fn repeated_failures_last_until_success() {
        let jobs = Jobs::default();
        for (failure, delay) in [(1, 10), (2, 20), (3, 40)] {
            assert!(jobs.failing("a", at(0)).is_empty(), "before failure {failure}");
            for job in [Job::Scrub, Job::Snapshot] {
                jobs.record(job, Some("EIO".into()), at(0));
            }
            assert_eq!(
                [delay - 1, delay].map(|now| jobs.is_retry_due(Job::Scrub, at(now))),
                [false, true]
            );
        }
        assert_eq!([299, 300].map(|now| jobs.failing("a", at(now)).len()), [2, 1]);
        jobs.record(Job::Scrub, None, at(300));
        assert!(jobs.failing("a", at(300)).is_empty() && !jobs.is_retry_due(Job::Scrub, at(999)));
    }

    #[test]
    fn deadline_grows_with_the_data() {
        let jobs = Jobs::default();
        let hanging = |now, mib: u64| jobs.hanging("a", at(now), || mib << 20).len();
        let running = [0, 1].map(|now| jobs.start(Job::Snapshot, at(now)));
        assert_eq!(
            [hanging(59, 0), hanging(61, 0), hanging(159, 100), hanging(160, 100)],
            [0, 1, 0, 1]
        );
        drop(running);
        assert_eq!(hanging(999, 0), 0);
    }

    #[test]
    fn next_compaction_has_its_own_deadline() {
        let jobs = Jobs::default();
        for (numbers, now, expected) in [([1], 0, 0), ([1], 60, 1), ([2], 61, 0)] {
            jobs.observe_compactions(&numbers, at(now));
            assert_eq!(jobs.hanging("a", at(now), || 0).len(), expected);
        }
    }
}

//! Uploads a snapshot at the start, after a gap or damage, periodically, on request, and when the log since the last one is as
//! large as it.

use std::time::Duration;

use super::coverage::Coverage;
use super::progress::Task;
use super::snapshot_upload::{Attempts, POLL_INTERVAL};
use super::{UPLOAD_INTERVAL, Uploader};

const RETRY_DELAY_MAX: Duration = Duration::from_secs(30);
/// The time that an urgent snapshot may take before it is reported, unless an attempt fails.
const URGENT_TIME_MAX: Duration = Duration::from_secs(900);

pub(super) async fn run(uploader: Uploader) {
    let Uploader { watch, progress, .. } = &uploader;
    let (mut delay, mut last_bytes, mut attempts) = (POLL_INTERVAL, 0, None);
    while watch.pause(delay).await {
        let request = progress.snapshot_job.pending();
        let is_due =
            |it: &Coverage| it.tail.is_some() && (request.is_some() || uploader.is_snapshot_due(it, last_bytes));
        let Some(coverage) = progress.own_coverage().filter(is_due) else {
            (delay, attempts, progress.lock().snapshot_deadline) = (POLL_INTERVAL, None, None);
            progress.record(Task::UploadSnapshot, &Ok(()));
            continue;
        };
        let time_left = uploader.time_left(&coverage);
        let deadline = time_left.map(|left| watch.now() + left.max(URGENT_TIME_MAX));
        let earlier = progress.lock().snapshot_deadline;
        progress.lock().snapshot_deadline = earlier.into_iter().chain(deadline).min();
        let before = attempts.as_ref().map_or(0, Attempts::progress);
        let current = attempts.get_or_insert_with(|| Attempts::new(watch.state.applied.get()));
        let result = uploader.upload_snapshot(&coverage, current, request.is_some()).await;
        progress.lock().upload = None;
        match result {
            Ok(Some(bytes)) => {
                (delay, last_bytes, attempts, progress.lock().snapshot_deadline) = (POLL_INTERVAL, bytes, None, None);
                progress.snapshot_job.finish(request);
            }
            Ok(None) => (delay, attempts) = (POLL_INTERVAL, None),
            Err(_) if current.progress() > before => delay = UPLOAD_INTERVAL,
            Err(_) => {
                // Without the jitter, every attempt could coincide with a periodic outage.
                let jitter = Duration::from_millis(watch.environment.chance.next_u64() % 1000);
                delay = (delay * 2).min(RETRY_DELAY_MAX) + jitter;
            }
        }
        if result.is_err() && time_left == Some(Duration::ZERO) {
            progress.lock().snapshot_deadline = Some(watch.now());
        }
        progress.record(Task::UploadSnapshot, &result.map(drop));
    }
}

impl Uploader {
    /// `last_bytes` is the size of the objects that this node's last upload could not share with the next.
    fn is_snapshot_due(&self, coverage: &Coverage, last_bytes: u64) -> bool {
        let Some(newest) = coverage
            .snapshot
            .filter(|_| !coverage.lacks_snapshot() && !self.is_insufficient(coverage))
        else {
            return true;
        };
        let snapshot_bytes = last_bytes.max(self.maintenance.snapshot_store().created_bytes());
        let is_large = coverage.log_bytes >= snapshot_bytes.max(self.options.snapshot_log_bytes_min);
        self.watch.state.applied.get() > newest.index
            && (is_large || self.snapshot_age(coverage) >= Some(self.options.snapshot_interval))
    }

    fn is_insufficient(&self, coverage: &Coverage) -> bool {
        self.progress
            .lock()
            .findings
            .as_ref()
            .is_some_and(|findings| findings.insufficient >= coverage.snapshot)
    }

    /// Returns the age of the newest snapshot in log time, which stands still in an idle cluster.
    fn snapshot_age(&self, coverage: &Coverage) -> Option<Duration> {
        Some(Duration::from_millis(
            self.watch.state.time().0.saturating_sub(coverage.snapshot?.time.0),
        ))
    }

    /// Returns the time until the next snapshot is overdue. A backup without any is reported as lagging instead.
    fn time_left(&self, coverage: &Coverage) -> Option<Duration> {
        let left = (2 * self.options.snapshot_interval).saturating_sub(self.snapshot_age(coverage)?);
        Some(if self.is_insufficient(coverage) {
            Duration::ZERO
        } else {
            left
        })
    }
}

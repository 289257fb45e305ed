//! The state that the backup tasks share, and that the status and the metrics report.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use environment::objects::ObjectError;
use environment::{Clock, Environment, Instant};
use machine::{BackupJob, BackupStatus, Index, TimeMs};
use parking_lot::{Mutex, MutexGuard};
use tracing::{info, warn};

use super::coverage::Coverage;
use crate::backup::scrub::Job;
use crate::backup::{Error, History, SnapshotName};

/// The time that a stopping node waits for the upload of its last entries.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);
const FLUSH_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The time for which the health report shows a gap.
const GAP_REPORTED_FOR: Duration = Duration::from_hours(1);

/// The progress of a node's continuous backup.
pub struct BackupProgress {
    destination: String,
    started: Instant,
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
    pub(super) snapshot_job: Job,
    pub(super) scrub_job: Job,
    pub(super) accept_job: Job,
    /// Held by retention and by the scrub, which would take expired objects for lost ones.
    pub(super) deletions: environment::channel::Mutex<()>,
}

/// A backup task whose failures are reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Task {
    UploadLog,
    UploadSnapshot,
    RecordIdle,
    Check,
    CheckLosses,
    Scrub,
    DeleteExpired,
}

impl Task {
    /// Returns the words that follow "cannot" in the task's error.
    fn action(self) -> &'static str {
        match self {
            Task::UploadLog => "upload the log",
            Task::UploadSnapshot => "upload a snapshot",
            Task::RecordIdle => "record that the cluster is idle",
            Task::Check => "check the backup",
            Task::CheckLosses => "check for losses",
            Task::Scrub => "scrub the backup",
            Task::DeleteExpired => "delete expired objects",
        }
    }

    fn is_upload(self) -> bool {
        matches!(self, Task::UploadLog | Task::UploadSnapshot)
    }
}

/// The result of the scrub's last round.
#[derive(Default)]
pub(super) struct Findings {
    pub verified: Option<TimeMs>,
    /// The keys of the objects that are missing or unreadable.
    pub bad: BTreeSet<String>,
    /// The snapshots that need such an object.
    pub unusable: BTreeSet<SnapshotName>,
    pub newest_usable: Option<SnapshotName>,
    /// The newest snapshot, if it or its predecessor is unusable.
    pub insufficient: Option<SnapshotName>,
}

#[derive(Default)]
pub(super) struct State {
    /// The contents of the destination, once it has been listed.
    pub coverage: Option<Coverage>,
    /// Whether this node is the one that uploads.
    pub is_uploader: bool,
    /// Whether the destination holds a different log under this cluster's id.
    pub has_conflict: bool,
    /// The last time at which every applied entry was restorable, unless that was before the node started.
    pub complete_at: Option<Instant>,
    /// The last time at which this node left out entries, or found that objects were lost.
    gap_at: Option<Instant>,
    /// The last time at which unreadable objects shortened the restorable range, and its start before the first such time.
    shortened: Option<(Instant, Index)>,
    gaps: u64,
    pub uploaded_bytes: u64,
    /// The finished and the total bytes of the running snapshot upload.
    pub upload: Option<(u64, u64)>,
    failures: u64,
    /// The start of each task's consecutive failures, and the last of them.
    errors: BTreeMap<Task, (Instant, String)>,
    /// `None` until this node has listed the whole backup as its uploader.
    pub findings: Option<Findings>,
    /// The unreadable objects that other tasks have met since the scrub's last round, as in `Scrub::bad`.
    pub reported: BTreeMap<String, bool>,
    pub is_scrub_due: bool,
    pub is_listing_due: bool,
    pub repairs: u64,
    /// The time from which the snapshot that is being uploaded counts as overdue.
    pub snapshot_deadline: Option<Instant>,
    pub losses: Vec<String>,
    pub is_loss_check_due: bool,
    /// The earlier epochs that retention may delete, provided that they still end with the given entry.
    pub released: BTreeMap<History, Index>,
}

impl BackupProgress {
    pub fn new(destination: String, clock: Arc<dyn Clock>) -> BackupProgress {
        BackupProgress {
            destination,
            started: clock.now(),
            clock,
            state: Mutex::default(),
            snapshot_job: Job::default(),
            scrub_job: Job::default(),
            accept_job: Job::default(),
            deletions: Default::default(),
        }
    }

    pub(crate) fn jobs(&self) -> [(BackupJob, &Job); 3] {
        [
            (BackupJob::Snapshot, &self.snapshot_job),
            (BackupJob::Scrub, &self.scrub_job),
            (BackupJob::AcceptLoss, &self.accept_job),
        ]
    }

    pub(crate) fn upload(&self) -> Option<(u64, u64)> {
        self.lock().upload
    }

    /// Returns the coverage if this node is the one that uploads.
    pub(super) fn own_coverage(&self) -> Option<Coverage> {
        let state = self.lock();
        state.coverage.filter(|_| state.is_uploader)
    }

    /// Has the scrub repair the cause of an error about the backup's contents.
    pub(super) fn report(&self, error: &Error) {
        let mut state = self.lock();
        if let Error::Object { key, error } = error
            && *error != ObjectError::NotFound
        {
            state.reported.insert(key.clone(), error.is_loss());
        }
        state.is_scrub_due = true;
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(super) fn coverage(&self) -> Option<Coverage> {
        self.lock().coverage
    }

    /// Updates the coverage, unless it is unknown or describes another epoch.
    pub(super) fn update(&self, history: History, update: impl FnOnce(&mut Coverage)) {
        if let Some(coverage) = self.lock().coverage.as_mut().filter(|it| it.history == history) {
            update(coverage);
        }
    }

    pub(super) fn record_gap(&self, now: Instant) {
        let mut state = self.lock();
        (state.gaps, state.gap_at) = (state.gaps + 1, Some(now));
    }

    /// Records a gap that ends if the entry `oldest` becomes restorable again.
    pub(super) fn record_shortening(&self, now: Instant, oldest: Index) {
        let mut state = self.lock();
        state.gaps += 1;
        state.shortened.take_if(|(at, _)| now - *at > GAP_REPORTED_FOR);
        state.shortened.get_or_insert((now, oldest)).0 = now;
    }

    pub(super) fn record_restorable(&self, first: Index) {
        self.lock().shortened.take_if(|(_, oldest)| first <= *oldest);
    }

    /// Records the result of an attempt to perform `task`, and logs the first failure and the next success.
    pub(super) fn record(&self, task: Task, result: &Result<(), Error>) {
        let action = task.action();
        let mut state = self.lock();
        match result {
            Ok(()) if state.errors.remove(&task).is_some() => info!(task = action, "the backup is working again"),
            Ok(()) => {}
            Err(error) => {
                state.failures += 1;
                let since = state.errors.get(&task).map_or(self.clock.now(), |(since, _)| *since);
                if state
                    .errors
                    .insert(task, (since, format!("cannot {action}: {error}")))
                    .is_none()
                {
                    warn!(destination = self.destination, %error, "backup: cannot {action}; retrying");
                }
            }
        }
    }

    /// `log_time` is the time of the last applied entry.
    pub fn status(&self, now: Instant, log_time: TimeMs) -> BackupStatus {
        let state = self.lock();
        let milliseconds = |since: Instant| u64::try_from((now - since).as_millis()).unwrap_or(u64::MAX);
        let coverage = state.coverage.filter(|_| !state.has_conflict);
        let restorable = coverage.and_then(|coverage| coverage.restorable);
        // A restart must not make a backup that keeps failing look recent.
        let is_failing = state.complete_at.is_none() && !state.errors.is_empty();
        let behind_ms = restorable
            .filter(|_| is_failing)
            .map_or(0, |(_, time)| log_time.0.saturating_sub(time.0));
        let age_ms = |time: TimeMs| self.clock.wall_ms().saturating_sub(time.0);
        let (findings, failing) = (
            state.findings.as_ref().filter(|_| state.is_uploader),
            state.errors.values().min(),
        );
        let snapshot = coverage
            .and_then(|coverage| coverage.snapshot)
            .and_then(|newest| match findings {
                Some(findings) if findings.unusable.contains(&newest) => findings.newest_usable,
                Some(_) | None => Some(newest),
            });
        BackupStatus {
            destination: self.destination.clone(),
            restorable,
            log_time,
            age_ms: milliseconds(state.complete_at.unwrap_or(self.started).min(now)).max(behind_ms),
            gap_age_ms: state
                .gap_at
                .max(state.shortened.map(|(at, _)| at))
                .map(|at| milliseconds(at.min(now))),
            error: failing.map(|(_, error)| error.clone()),
            failing_ms: failing.map(|(since, _)| milliseconds(now.min(*since))),
            oldest: findings.and(coverage).and_then(|coverage| coverage.oldest),
            snapshot_age_ms: snapshot.map(|snapshot| age_ms(snapshot.time)),
            is_snapshot_overdue: state.snapshot_deadline.is_some_and(|deadline| deadline <= now),
            verified_age_ms: findings.and_then(|findings| findings.verified).map(age_ms),
            damaged_objects: findings.map_or(0, |findings| findings.bad.len() as u64),
            losses: state.losses.clone(),
            repairs: state.repairs,
            gaps: state.gaps,
            failures: state.failures,
            uploaded_bytes: state.uploaded_bytes,
        }
    }

    /// Waits briefly until the log is uploaded up to `applied`, if this node is uploading it.
    pub async fn flush(&self, environment: &Environment, applied: Index) {
        let deadline = environment.clock.now() + FLUSH_TIMEOUT;
        let is_pending = || {
            let state = self.lock();
            let is_behind = |coverage: Coverage| coverage.tail < Some(applied) || coverage.lacks_snapshot();
            state.is_uploader
                && !state.errors.keys().any(|task| task.is_upload())
                && state.coverage.is_some_and(is_behind)
        };
        while is_pending() && environment.clock.now() < deadline {
            environment.sleep(FLUSH_POLL_INTERVAL).await;
        }
        let state = self.lock();
        let restorable = state.coverage.and_then(|coverage| Some(coverage.restorable?.0));
        if state.is_uploader && restorable < Some(applied) {
            let restorable = restorable.unwrap_or_default();
            warn!(%restorable, %applied, "this node stops before it has uploaded all its entries to the backup");
        }
    }
}

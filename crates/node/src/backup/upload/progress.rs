//! The state that the backup tasks share, and that the status and the metrics report.

use std::collections::BTreeMap;
use std::time::Duration;

use environment::{Environment, Instant};
use machine::{BackupStatus, Index, TimeMs};
use parking_lot::{Mutex, MutexGuard};
use tracing::{info, warn};

use super::coverage::Coverage;
use crate::backup::{Error, History};

/// The time that a stopping node waits for the upload of its last entries.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);
const FLUSH_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The progress of a node's continuous backup.
pub struct BackupProgress {
    destination: String,
    started: Instant,
    state: Mutex<State>,
}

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
    gaps: u64,
    pub uploaded_bytes: u64,
    failures: u64,
    /// The last error of each task that is failing.
    errors: BTreeMap<&'static str, String>,
}

impl BackupProgress {
    pub fn new(destination: String, now: Instant) -> BackupProgress {
        let state = Mutex::new(State {
            coverage: None,
            is_uploader: false,
            has_conflict: false,
            complete_at: None,
            gap_at: None,
            gaps: 0,
            uploaded_bytes: 0,
            failures: 0,
            errors: BTreeMap::new(),
        });
        BackupProgress {
            destination,
            started: now,
            state,
        }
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

    /// Records the result of an attempt to perform `task`, and logs the first failure and the next success.
    pub(super) fn record(&self, task: &'static str, result: &Result<(), Error>) {
        let mut state = self.lock();
        match result {
            Ok(()) if state.errors.remove(task).is_some() => info!(task, "the backup is working again"),
            Ok(()) => {}
            Err(error) => {
                state.failures += 1;
                if state.errors.insert(task, format!("cannot {task}: {error}")).is_none() {
                    warn!(destination = self.destination, %error, "backup: cannot {task}; retrying");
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
        BackupStatus {
            destination: self.destination.clone(),
            restorable,
            log_time,
            age_ms: milliseconds(state.complete_at.unwrap_or(self.started).min(now)).max(behind_ms),
            gap_age_ms: state.gap_at.map(|at| milliseconds(at.min(now))),
            error: state.errors.values().next().cloned(),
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
            state.is_uploader && state.errors.is_empty() && state.coverage.is_some_and(is_behind)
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

//! Checks that the continuous backup catches up, is intact, covers its retention window, and restores the states that
//! the cluster had.

use machine::{Index, TimeMs};
use node::RestoreError;
use node::backup::restore::verify;
use node::backup::{History, Inventory};

use super::Run;
use super::backup_copy::BackupCopy;
use super::final_checks::SETTLE_MAX;
use crate::fleet::{BACKUP_RETENTION, FIRST, FOREIGN_OBJECT};
use crate::oracles::watch::Finding;
use crate::world::{BucketFault, BucketState, Host, IncarnationId, SimBucket};

const INTACT: &str = "the backup is intact";
const RESTORES: &str = "restore equals production";
const WINDOW: &str = "the retention window is restorable";

/// The contents of the bucket.
struct Examined {
    history: History,
    epochs: Vec<Inventory>,
    problems: Vec<String>,
}

impl Run {
    pub(super) fn set_bucket_fault(&mut self, fault: BucketFault) -> Option<()> {
        self.on_buckets(|state| {
            state.fault = fault;
            if fault == BucketFault::Sound {
                state.cut.clear();
            }
        })
    }

    pub(super) fn cut_bucket(&mut self, number: crate::fleet::Number) -> Option<()> {
        self.on_buckets(|state| state.cut.push(Host(number)))
    }

    /// Changes the buckets of the backup and of tiered storage. Returns `None` if there is neither.
    fn on_buckets(&self, change: impl Fn(&mut BucketState)) -> Option<()> {
        let buckets = || self.fleet.bucket.iter().chain(&self.fleet.tier);
        buckets().for_each(|bucket| change(&mut bucket.state()));
        buckets().next().map(drop)
    }

    /// Returns the lines of `show backup`. It first waits until the backup has the entries that are committed now.
    pub(super) fn show_backup(&mut self) -> Result<Vec<String>, Finding> {
        let Some(bucket) = self.fleet.bucket.clone() else {
            return Ok(Vec::new());
        };
        let epochs = self.examine(&bucket)?.epochs;
        let describe = |it: &Inventory| format!("epoch {}: {} ranges", it.history.epoch.number, it.spans().len());
        let has_expired = bucket.state().deleted.iter().any(|key| key.ends_with(".done"));
        let expired = has_expired.then(|| "snapshots have expired".to_owned());
        Ok(epochs.iter().map(describe).chain(expired).collect())
    }

    pub(super) fn check_backup(&mut self) -> Result<(), Finding> {
        let Some(bucket) = self.fleet.bucket.clone() else {
            return Ok(());
        };
        let history = self.examine(&bucket)?.history;
        self.check_damaged_backup(&bucket, history)
    }

    /// Checks that a node deletes a snapshot only while a later one precedes the retention window. The final check cannot
    /// show this, because the window soon moves past the next snapshot.
    pub(super) fn check_expired_snapshots(&self, incarnation: IncarnationId) -> Result<(), Finding> {
        let Some(bucket) = &self.fleet.bucket else {
            return Ok(());
        };
        let mut state = bucket.state();
        for key in std::mem::take(&mut state.expired_manifests) {
            let machine = self.fleet.of_incarnation(incarnation);
            let backup = machine.and_then(|it| it.cluster()?.backup());
            let (Some(backup), Some((directory, _))) = (backup, key.rsplit_once('/')) else {
                continue;
            };
            let window_start = backup.log_time.0.saturating_sub(BACKUP_RETENTION.as_millis() as u64);
            let names = state.objects.keys().filter_map(|key| key.strip_prefix(directory));
            // A manifest is named INDEX-TERM-TIME-UPLOAD.done.
            let times = names.filter_map(|name| name.strip_suffix(".done")?.split('-').nth(2)?.parse::<u64>().ok());
            if let Some(oldest) = times.min().filter(|oldest| *oldest > window_start && !state.is_damaged) {
                let what = format!("{key} was deleted, but the window starts at {window_start}, before {oldest}");
                return Err((WINDOW, what));
            }
        }
        Ok(())
    }

    fn examine(&mut self, simulated: &SimBucket) -> Result<Examined, Finding> {
        let committed = self.committed(FIRST);
        let caught_up = |run: &Run| {
            let mut clusters = run.fleet.of_cluster(FIRST).filter_map(|machine| machine.cluster());
            clusters.find_map(|cluster| {
                let (index, time) = cluster.backup()?.restorable?;
                (index >= committed).then(|| (History::of(&cluster.catalog()), time))
            })
        };
        self.until(SETTLE_MAX, |run| caught_up(run).is_some())?;
        let stalled = || format!("entry {committed} was not backed up: {}", self.describe_nodes());
        let (history, time) = caught_up(self).ok_or_else(|| ("the backup catches up", stalled()))?;
        let copy = self.copy_backup(history);
        let examined = self.read_backup(INTACT, verify_all(copy.clone()))?;
        if let Some(problem) = examined.problems.first() {
            return Err((INTACT, problem.clone()));
        }
        let current = examined.epochs.iter().find(|it| it.history == history);
        let spans = current.map(Inventory::spans).unwrap_or_default();
        let (first, last) = spans
            .first()
            .zip(spans.last())
            .ok_or((RESTORES, "the backup has no snapshot".to_owned()))?;
        for index in [first.first, Index(first.first.0.midpoint(first.last.0)), last.last] {
            self.check_restore(RESTORES, &copy, index)?;
        }
        check_retention(simulated, &examined.epochs, time)?;
        Ok(examined)
    }
}

fn check_retention(bucket: &SimBucket, epochs: &[Inventory], now: TimeMs) -> Result<(), Finding> {
    let state = bucket.state();
    if let Some(key) = &state.deleted_early {
        return Err((INTACT, format!("{key} was deleted before its manifest")));
    }
    if !state.objects.contains_key(FOREIGN_OBJECT) {
        return Err((
            "retention deletes only its own objects",
            format!("{FOREIGN_OBJECT} was deleted"),
        ));
    }
    let now = epochs.iter().map(Inventory::last_time).fold(now, TimeMs::max);
    // Log time can be slightly ahead of the last uploaded entry.
    let window_start = now.0.saturating_sub(BACKUP_RETENTION.as_millis() as u64 / 2);
    let oldest = epochs.last().and_then(|newest| newest.snapshots.first());
    // Abandoned uploads are deleted within the window.
    let has_expired = state
        .deleted
        .iter()
        .any(|key| key.ends_with(".done") || key.contains("/log/"));
    if has_expired && oldest.is_none_or(|oldest| oldest.time.0 > window_start) {
        let what = format!("objects were deleted, but the oldest snapshot is {oldest:?} at log time {now}");
        return Err((WINDOW, what));
    }
    Ok(())
}

async fn verify_all(copy: BackupCopy) -> Result<Examined, RestoreError> {
    let (history, mut problems) = (copy.history, Vec::new());
    let epochs = copy.bucket.inventories(history.cluster).await?;
    for inventory in &epochs {
        problems.extend(
            verify(&copy.bucket, Some(&copy.transfer.source), inventory, &copy.scratch)
                .await?
                .problems,
        );
    }
    Ok(Examined {
        history,
        epochs,
        problems,
    })
}

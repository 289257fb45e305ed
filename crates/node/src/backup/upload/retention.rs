//! Deletes the objects that no restore within the retention window needs. It touches only this cluster's directory.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use machine::{Index, TimeMs};
use tracing::info;

use super::Uploader;
use crate::backup::{Error, History, SnapshotName};

const INTERVAL_MAX: Duration = Duration::from_secs(600);
const CONCURRENT_DELETIONS: usize = 8;

pub(super) async fn run(uploader: Uploader) {
    let interval = (uploader.options.retention / 4).clamp(Duration::from_secs(1), INTERVAL_MAX);
    let mut collected = None;
    while uploader.watch.pause(interval).await {
        let coverage = uploader
            .progress
            .coverage()
            .filter(|_| uploader.progress.lock().is_uploader);
        let result = match coverage {
            Some(coverage) if uploader.gate.confirm().await.is_ok() => {
                uploader.enforce_retention(coverage.history, &mut collected).await
            }
            Some(_) | None => Ok(()),
        };
        uploader.progress.record("delete expired objects", &result);
    }
}

/// Returns the newest snapshot from before the window. It is the starting point of a restore to the beginning of the
/// window, however old it is.
fn base(snapshots: &[SnapshotName], window_start: TimeMs) -> Option<SnapshotName> {
    snapshots
        .iter()
        .rfind(|snapshot| snapshot.time <= window_start)
        .copied()
}

impl Uploader {
    /// `collected` is the base of the last completed run. Nothing more expires until the base changes.
    async fn enforce_retention(&self, history: History, collected: &mut Option<SnapshotName>) -> Result<(), Error> {
        // Log time follows a majority of the clocks, so one wrong clock cannot expire the backup.
        let window_ms = u64::try_from(self.options.retention.as_millis()).unwrap_or(u64::MAX);
        let window_start = TimeMs(self.watch.state.time().0.saturating_sub(window_ms));
        let snapshots = self.bucket.snapshots(history).await?;
        let base = base(&snapshots, window_start);
        let Some(base) = base.filter(|base| Some(*base) != *collected) else {
            return Ok(());
        };
        let base = self
            .second_base(history, &snapshots)
            .await?
            .map_or(base, |second| second.min(base));
        self.delete_before(history, base.index).await?;
        for earlier in self.bucket.histories(history.cluster).await? {
            if earlier.epoch.number < history.epoch.number && self.last_time(earlier).await? <= window_start {
                self.delete_before(earlier, Index(u64::MAX)).await?;
            }
        }
        *collected = Some(base);
        Ok(())
    }

    /// Returns the newest snapshot that shares no state file with the newest of all, or else the oldest. A row snapshot needs none.
    async fn second_base(&self, history: History, snapshots: &[SnapshotName]) -> Result<Option<SnapshotName>, Error> {
        let Some((newest, older)) = snapshots.split_last() else {
            return Ok(None);
        };
        let objects = self.bucket.manifest(history, *newest).await?.segments.into_iter();
        let files: BTreeSet<_> = objects.filter(|object| object.is_state_file()).collect();
        if files.is_empty() {
            return Ok(None);
        }
        for snapshot in older.iter().rev() {
            if !self
                .bucket
                .manifest(history, *snapshot)
                .await?
                .segments
                .iter()
                .any(|object| files.contains(object))
            {
                return Ok(Some(*snapshot));
            }
        }
        Ok(older.first().copied())
    }

    async fn last_time(&self, history: History) -> Result<TimeMs, Error> {
        let newest = self.bucket.snapshots(history).await?.pop();
        let (index, time) = newest
            .map(|snapshot| (snapshot.index, snapshot.time))
            .unwrap_or_default();
        let pages = self.bucket.pages(history, index).await?;
        Ok(pages.iter().map(|page| page.time).fold(time, TimeMs::max))
    }

    /// Deletes everything that only a restore to an entry before `base` would need.
    async fn delete_before(&self, history: History, base: Index) -> Result<(), Error> {
        let bucket = &self.bucket;
        let snapshots = bucket.snapshots(history).await?;
        let (expired, retained): (Vec<_>, Vec<_>) = snapshots.into_iter().partition(|it| it.index < base);
        let mut needed = BTreeSet::new();
        for snapshot in retained {
            needed.extend(bucket.manifest(history, snapshot).await?.segments);
        }
        // Manifests are deleted first, so that an interruption never leaves one whose objects are missing.
        for snapshot in &expired {
            bucket.delete(&snapshot.manifest_key(history)).await?;
        }
        // Objects with a later index may belong to an upload that is still running.
        let files = bucket.snapshot_files(history).await?.into_iter();
        let mut keys: Vec<String> = files.filter(|it| it.index < base).map(|it| it.key(history)).collect();
        let segments = bucket.segments(history).await?.into_iter();
        let unused = segments.filter(|it| it.index < base && !needed.contains(it));
        keys.extend(unused.map(|it| it.key(history)));
        let pages = bucket.pages(history, Index(0)).await?.into_iter();
        keys.extend(pages.filter(|it| it.last < base).map(|it| it.key(history)));
        let objects = keys.len() + expired.len();
        let delete = |key: String| async move { bucket.delete(&key).await };
        let deletions = futures::stream::iter(keys).map(delete).buffered(CONCURRENT_DELETIONS);
        deletions.try_collect::<()>().await?;
        if objects > 0 {
            info!(objects, epoch = %history.epoch, "deleted expired objects from the backup");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::inventory::tests::inventory;

    #[test]
    fn newest_snapshot_before_the_window_is_retained() {
        let snapshots = inventory("1", &[5, 15, 35], &[]).snapshots;
        let base_at = |time| base(&snapshots, TimeMs(time)).map(|snapshot| snapshot.index.0);
        assert_eq!([40, 200, 9_000].map(base_at), [None, Some(15), Some(35)]);
    }
}

//! Deletes the objects that no restore within the retention window needs. It touches only this cluster's directory.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use environment::Instant;
use futures::{StreamExt, TryStreamExt};
use machine::{Index, TimeMs};
use tracing::info;

use super::Uploader;
use super::progress::Task;
use crate::backup::contents::Object;
use crate::backup::error::conclusive;
use crate::backup::names::SegmentName;
use crate::backup::{Error, History, SnapshotName};
use crate::storage::FILE_SNAPSHOT_LEVEL;

const INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The time between the completion of a snapshot and the deletion of earlier unfinished uploads. A manifest that another node
/// was writing has arrived by then.
const ABANDONMENT_DELAY: Duration = Duration::from_secs(300);
const VERIFIED_FOR: Duration = Duration::from_hours(12);
const CONCURRENT_DELETIONS: usize = 8;

/// The work of earlier runs.
#[derive(Default)]
struct Collected {
    /// The snapshot before the window and the newest one, at the last completed run. Nothing more expires until one changes.
    expired: Option<(SnapshotName, Option<SnapshotName>)>,
    /// The base at that run.
    base: Option<SnapshotName>,
    /// The objects that were read recently, and the time until which they need not be read again.
    verified: BTreeMap<String, Instant>,
    /// A snapshot, and the time from which the unfinished uploads before it count as abandoned.
    abandoning: Option<(Index, Instant)>,
    /// The index before which abandoned uploads have been deleted.
    swept: Index,
}

pub(super) async fn run(uploader: Uploader) {
    let interval = (uploader.options.retention / 4).clamp(Duration::from_secs(1), INTERVAL_MAX);
    let mut collected = Collected::default();
    while uploader.watch.pause(interval).await {
        let result = match uploader.progress.own_coverage() {
            Some(coverage) if uploader.gate.confirm().await.is_ok() => {
                uploader.enforce_retention(coverage.history, &mut collected).await
            }
            Some(_) | None => Ok(()),
        };
        uploader.progress.record(Task::DeleteExpired, &result);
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
    async fn enforce_retention(&self, history: History, collected: &mut Collected) -> Result<(), Error> {
        let _deletions = self.progress.deletions.lock().await;
        let Some(unusable) = self.progress.lock().findings.as_ref().map(|it| it.unusable.clone()) else {
            return Ok(());
        };
        let window_start = self.window_start();
        collected.verified.retain(|_, until| self.watch.now() < *until);
        let listed = self.bucket.snapshots(history).await?;
        let mut usable = listed.clone();
        let oldest = usable.first().copied();
        usable.retain(|snapshot| !unusable.contains(snapshot));
        let newest = usable.last().map(|it| it.index).unwrap_or_default();
        self.delete_abandoned(history, newest, &listed, collected).await?;
        let Some(expiring) = base(&usable, window_start) else {
            return Ok(());
        };
        let current = Some((expiring, usable.last().copied()));
        if collected.expired != current {
            let base = self
                .second_base(history, &usable)
                .await?
                .map_or(expiring, |second| second.min(expiring));
            if collected.base != Some(base) {
                // If the base is damaged, the scrub repairs it or marks it as unusable before the next run.
                let replaced = usable.first().copied().filter(|first| *first != base);
                if oldest != Some(base) && !self.is_intact(history, base, replaced, collected).await? {
                    return Ok(());
                }
                self.progress.update(history, |coverage| coverage.start_at(base));
                self.delete_before(history, base.index, &listed).await?;
            }
            (collected.expired, collected.base) = (current, Some(base));
        }
        let released = self.progress.lock().released.clone();
        for (earlier, last) in released {
            // An incomplete listing makes an epoch look older, so a second one must confirm the first.
            if self.ends_by(earlier, last, window_start).await?
                && self.is_intact(history, expiring, None, collected).await?
                && self.ends_by(earlier, last, window_start).await?
            {
                self.delete_before(earlier, Index(u64::MAX), &[]).await?;
                self.bucket.delete_notes(earlier).await?;
                self.progress.lock().released.remove(&earlier);
            }
        }

        Ok(())
    }

    async fn ends_by(&self, history: History, index: Index, time: TimeMs) -> Result<bool, Error> {
        let end = self.bucket.newest(history).await?;
        Ok(end.last_entry() <= index && end.last_time() <= time)
    }

    /// Reads the objects of `base`, except for the segments on which the snapshot `replaced` depends as well.
    async fn is_intact(
        &self,
        history: History,
        base: SnapshotName,
        replaced: Option<SnapshotName>,
        collected: &mut Collected,
    ) -> Result<bool, Error> {
        let read = async {
            let shared = match replaced {
                Some(replaced) => self.objects_of(history, replaced).await?,
                None => BTreeSet::new(),
            };
            let own = self
                .objects_of(history, base)
                .await?
                .into_iter()
                .filter(|it| it.is_state_file() || !shared.contains(it));
            let objects: Vec<_> = own
                .map(|it| Object::Segment(it.into()))
                .chain([Object::Snapshot(base)])
                .collect();
            for object in objects {
                if let Entry::Vacant(unread) = collected.verified.entry(object.key(history)) {
                    self.bucket.check(history, &object).await?;
                    unread.insert(self.watch.now() + VERIFIED_FOR);
                }
            }
            Ok(())
        };
        Ok(conclusive(read.await)?
            .inspect_err(|error| self.progress.report(error))
            .is_ok())
    }

    async fn objects_of(&self, history: History, snapshot: SnapshotName) -> Result<BTreeSet<SegmentName>, Error> {
        Ok(self
            .bucket
            .manifest(history, snapshot)
            .await?
            .segments
            .into_iter()
            .collect())
    }

    /// Returns the newest snapshot that shares no state file with the newest of all, or else the oldest. A row snapshot needs none.
    async fn second_base(&self, history: History, snapshots: &[SnapshotName]) -> Result<Option<SnapshotName>, Error> {
        let Some((newest, older)) = snapshots.split_last() else {
            return Ok(None);
        };
        let mut files = self.objects_of(history, *newest).await?;
        files.retain(SegmentName::is_state_file);
        if files.is_empty() {
            return Ok(None);
        }
        for snapshot in older.iter().rev() {
            if self.objects_of(history, *snapshot).await?.is_disjoint(&files) {
                return Ok(Some(*snapshot));
            }
        }
        Ok(older.first().copied())
    }

    async fn delete_abandoned(
        &self,
        history: History,
        newest: Index,
        known: &[SnapshotName],
        collected: &mut Collected,
    ) -> Result<(), Error> {
        match collected.abandoning {
            Some((before, due_at)) if due_at <= self.watch.now() => {
                self.delete_all(history, self.bucket.unreferenced(history, before, known).await?)
                    .await?;
                (collected.abandoning, collected.swept) = (None, before);
            }
            // A node of an earlier release completes its upload even after a later snapshot.
            None if newest > collected.swept && self.watch.catalog().cluster.level >= FILE_SNAPSHOT_LEVEL => {
                collected.abandoning = Some((newest, self.watch.now() + ABANDONMENT_DELAY.min(self.options.retention)))
            }
            Some(_) | None => {}
        }
        Ok(())
    }

    /// Deletes everything that only a restore to an entry before `base` would need. `known` is an earlier listing of the snapshots.
    async fn delete_before(&self, history: History, base: Index, known: &[SnapshotName]) -> Result<(), Error> {
        // Manifests are deleted first, so that an interruption never leaves one whose objects are missing.
        for snapshot in self.bucket.snapshots(history).await? {
            if snapshot.index < base {
                self.bucket.delete(&snapshot.manifest_key(history)).await?;
            }
        }
        let remaining = Vec::from_iter(known.iter().filter(|it| it.index >= base).copied());
        let mut keys = self.bucket.unreferenced(history, base, &remaining).await?;
        let pages = self.bucket.pages(history, Index(0)).await?.into_iter();
        keys.extend(pages.filter(|it| it.last < base).map(|it| it.key(history)));
        self.delete_all(history, keys).await
    }

    async fn delete_all(&self, history: History, keys: Vec<String>) -> Result<(), Error> {
        let (bucket, objects) = (&self.bucket, keys.len());
        let delete = |key: String| async move { bucket.delete(&key).await };
        let deletions = futures::stream::iter(keys).map(delete).buffered(CONCURRENT_DELETIONS);
        deletions.try_collect::<()>().await?;
        if objects > 0 {
            info!(objects, epoch = %history.epoch, "deleted expired or abandoned objects from the backup");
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

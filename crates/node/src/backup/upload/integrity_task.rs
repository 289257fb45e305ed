//! Checks periodically that the objects of a restore to the last entry still exist, and that this node can decrypt them.
//! Only `backup verify` reads their contents.

use std::time::Duration;

use environment::objects::ObjectError;
use machine::Index;
use tracing::warn;

use super::coverage::Coverage;
use super::{UPLOAD_INTERVAL, Uploader};
use crate::backup::names::SegmentName;
use crate::backup::{Error, History, Inventory, SnapshotName};

/// The interval between checks, each of which lists all pages since the newest snapshot.
const CHECK_INTERVAL: Duration = Duration::from_secs(300);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

pub(super) async fn run(uploader: Uploader) {
    let Uploader { watch, progress, .. } = &uploader;
    let mut due_at = None;
    while watch.pause(UPLOAD_INTERVAL).await {
        let Some(coverage) = progress.coverage().filter(|_| progress.lock().is_uploader) else {
            // A node checks as soon as it becomes the uploader.
            due_at = None;
            progress.record("check the backup", &Ok(()));
            continue;
        };
        if coverage.lacks_snapshot() || due_at.is_some_and(|at| watch.now() < at) {
            continue;
        }
        let result = uploader.check_integrity(&coverage).await;
        progress.record("check the backup", &result);
        due_at = Some(watch.now() + result.map_or(RETRY_INTERVAL, |()| CHECK_INTERVAL));
    }
}

impl Uploader {
    /// Reports a gap and requests a snapshot if an object is lost. Fails only if the check is inconclusive.
    async fn check_integrity(&self, coverage: &Coverage) -> Result<(), Error> {
        let Some((snapshot, (last, _))) = coverage.snapshot.zip(coverage.restorable) else {
            return Ok(());
        };
        let history = coverage.history;
        let error = match self.require_objects(history, snapshot, last).await {
            Err(error) if !error.is_transient() => error,
            result => return result,
        };
        // After a newer snapshot, retention may have deleted the objects.
        if self.bucket.snapshots(history).await?.pop() <= Some(snapshot) {
            warn!(%error, "the backup cannot be restored: it has a gap, and continues from a new snapshot");
            self.progress.update(history, Coverage::require_snapshot);
            self.progress.record_gap(self.watch.now());
        }
        Ok(())
    }

    /// Fails unless `snapshot` and the pages from there to the entry `last` exist.
    async fn require_objects(&self, history: History, snapshot: SnapshotName, last: Index) -> Result<(), Error> {
        let bucket = &self.bucket;
        let segments = bucket.manifest(history, snapshot).await?.segments;
        bucket.require_readable(&snapshot.key(history)).await?;
        let mut existing = bucket.segments(history).await?;
        existing.sort_unstable();
        if let Some(missing) = segments.iter().find(|it| existing.binary_search(it).is_err()) {
            let (key, error) = (missing.key(history), ObjectError::NotFound);
            return Err(Error::Object { key, error });
        }
        for segment in SegmentName::first_of_each_upload(&segments) {
            bucket.require_readable(&segment.key(history)).await?;
        }
        let pages = bucket.pages(history, snapshot.index).await?;
        let chain = Inventory::new(history, Vec::new(), pages).chain(snapshot.index);
        match chain.iter().map(|page| page.last).fold(snapshot.index, Index::max) {
            reached if reached < last => Err(Error::Target(format!("the page after entry {reached} is missing"))),
            _ => Ok(()),
        }
    }
}

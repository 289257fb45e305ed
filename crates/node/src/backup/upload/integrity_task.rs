//! Checks periodically that the objects of a restore to the last entry still exist, and that this node can decrypt them.
//! A large backup is listed as a whole much less often.

use std::time::Duration;

use environment::objects::ObjectError;
use machine::Index;

use super::coverage::Coverage;
use super::progress::Task;
use super::{UPLOAD_INTERVAL, Uploader};
use crate::backup::error::conclusive;
use crate::backup::names::SegmentName;
use crate::backup::{Error, History, Inventory, SnapshotName};

/// The interval between checks, each of which lists all pages since the newest snapshot.
const CHECK_INTERVAL: Duration = Duration::from_secs(300);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

pub(super) async fn run(uploader: Uploader) {
    let Uploader { watch, progress, .. } = &uploader;
    let mut due_at = None;
    while watch.pause(UPLOAD_INTERVAL).await {
        let Some(coverage) = progress.own_coverage() else {
            // A node checks as soon as it becomes the uploader.
            due_at = None;
            progress.record(Task::Check, &Ok(()));
            continue;
        };
        if coverage.lacks_snapshot() || due_at.is_some_and(|at| watch.now() < at) {
            continue;
        }
        let result = uploader.check_integrity(&coverage).await;
        progress.record(Task::Check, &result);
        due_at = Some(watch.now() + result.map_or(RETRY_INTERVAL, |()| CHECK_INTERVAL));
    }
}

impl Uploader {
    /// Starts a round of the scrub if an object is lost. Fails only if the check is inconclusive.
    async fn check_integrity(&self, coverage: &Coverage) -> Result<(), Error> {
        let Some((snapshot, (last, _))) = coverage.snapshot.zip(coverage.restorable) else {
            return Ok(());
        };
        if let Err(error) = conclusive(self.require_objects(coverage.history, snapshot, last).await)? {
            self.progress.report(&error);
        }
        Ok(())
    }

    /// Fails unless `snapshot` and the pages from there to the entry `last` exist.
    async fn require_objects(&self, history: History, snapshot: SnapshotName, last: Index) -> Result<(), Error> {
        let bucket = &self.bucket;
        let segments = bucket.manifest(history, snapshot).await?.segments;
        bucket.require_readable(&snapshot.key(history)).await?;
        let existing = bucket.segments(history).await?;
        if let Some(missing) = segments.iter().find(|it| !existing.contains_key(it)) {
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

//! Copies a snapshot and the log after it from a backup, in the form that offline replay reads.

use std::path::Path;

use environment::BoxFuture;
use machine::NodeId;
use store::format::ReportedDigest;
use store::log::{Identity, write_page};

use super::Plan;
use super::download::Downloader;
use crate::backup::{Bucket, Error};
use crate::replay::{self, SnapshotCopy};

/// The number of digests that a copy retains. Each digest covers the whole history before it.
const DIGESTS_MAX: usize = 16;

/// Copies the objects of `plan` into the empty `directory`. Returns the size of the snapshot. This call blocks.
///
/// # Errors
/// An object is missing or damaged, or the disk failed.
pub fn copy_for_replay<'a>(
    bucket: &'a Bucket,
    plan: &'a Plan,
    directory: &'a Path,
) -> BoxFuture<'a, Result<u64, Error>> {
    Box::pin(async move {
        let failed = |error: replay::Error| Error::Replay(error.to_string());
        let owner = Identity {
            cluster: plan.history.cluster,
            node: NodeId(0),
        };
        let mut snapshot =
            SnapshotCopy::begin(bucket.environment(), directory, owner, plan.snapshot.index).map_err(failed)?;
        let mut write = |chunk: &[u8]| snapshot.put(chunk).map_err(failed);
        bucket.read_snapshot(plan.history, plan.snapshot, &mut write).await?;
        let (mut snapshot_bytes, path) = (snapshot.bytes(), snapshot.path());
        let mut log = snapshot.end().await.map_err(failed)?;
        let opened = store::snapshot::Reader::open(&*bucket.environment().disk, &path)?;
        let names = bucket.segments(plan.history).await?.into_keys().collect();
        snapshot_bytes += Downloader::new(bucket, plan.history, plan.snapshot, names, &drop)
            .state_files(&opened, &path)
            .await?;

        // The decision to skip an entry follows that entry, so the copy continues to the last page that may have one.
        let decisions = plan.chain.iter().filter(|page| page.affects_earlier);
        let mut reader = plan.reader(
            bucket,
            plan.snapshot.index,
            decisions.map(|page| page.last).fold(plan.last, Ord::max),
        );
        let (mut last, mut digests) = (plan.snapshot.index, Vec::new());
        while let Some(page) = reader.next().await? {
            last = page.name.last;
            log.put(&write_page(&page.records).into(), last).await.map_err(failed)?;
            let digest = page.digest.filter(|_| last <= plan.last);
            digests.extend(digest.map(|digest| ReportedDigest { index: last, digest }));
        }
        digests.drain(..digests.len().saturating_sub(DIGESTS_MAX));
        log.end(last, digests).await.map_err(failed)?;
        Ok(snapshot_bytes)
    })
}

//! Reads every object of a backup, and checks its checksums, digests and position in the log.

use std::collections::BTreeSet;
use std::path::Path;

use environment::BoxFuture;
use machine::Index;

use super::download;
use crate::backup::names::SegmentName;
use crate::backup::{Bucket, Error, History, Inventory, PageName, PageReader, SnapshotName};

/// The result of verifying one epoch.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Verified {
    /// The number of intact snapshots.
    pub snapshots: u64,
    /// The number of intact stream segments.
    pub segments: u64,
    /// The number of distinct entries in intact pages.
    pub entries: u64,
    /// A description of each object that is missing, damaged or cannot be decrypted.
    pub problems: Vec<String>,
}

/// Verifies an epoch. `scratch` is an empty directory with space for one snapshot. This call blocks.
///
/// # Errors
/// The destination is unreachable, or the local disk failed.
pub fn verify<'a>(
    bucket: &'a Bucket,
    inventory: &'a Inventory,
    scratch: &'a Path,
) -> BoxFuture<'a, Result<Verified, Error>> {
    Box::pin(async move {
        let (history, mut verified) = (inventory.history, Verified::default());
        let downloads = scratch.join("downloads");
        bucket.environment().disk.create_dir_all(&downloads)?;
        let (path, mut seen) = (downloads.join("object"), BTreeSet::new());
        for name in &inventory.snapshots {
            let result = verify_snapshot(bucket, history, *name, &path, &mut seen, &mut verified).await;
            // Retention may have deleted the snapshot since it was listed.
            if result.is_ok() || bucket.snapshots(history).await?.contains(name) {
                verified.record(result)?;
            }
            let continues = |page: &&PageName| page.term_at(name.index).is_some_and(|term| term != name.term);
            let conflicts = inventory.pages.iter().filter(continues);
            let describe = |page| format!("the page {page} disagrees with the snapshot {name}");
            verified.problems.extend(conflicts.map(describe));
        }
        let mut rest = inventory.pages.as_slice();
        while let Some(first) = rest.first() {
            // A run ends at a gap or at a page that cannot be read, and the next run starts after it.
            let remaining = Inventory::new(history, Vec::new(), rest.to_vec());
            let (chain, mut reached) = (remaining.chain(first.previous()), first.previous());
            let mut reader = PageReader::new(bucket, history, (reached, first.previous_term), chain);
            let result = loop {
                match reader.next().await {
                    Ok(Some(page)) => {
                        (reached, verified.entries) = (page.name.last, verified.entries + page.records.len() as u64)
                    }
                    ended => break ended.map(drop),
                }
            };
            let read = rest.iter().take_while(|page| page.last <= reached).count();
            let failed = rest.get(read).filter(|_| result.is_err());
            let oldest = match failed {
                Some(_) => bucket.snapshots(history).await?.first().map(|snapshot| snapshot.index),
                None => None,
            };
            if failed.is_none_or(|page| page.last >= oldest.unwrap_or(Index(0))) {
                verified.record(result)?;
            }
            rest = &rest[(read + usize::from(failed.is_some())).max(1)..];
        }
        Ok(verified)
    })
}

impl Verified {
    fn record(&mut self, result: Result<(), Error>) -> Result<(), Error> {
        match result {
            Err(error) if error.is_transient() => return Err(error),
            Err(error) => self.problems.push(error.to_string()),
            Ok(()) => {}
        }
        Ok(())
    }
}

async fn verify_snapshot(
    bucket: &Bucket,
    history: History,
    name: SnapshotName,
    path: &Path,
    seen: &mut BTreeSet<SegmentName>,
    verified: &mut Verified,
) -> Result<(), Error> {
    let disk = &bucket.environment().disk;
    let clear = || {
        let entries = path.parent().map_or(Ok(Vec::new()), |scratch| disk.list(scratch))?;
        entries.iter().try_for_each(|it| {
            if it.is_dir {
                disk.remove_dir_all(&it.path)
            } else {
                disk.remove_file(&it.path)
            }
        })
    };
    clear()?;
    let reader = download::snapshot(bucket, history, name, path).await?;
    let header = reader.header().clone();
    let rows = reader.rows(|_, _, _| Ok::<(), store::snapshot::Error>(()));
    rows.map_err(|error| Error::damaged(&name.key(history), error))?;
    for (segment, extent) in download::segment_names(bucket, history, name, &header).await? {
        if !seen.contains(&segment) {
            clear()?;
            download::segment(bucket, &segment.key(history), extent, path).await?;
            verified.segments += 1;
            seen.insert(segment);
        }
    }
    verified.snapshots += 1;
    Ok(clear()?)
}
